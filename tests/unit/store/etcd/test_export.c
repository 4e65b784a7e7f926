/* The contents of an exported database, which must not depend on the step size.
 * tests/integration/backup/test_snapshot_save.py checks that etcd can start from it. */
#include <membership.pb-c.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/version.h"
#include "store/etcd/bolt_read.h"
#include "store/etcd/export.h"
#include "store/etcd/rows.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "store/mvcc/meta/mvcc_alarm.h"
#include "tests/support/test.h"

enum { KEYS = 3000, LEASES = 500, COMPACTED = 40 };

typedef struct {
    kv_t *kv;
    mvcc_t *mvcc;
    uint64_t index;
} subject_t;

static void begin(subject_t *self)
{
    mvcc_entry_begin(self->mvcc, ++self->index, 7, 0);
}

static void put(subject_t *self, uint64_t number, size_t value_len, int64_t lease)
{
    char key[24];
    bool existed = false;
    uint8_t *value = xcalloc(1, value_len + 1);
    size_t len = (size_t)snprintf(key, sizeof key, "k%d", (int)number);
    begin(self);
    mvcc_put_t request = {.key = slice(key, len), .value = slice(value, value_len), .lease = lease};
    assert_int_equal(mvcc_put(self->mvcc, &request, NULL, &existed), 0);
    mvcc_entry_end(self->mvcc);
    free(value);
}

static void write_extras(subject_t *self)
{
    alarm_change_t news;
    alarm_types_t types;
    begin(self);
    for (uint64_t id = 1; id <= LEASES; id++) {
        assert_int_equal(mvcc_lease_grant(self->mvcc, (int64_t)(id << 55), (int64_t)id), 0);
    }
    for (uint64_t member = 300; member > 0; member -= 100) {
        alarm_t alarm = {.member_id = member, .type = ALARM_NOSPACE};
        assert_int_equal(mvcc_alarm_raise(self->mvcc, &alarm, &news, &types), 0);
    }
    auth_state_t auth = {.is_enabled = true, .revision = 9};
    assert_int_equal(mvcc_auth_set_state(self->mvcc, &auth), 0);
    assert_int_equal(mvcc_auth_put(self->mvcc, AUTH_USER, slice_str("eve"), slice_str("user")), 0);
    assert_int_equal(mvcc_auth_put(self->mvcc, AUTH_ROLE, slice_str("root"), slice_str("role")), 0);
    mvcc_entry_end(self->mvcc);
}

static void write_members(subject_t *self)
{
    char one[] = "http://a&b:1";
    char two[] = "http://c";
    char name[] = "b";
    char *urls[] = {one, two};
    Quoral__ConfigurationMember first = QUORAL__CONFIGURATION_MEMBER__INIT;
    first.id = 0xb;
    first.name = name;
    first.peer_urls = first.client_urls = urls;
    first.n_peer_urls = first.n_client_urls = 2;
    Quoral__ConfigurationMember second = QUORAL__CONFIGURATION_MEMBER__INIT;
    second.id = 0xa0;
    second.learner = true;
    second.peer_urls = urls;
    second.n_peer_urls = 1;
    Quoral__ConfigurationMember *members[] = {&first, &second};
    uint64_t removed[] = {0xff, 0x1000};
    Quoral__Configuration all = QUORAL__CONFIGURATION__INIT;
    all.members = members;
    all.n_members = 2;
    all.removed_ids = removed;
    all.n_removed_ids = 2;
    uint8_t packed[200];
    slice_t row = slice(packed, quoral__configuration__pack(&all, packed));
    begin(self);
    assert_int_equal(mvcc_meta_put(self->mvcc, MVCC_META_MEMBERS, row), 0);
    assert_int_equal(mvcc_meta_put(self->mvcc, MVCC_META_CLUSTER_VERSION, slice_str("3.7.0")), 0);
    mvcc_entry_end(self->mvcc);
}

static void subject_init(subject_t *self)
{
    char *error = NULL;
    *self = (subject_t){.kv = kv_memory_new()};
    assert_int_equal(mvcc_new(&self->mvcc, self->kv, &error), 0);
    begin(self);
    mvcc_raise_level(self->mvcc, FEATURE_LEVEL);
    mvcc_entry_end(self->mvcc);
    write_extras(self);
    write_members(self);
    for (uint64_t i = 0; i < KEYS; i++) {
        put(self, i % 1000, i % 100 ? i % 50 : 9000, i % 3 ? 0 : 1ll << 55);
    }
    begin(self);
    assert_int_equal(mvcc_compact(self->mvcc, COMPACTED), 0);
    mvcc_entry_end(self->mvcc);
    assert_int_equal(mvcc_commit(self->mvcc), 0);
}

static void subject_deinit(subject_t *self)
{
    mvcc_destroy(&self->mvcc);
    kv_close(&self->kv);
}

static void export_all(const subject_t *self, export_budget_t budget, buf_t *file)
{
    kv_snapshot_t *snapshot = kv_snapshot_new(self->kv);
    etcd_export_t *export = etcd_export_new(kv_snapshot_reader(snapshot), mvcc_current(self->mvcc));
    int rc = MVCC_MORE_WORK;
    while (rc == MVCC_MORE_WORK) {
        rc = etcd_export_step(export, budget);
        buf_t *out = etcd_export_out(export);
        assert_true(out->len < budget.bytes + 40000);
        assert_true(out->len == 0 || etcd_export_bytes(export) > 0);
        buf_append(file, out->data, out->len);
        buf_clear(out);
    }
    assert_int_equal(rc, 0);
    assert_int_equal(file->len, etcd_export_bytes(export) + EXPORT_HASH_BYTES);
    etcd_export_destroy(&export);
    kv_snapshot_destroy(&snapshot);
}

