#include "store/etcd/export_rows.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/text/json_writer.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "store/mvcc/meta/mvcc_alarm.h"

/* The file's cluster and storage version. etcd 3.6 refuses a newer one, and the file uses nothing that 3.7 added. With
 * this version, etcd 3.5, 3.6 and 3.7 all start from any snapshot or backup. */
#define FILE_VERSION "3.6.0"

/* ---- alarms, users and roles, the version ---- */

static int compare_rows(const void *a, const void *b)
{
    return slice_compare(buf_slice(a), buf_slice(b));
}

/* etcd stores each alarm as a key, an encoded AlarmMember, with an empty value. */
static int add_alarms(bolt_writer_t *writer, const kv_reader_t *reader)
{
    alarms_t alarms = {0};
    int rc = mvcc_alarms(reader, &alarms);
    buf_t *rows = xcalloc(alarms.count + 1, sizeof *rows);
    for (size_t i = 0; i < alarms.count; i++) {
        alarm_append(&rows[i], &(alarm_t){.member_id = alarms.items[i].member_id,
                                          .type = alarms.items[i].type});
    }
    qsort(rows, alarms.count, sizeof *rows, compare_rows);
    for (size_t i = 0; i < alarms.count; i++) {
        if (rows[i].len) {
            bolt_writer_add(writer, buf_slice(&rows[i]), slice(NULL, 0));
        }
        buf_deinit(&rows[i]);
    }
    free(rows);
    alarms_deinit(&alarms);
    return rc;
}

static int add_auth_state(bolt_writer_t *writer, const kv_reader_t *reader)
{
    auth_state_t state;
    int rc = mvcc_auth_state(reader, &state);
    if (rc || state.revision == 0) {
        return rc;
    }
    uint8_t enabled = state.is_enabled;
    uint8_t revision[8];
    write_be(revision, state.revision, sizeof revision);
    bolt_writer_add(writer, slice_str("authEnabled"), slice(&enabled, 1));
    bolt_writer_add(writer, slice_str("authRevision"), slice(revision, sizeof revision));
    return 0;
}

static int add_named(void *context, slice_t name, slice_t value)
{
    bolt_writer_add(context, name, value);
    return 0;
}

static int add_cluster_version(bolt_writer_t *writer, const kv_reader_t *reader)
{
    kv_value_t version = {0};
    int rc = mvcc_meta_get(reader, MVCC_META_CLUSTER_VERSION, &version);
    if (rc == 0) {
        bolt_writer_add(writer, slice_str("clusterVersion"), slice_str(FILE_VERSION));
    }
    kv_value_deinit(&version);
    return rc == KV_ABSENT ? 0 : rc;
}

int export_before_keys(bolt_writer_t *writer, const kv_reader_t *reader)
{
    bolt_writer_bucket(writer, ETCD_ALARM);
    int rc = add_alarms(writer, reader);
    bolt_writer_bucket(writer, ETCD_AUTH);
    rc = rc ? rc : add_auth_state(writer, reader);
    bolt_writer_bucket(writer, ETCD_AUTH_ROLES);
    rc = rc ? rc : mvcc_auth_each(reader, AUTH_ROLE, add_named, writer);
    bolt_writer_bucket(writer, ETCD_AUTH_USERS);
    rc = rc ? rc : mvcc_auth_each(reader, AUTH_USER, add_named, writer);
    bolt_writer_bucket(writer, ETCD_CLUSTER);
    return rc ? rc : add_cluster_version(writer, reader);
}

/* ---- leases ---- */

void export_lease(bolt_writer_t *writer, const mvcc_lease_t *lease)
{
    uint8_t key[8];
    write_be(key, (uint64_t)lease->id, sizeof key);
    buf_t row = {0};
    buf_field_u64(&row, PB_ETCD_LEASE_ID, (uint64_t)lease->id);
    buf_field_u64(&row, PB_ETCD_LEASE_TTL, (uint64_t)lease->ttl_s);
    buf_field_u64(&row, PB_ETCD_LEASE_REMAINING_TTL, (uint64_t)lease->remaining_s);
    buf_field_u64(&row, PB_ETCD_LEASE_DEADLINE_MS, lease->fixed_ms);
    bolt_writer_add(writer, slice(key, sizeof key), buf_slice(&row));
    buf_deinit(&row);
}

/* ---- members ---- */

enum { ID_TEXT_BYTES = 17 };

/* Member ids are stored as hexadecimal keys, so they must be sorted as text. */
static void id_text(char text[ID_TEXT_BYTES], uint64_t id)
{
    (void)snprintf(text, ID_TEXT_BYTES, "%" PRIx64, id);
}

static int compare_ids(uint64_t a, uint64_t b)
{
    char texts[2][ID_TEXT_BYTES];
    id_text(texts[0], a);
    id_text(texts[1], b);
    return strcmp(texts[0], texts[1]);
}

static int compare_members(const void *a, const void *b)
{
    const Quoral__ConfigurationMember *const *left = a;
    const Quoral__ConfigurationMember *const *right = b;
    return compare_ids((*left)->id, (*right)->id);
}

static int compare_removed(const void *a, const void *b)
{
    const uint64_t *left = a;
    const uint64_t *right = b;
    return compare_ids(*left, *right);
}

static void write_urls(json_writer_t *json, const char *name, char *const *urls, size_t count)
{
    json_write_open(json, name, '[');
    for (size_t i = 0; i < count; i++) {
        json_write_text(json, NULL, urls[i]);
    }
    json_write_close(json, ']');
}

static void add_member(bolt_writer_t *writer, const Quoral__ConfigurationMember *member)
{
    char key[ID_TEXT_BYTES];
    id_text(key, member->id);
    buf_t row = {0};
    json_writer_t json = {.out = &row, .escapes_html = true};
    json_write_open(&json, NULL, '{');
    json_write_u64(&json, "id", member->id);
    write_urls(&json, "peerURLs", member->peer_urls, member->n_peer_urls);
    if (member->learner) {
        json_write_bool(&json, "isLearner", true);
    }
    if (*member->name) {
        json_write_text(&json, "name", member->name);
    }
    if (member->n_client_urls) {
        write_urls(&json, "clientURLs", member->client_urls, member->n_client_urls);
    }
    json_write_close(&json, '}');
    bolt_writer_add(writer, slice_str(key), buf_slice(&row));
    buf_deinit(&row);
}

static void add_members(bolt_writer_t *writer, Quoral__Configuration *members)
{
    bolt_writer_bucket(writer, ETCD_MEMBERS);
    if (members->n_members) {
        qsort(members->members, members->n_members, sizeof *members->members, compare_members);
    }
    for (size_t i = 0; i < members->n_members; i++) {
        add_member(writer, members->members[i]);
    }
    bolt_writer_bucket(writer, ETCD_MEMBERS_REMOVED);
    if (members->n_removed_ids) {
        qsort(members->removed_ids, members->n_removed_ids, sizeof *members->removed_ids,
              compare_removed);
    }
    for (size_t i = 0; i < members->n_removed_ids; i++) {
        char key[ID_TEXT_BYTES];
        id_text(key, members->removed_ids[i]);
        bolt_writer_add(writer, slice_str(key), slice_str("removed"));
    }
}

/* ---- the bucket "meta" ---- */

static void write_ids(json_writer_t *json, const Quoral__Configuration *members, bool learners)
{
    json_write_open(json, learners ? "learners" : "voters", '[');
    for (size_t i = 0; i < members->n_members; i++) {
        if ((members->members[i]->learner != 0) == learners) {
            json_write_u64(json, NULL, members->members[i]->id);
        }
    }
    json_write_close(json, ']');
}

static void add_conf_state(bolt_writer_t *writer, const Quoral__Configuration *members)
{
    bool has_learners = false;
    for (size_t i = 0; i < members->n_members; i++) {
        has_learners = has_learners || members->members[i]->learner;
    }
    buf_t row = {0};
    json_writer_t json = {.out = &row};
    json_write_open(&json, NULL, '{');
    write_ids(&json, members, false);
    if (has_learners) {
        write_ids(&json, members, true);
    }
    json_write_bool(&json, "auto_leave", false);
    json_write_close(&json, '}');
    bolt_writer_add(writer, slice_str("confState"), buf_slice(&row));
    buf_deinit(&row);
}

static void add_number(bolt_writer_t *writer, const char *name, uint64_t number)
{
    uint8_t bytes[8];
    write_be(bytes, number, sizeof bytes);
    bolt_writer_add(writer, slice_str(name), slice(bytes, sizeof bytes));
}

static void add_revision(bolt_writer_t *writer, const char *name, int64_t revision)
{
    uint8_t place[ETCD_TOMBSTONE_BYTES];
    if (revision > 0) {
        size_t len = etcd_revision_write(place, &(etcd_revision_t){.main = revision});
        bolt_writer_add(writer, slice_str(name), slice(place, len));
    }
}

/* Keys must be added in ascending order. etcd restarts an unfinished compaction when it opens the file. */
static int add_meta(bolt_writer_t *writer, const kv_reader_t *reader, const mvcc_head_t *head,
                    const Quoral__Configuration *members)
{
    bool is_compacted = false;
    int rc = mvcc_is_compacted(reader, head, &is_compacted);
    bolt_writer_bucket(writer, ETCD_META);
    add_conf_state(writer, members);
    add_number(writer, "consistent_index", head->applied_index);
    add_revision(writer, "finishedCompactRev", is_compacted ? head->compacted : 0);
    add_revision(writer, "scheduledCompactRev", head->compacted);
    bolt_writer_add(writer, slice_str("storageVersion"), slice_str(FILE_VERSION));
    add_number(writer, "term", head->term);
    return rc;
}

int export_read_members(const kv_reader_t *reader, Quoral__Configuration **members_p)
{
    kv_value_t row = {0};
    int rc = mvcc_meta_get(reader, MVCC_META_MEMBERS, &row);
    if (rc < 0) {
        return rc;
    }
    /* A missing row decodes as a configuration without members. */
    *members_p = quoral__configuration__unpack(NULL, row.len, row.data);
    kv_value_deinit(&row);
    return *members_p ? 0 : KV_ECORRUPT;
}

int export_after_leases(bolt_writer_t *writer, const kv_reader_t *reader, const mvcc_head_t *head)
{
    Quoral__Configuration *members = NULL;
    int rc = export_read_members(reader, &members);
    if (rc < 0) {
        return rc;
    }
    add_members(writer, members);
    rc = add_meta(writer, reader, head, members);
    quoral__configuration__free_unpacked(members, NULL);
    return rc;
}