static void expect_row(const bolt_t *bolt, const char *bucket, slice_t key, slice_t expected)
{
    slice_t value;
    assert_int_equal(bolt_get(bolt, bucket, key, &value), 0);
    assert_int_equal(value.len, expected.len);
    assert_memory_equal(value.data, expected.data, value.len);
}

static size_t count_rows(const bolt_t *bolt, const char *bucket)
{
    bolt_cursor_t cursor;
    bolt_row_t row;
    size_t count = 0;
    assert_int_equal(bolt_find(bolt, bucket, &cursor), 0);
    while (bolt_next(&cursor, &row) == 0) {
        count++;
    }
    return count;
}

TEST(a_store_is_one_file_whatever_the_steps)
{
    subject_t subject;
    subject_init(&subject);
    buf_t whole = {0};
    export_all(&subject, (export_budget_t){.rows = SIZE_MAX, .bytes = SIZE_MAX - 40000}, &whole);
    static const export_budget_t budgets[] = {{1, 1}, {7, 100000}, {100, 1}, {2000, 65536}};
    for (size_t i = 0; i < sizeof budgets / sizeof *budgets; i++) {
        buf_t file = {0};
        export_all(&subject, budgets[i], &file);
        assert_int_equal(file.len, whole.len);
        assert_memory_equal(file.data, whole.data, whole.len);
        buf_deinit(&file);
    }
    uint8_t hash[EXPORT_HASH_BYTES];
    size_t len = whole.len - sizeof hash;
    assert_true(EVP_Digest(whole.data, len, hash, NULL, EVP_sha256(), NULL));
    assert_memory_equal(whole.data + len, hash, sizeof hash);
    buf_deinit(&whole);
    subject_deinit(&subject);
}

TEST(all_that_etcd_keeps_is_in_it)
{
    subject_t subject;
    subject_init(&subject);
    buf_t file = {0};
    export_all(&subject, (export_budget_t){.rows = 100, .bytes = 10000}, &file);
    bolt_t bolt;
    const char *why = NULL;
    assert_int_equal(bolt_open(&bolt, slice(file.data, file.len - EXPORT_HASH_BYTES), &why), 0);
    assert_int_equal(count_rows(&bolt, ETCD_KEY), KEYS);
    assert_int_equal(count_rows(&bolt, ETCD_LEASE), LEASES);
    assert_int_equal(count_rows(&bolt, ETCD_ALARM), 3);
    expect_row(&bolt, ETCD_ALARM, slice("\x08\x64\x10\x01", 4), slice("", 0));
    expect_row(&bolt, ETCD_LEASE, slice("\0\x80\0\0\0\0\0\0", 8),
               slice("\x08\x80\x80\x80\x80\x80\x80\x80\x40\x10\x01", 11));
    expect_row(&bolt, ETCD_AUTH, slice_str("authEnabled"), slice("\1", 1));
    expect_row(&bolt, ETCD_AUTH, slice_str("authRevision"), slice("\0\0\0\0\0\0\0\x09", 8));
    expect_row(&bolt, ETCD_AUTH_USERS, slice_str("eve"), slice_str("user"));
    expect_row(&bolt, ETCD_AUTH_ROLES, slice_str("root"), slice_str("role"));
    expect_row(&bolt, ETCD_META, slice_str("term"), slice("\0\0\0\0\0\0\0\7", 8));
    expect_row(&bolt, ETCD_META, slice_str("storageVersion"), slice_str("3.6.0"));
    slice_t revision = slice("\0\0\0\0\0\0\0\x28_\0\0\0\0\0\0\0\0", 17);
    expect_row(&bolt, ETCD_META, slice_str("scheduledCompactRev"), revision);
    slice_t value;
    assert_int_equal(bolt_get(&bolt, ETCD_META, slice_str("finishedCompactRev"), &value), BOLT_END);
    /* The first change, a put of a large value. */
    uint8_t key[ETCD_TOMBSTONE_BYTES];
    size_t len = etcd_revision_write(key, &(etcd_revision_t){.main = 2});
    assert_int_equal(bolt_get(&bolt, ETCD_KEY, slice(key, len), &value), 0);
    assert_memory_equal(value.data, "\x0a\2k0\x10\2\x18\2\x20\1\x2a\xa8\x46", 13);
    expect_row(
        &bolt, ETCD_MEMBERS, slice_str("b"),
        slice_str("{\"id\":11,\"peerURLs\":[\"http://a\\u0026b:1\",\"http://c\"],\"name\":\"b\","
                  "\"clientURLs\":[\"http://a\\u0026b:1\",\"http://c\"]}"));
    expect_row(&bolt, ETCD_MEMBERS, slice_str("a0"),
               slice_str("{\"id\":160,\"peerURLs\":[\"http://a\\u0026b:1\"],\"isLearner\":true}"));
    expect_row(&bolt, ETCD_MEMBERS_REMOVED, slice_str("1000"), slice_str("removed"));
    expect_row(&bolt, ETCD_MEMBERS_REMOVED, slice_str("ff"), slice_str("removed"));
    expect_row(&bolt, ETCD_CLUSTER, slice_str("clusterVersion"), slice_str("3.6.0"));
    expect_row(&bolt, ETCD_META, slice_str("confState"),
               slice_str("{\"voters\":[11],\"learners\":[160],\"auto_leave\":false}"));
    buf_deinit(&file);
    subject_deinit(&subject);
}
