/* Importing unusual and invalid etcd databases. tests/integration/backup/test_snapshot_restore.py covers files from
 * real servers. */
#include <stdio.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/limits.h"
#include "store/etcd/bolt_write.h"
#include "store/etcd/import.h"
#include "store/etcd/rows.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "store/mvcc/meta/mvcc_alarm.h"
#include "store/mvcc/meta/restore_id.h"
#include "tests/support/test.h"

enum { ROWS_MAX = 20 };

/* The input rows, sorted within each bucket, and the result of the import. */
typedef struct {
    struct {
        const char *bucket;
        buf_t key, value;
    } rows[ROWS_MAX];
    size_t count;
    buf_t file;
    kv_t *kv;
    mvcc_head_t head;
    imported_t imported;
    char *error;
} sample_t;

static void add(sample_t *self, const char *bucket, slice_t key, slice_t value)
{
    assert_true(self->count < ROWS_MAX);
    self->rows[self->count].bucket = bucket;
    buf_append(&self->rows[self->count].key, key.data, key.len);
    buf_append(&self->rows[self->count++].value, value.data, value.len);
}

static void add_text(sample_t *self, const char *bucket, const char *key, const char *value)
{
    add(self, bucket, slice_str(key), slice_str(value));
}

static void add_place(sample_t *self, const char *bucket, const char *key, int64_t revision)
{
    uint8_t place[ETCD_TOMBSTONE_BYTES];
    size_t len = etcd_revision_write(place, &(etcd_revision_t){.main = revision});
    add(self, bucket, slice_str(key), slice(place, len));
}

/* A change of a key; version 0: a deletion. */
static void add_change(sample_t *self, int64_t main, int64_t sub, const char *key, int64_t create,
                       int64_t version)
{
    uint8_t place[ETCD_TOMBSTONE_BYTES];
    buf_t kv = {0};
    size_t len = etcd_revision_write(
        place, &(etcd_revision_t){.main = main, .sub = sub, .is_delete = version == 0});
    buf_field_bytes(&kv, 1, slice_str(key));
    if (version) {
        buf_field_u64(&kv, 2, (uint64_t)create);
        buf_field_u64(&kv, 3, (uint64_t)main);
        buf_field_u64(&kv, 4, (uint64_t)version);
        buf_field_bytes(&kv, 5, slice_str("v"));
    }
    add(self, ETCD_KEY, slice(place, len), buf_slice(&kv));
    buf_deinit(&kv);
}

static void write_rows(sample_t *self, const bolt_layout_t *known, bolt_layout_t *layout)
{
    bolt_writer_t *writer = bolt_writer_new(known);
    const char *bucket = "";
    for (size_t i = 0; i < self->count; i++) {
        if (strcmp(bucket, self->rows[i].bucket) != 0) {
            bucket = self->rows[i].bucket;
            bolt_writer_bucket(writer, bucket);
        }
        bolt_writer_add(writer, buf_slice(&self->rows[i].key), buf_slice(&self->rows[i].value));
    }
    bolt_writer_end(writer, layout);
    buf_append(&self->file, bolt_writer_pages(writer)->data, bolt_writer_pages(writer)->len);
    bolt_writer_destroy(&writer);
}

static void import(sample_t *self, const import_cfg_t *cfg)
{
    bolt_layout_t layout;
    bolt_layout_t again;
    bolt_t bolt;
    const char *why = NULL;
    write_rows(self, NULL, &layout);
    buf_clear(&self->file);
    write_rows(self, &layout, &again);
    assert_int_equal(bolt_open(&bolt, buf_slice(&self->file), &why), 0);
    self->kv = kv_memory_new();
    self->error = import_chain(&(backup_chain_t){.bolt = bolt}, cfg, self->kv, &self->imported);
    assert_int_equal(mvcc_head(kv_latest(self->kv), &self->head), 0);
}

static void deinit(sample_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        buf_deinit(&self->rows[i].key);
        buf_deinit(&self->rows[i].value);
    }
    buf_deinit(&self->file);
    free(self->error);
    kv_close(&self->kv);
}

/* The names of the keys at a revision. */
static void expect_keys(const sample_t *self, int64_t revision, const char *expected)
{
    mvcc_range_t range = {.interval = {.key = slice("", 1), .range_end = slice("", 1)},
                          .revision = revision};
    mvcc_cursor_t *cursor = NULL;
    buf_t out = {0};
    buf_t names = {0};
    assert_int_equal(mvcc_cursor_new(&cursor, kv_latest(self->kv), &self->head, &range), 0);
    for (int rc = MVCC_MORE_WORK; rc;) {
        rc = mvcc_cursor_step(cursor, (mvcc_budget_t){.keys = 1, .bytes = 1000}, &out);
        assert_true(rc == 0 || rc == MVCC_MORE_WORK);
        if (rc && mvcc_cursor_emitted(cursor) > (int64_t)names.len) {
            buf_append(&names, mvcc_cursor_last_key(cursor).data, 1);
        }
    }
    if (mvcc_cursor_emitted(cursor) > (int64_t)names.len) {
        buf_append(&names, mvcc_cursor_last_key(cursor).data, 1);
    }
    assert_true(slice_equal(buf_slice(&names), slice_str(expected)));
    buf_deinit(&names);
    buf_deinit(&out);
    mvcc_cursor_destroy(&cursor);
}

/* A compaction at revision 9 was interrupted after deleting some of its rows. */
static void add_interrupted(sample_t *self)
{
    add_change(self, 4, 0, "a", 2, 2);
    add_change(self, 5, 0, "b", 0, 0);
    add_change(self, 6, 0, "c", 6, 1);
    add_change(self, 7, 0, "a", 2, 3);
    add_change(self, 8, 0, "c", 0, 0);
    add_change(self, 9, 0, "d", 0, 0);
    add_change(self, 12, 0, "e", 12, 1);
    add_change(self, 12, 1, "a", 0, 0);
    add_change(self, 20, 0, "a", 20, 1);
    add_place(self, ETCD_META, "finishedCompactRev", 3);
    add_place(self, ETCD_META, "scheduledCompactRev", 9);
}

TEST(an_interrupted_compaction_is_finished)
{
    sample_t sample = {0};
    add_interrupted(&sample);
    import(&sample, &(import_cfg_t){0});
    assert_null(sample.error);
    assert_int_equal(sample.head.revision, 20);
    assert_int_equal(sample.head.compacted, 9);
    expect_keys(&sample, 9, "a");
    expect_keys(&sample, 11, "a");
    expect_keys(&sample, 12, "e");
    expect_keys(&sample, 20, "ae");
    assert_int_equal(sample.imported.keys, 2);
    deinit(&sample);
}

TEST(an_earlier_revision_comes_with_the_history_before_it)
{
    static const struct {
        int64_t revision;
        const char *error;
    } cases[] = {
        {9, NULL},
        {11, NULL},
        {19, NULL},
        {20, NULL},
        {8, "revision 8 has been compacted: the file's history begins at 9"},
        {21, "revision 21 is a future revision: the file's history ends at 20"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        sample_t sample = {0};
        add_interrupted(&sample);
        import(&sample, &(import_cfg_t){.revision = cases[i].revision});
        if (cases[i].error) {
            assert_string_equal(sample.error, cases[i].error);
        } else {
            assert_null(sample.error);
            assert_int_equal(sample.head.revision, cases[i].revision);
            expect_keys(&sample, 0,
                        cases[i].revision < 12   ? "a"
                        : cases[i].revision < 20 ? "e"
                                                 : "ae");
            expect_keys(&sample, 9, "a");
        }
        deinit(&sample);
    }
}

TEST(a_bumped_revision_ends_all_history)
{
    sample_t sample = {0};
    add_interrupted(&sample);
    import(&sample, &(import_cfg_t){.bump = 1000});
    assert_null(sample.error);
    assert_int_equal(sample.head.revision, 1020);
    assert_int_equal(sample.head.compacted, 1020);
    expect_keys(&sample, 0, "ae");
    deinit(&sample);
}

/* etcdutl records the bumped revision as an empty row. */
TEST(the_empty_row_of_a_bumped_file_counts_for_the_revision_alone)
{
    sample_t sample = {0};
    uint8_t place[ETCD_TOMBSTONE_BYTES];
    add_change(&sample, 2, 0, "a", 2, 1);
    size_t len = etcd_revision_write(place, &(etcd_revision_t){.main = 500});
    add(&sample, ETCD_KEY, slice(place, len), slice("", 0));
    add_place(&sample, ETCD_META, "scheduledCompactRev", 500);
    import(&sample, &(import_cfg_t){0});
    assert_null(sample.error);
    assert_int_equal(sample.head.revision, 500);
    assert_int_equal(sample.head.compacted, 500);
    expect_keys(&sample, 0, "a");
    deinit(&sample);
}

TEST(a_file_without_anything_is_an_empty_store)
{
    sample_t sample = {0};
    import(&sample, &(import_cfg_t){0});
    assert_null(sample.error);
    assert_int_equal(sample.head.revision, 1);
    assert_int_equal(sample.head.compacted, -1);
    expect_keys(&sample, 0, "");
    deinit(&sample);
}

static void add_lease(sample_t *self, int64_t id, int64_t ttl_s)
{
    uint8_t key[8];
    buf_t lease = {0};
    write_be(key, (uint64_t)id, sizeof key);
    buf_field_u64(&lease, 1, (uint64_t)id);
    buf_field_u64(&lease, 2, (uint64_t)ttl_s);
    buf_field_u64(&lease, 3, 5);
    add(self, ETCD_LEASE, slice(key, sizeof key), buf_slice(&lease));
    buf_deinit(&lease);
}

TEST(leases_keep_their_ttl_and_checkpoint_within_bounds)
{
    static const struct {
        int64_t id, in, out, remaining_s;
    } leases[] = {
        {1, 60, 60, 5}, {2, 0, 1, 0}, {3, INT64_MAX, LIMIT_LEASE_TTL_S, 5}, {-4, 5, 5, 0}};
    sample_t sample = {0};
    for (size_t i = 0; i < sizeof leases / sizeof *leases; i++) {
        add_lease(&sample, leases[i].id, leases[i].in);
    }
    import(&sample, &(import_cfg_t){.keeps_checkpoints = true});
    assert_null(sample.error);
    assert_int_equal(sample.imported.leases, 4);
    for (size_t i = 0; i < sizeof leases / sizeof *leases; i++) {
        mvcc_lease_t lease;
        assert_int_equal(mvcc_lease_get(kv_latest(sample.kv), leases[i].id, &lease), 0);
        assert_int_equal(lease.ttl_s, leases[i].out);
        assert_int_equal(lease.remaining_s, leases[i].remaining_s);
    }
    deinit(&sample);
}

TEST(a_checkpoint_is_dropped_unless_the_file_or_the_caller_asks_for_it)
{
    enum { NOBODY, THE_FILE, THE_CALLER, CASES };
    uint32_t ids[CASES];
    for (int asks = 0; asks < CASES; asks++) {
        sample_t sample = {0};
        add_lease(&sample, 1, 60);
        if (asks == THE_FILE) {
            add_text(&sample, "quoral", "lease_checkpoints", "");
        }
        import(&sample, &(import_cfg_t){.keeps_checkpoints = asks == THE_CALLER});
        mvcc_lease_t lease;
        assert_int_equal(mvcc_lease_get(kv_latest(sample.kv), 1, &lease), 0);
        assert_int_equal(lease.remaining_s, asks == NOBODY ? 0 : 5);
        ids[asks] = sample.imported.restore_id;
        deinit(&sample);
    }
    assert_int_equal(ids[THE_FILE], ids[THE_CALLER]);
    assert_int_not_equal(ids[THE_FILE], ids[NOBODY]);
}

static int same(void *context, slice_t name, slice_t value)
{
    assert_true(slice_equal(name, slice_str(context)));
    assert_true(slice_equal(value, slice_str("kept as it is")));
    return 0;
}

TEST(users_and_roles_are_kept_and_authentication_may_be_switched_off)
{
    for (int off = 0; off < 2; off++) {
        sample_t sample = {0};
        auth_state_t auth;
        add(&sample, ETCD_AUTH, slice_str("authEnabled"), slice("\1", 1));
        add(&sample, ETCD_AUTH, slice_str("authRevision"), slice("\0\0\0\0\0\0\1\2", 8));
        add_text(&sample, ETCD_AUTH_ROLES, "reader", "kept as it is");
        add_text(&sample, ETCD_AUTH_USERS, "root", "kept as it is");
        import(&sample, &(import_cfg_t){.disables_auth = off});
        assert_null(sample.error);
        assert_int_equal(mvcc_auth_state(kv_latest(sample.kv), &auth), 0);
        assert_int_equal(auth.is_enabled, !off);
        assert_int_equal(auth.revision, 258);
        assert_int_equal(mvcc_auth_each(kv_latest(sample.kv), AUTH_ROLE, same, "reader"), 0);
        assert_int_equal(mvcc_auth_each(kv_latest(sample.kv), AUTH_USER, same, "root"), 0);
        deinit(&sample);
    }
}

/* NOSPACE refers to the disks of the old cluster. */
TEST(alarms_other_than_nospace_are_imported)
{
    sample_t sample = {0};
    alarm_types_t types = 0;
    add(&sample, ETCD_ALARM, slice("\x08\x7b\x10\x01", 4), slice("", 0));
    add(&sample, ETCD_ALARM, slice("\x08\x7b\x10\x02", 4), slice("", 0));
    import(&sample, &(import_cfg_t){0});
    assert_null(sample.error);
    assert_int_equal(mvcc_alarm_types(kv_latest(sample.kv), &types), 0);
    assert_int_equal(types, alarm_bit(ALARM_CORRUPT));
    assert_int_equal(sample.imported.alarms_left_out, 1);
    deinit(&sample);
}

static void expect_refusal(slice_t key, slice_t value, const char *error)
{
    sample_t sample = {0};
    add(&sample, ETCD_KEY, key, value);
    import(&sample, &(import_cfg_t){0});
    assert_non_null(sample.error);
    assert_string_equal(sample.error, error);
    deinit(&sample);
}

/* `extra`: a bucket that gets one more row, or NULL. */
static uint32_t restore_id_of(const import_cfg_t *cfg, const char *extra)
{
    static const uint8_t lease_id[8] = {[7] = 1};
    sample_t sample = {0};
    if (extra && strcmp(extra, ETCD_KEY) < 0) {
        add(&sample, extra, slice_str("authEnabled"), slice("\1", 1));
    }
    add_change(&sample, 2, 0, "a", 2, 1);
    add_change(&sample, 3, 0, "b", 3, 1);
    if (extra && strcmp(extra, ETCD_LEASE) == 0) {
        add(&sample, extra, slice(lease_id, sizeof lease_id), slice_str("\x08\x01\x10\x05"));
    } else if (extra && strcmp(extra, ETCD_META) == 0) {
        add_place(&sample, extra, "consistent_index", 77);
    }
    import(&sample, cfg);
    assert_null(sample.error);
    uint32_t id = 0;
    assert_int_equal(restore_id_read(kv_latest(sample.kv), &id), 0);
    assert_int_equal(id, sample.imported.restore_id);
    deinit(&sample);
    return id;
}

TEST(the_restore_id_depends_on_the_restored_data_and_on_nothing_else)
{
    const import_cfg_t plain = {0};
    const uint32_t ids[] = {
        restore_id_of(&plain, NULL),
        restore_id_of(&plain, ETCD_LEASE),
        restore_id_of(&plain, ETCD_AUTH),
        restore_id_of(&plain, ETCD_AUTH_USERS),
        restore_id_of(&(import_cfg_t){.bump = 1000}, NULL),
        restore_id_of(&(import_cfg_t){.bump = 1001}, NULL),
        restore_id_of(&(import_cfg_t){.revision = 2}, NULL),
    };
    for (size_t i = 0; i < sizeof ids / sizeof *ids; i++) {
        for (size_t k = 0; k < i; k++) {
            assert_int_not_equal(ids[i], ids[k]);
        }
    }
    assert_int_equal(restore_id_of(&plain, ETCD_META), ids[0]);
    assert_int_equal(restore_id_of(&(import_cfg_t){.revision = 3}, NULL), ids[0]);
    assert_int_equal(restore_id_of(&(import_cfg_t){.disables_auth = true}, ETCD_AUTH), ids[0]);
    assert_int_equal(ids[0], 0x5b017900); /* every version must compute the same id */
}

TEST(malformed_rows_are_refused_in_the_words_of_etcd)
{
    static const char malformed[] =
        "malformed change in bucket key, row \"\\x00\\x00\\x00\\x00\\x00\\x00\\x00\\x02_"
        "\\x00\\x00\\x00\\x00\\x00\\x00\\x00\\x00\"";
    slice_t place = slice("\0\0\0\0\0\0\0\2_\0\0\0\0\0\0\0\0", 17);
    expect_refusal(slice_str("0"), slice_str("x"), "invalid revision length: 1");
    expect_refusal(slice("\xff\xff\xff\xff\xff\xff\xff\xff_\0\0\0\0\0\0\0\0", 17), slice_str("x"),
                   "negative revision: main=-1 sub=0");
    expect_refusal(place, slice_str("x"), malformed);
    expect_refusal(place, slice("\x0a\1k\x10\2\x18\3\x20\1", 9), malformed); /* another revision */
    expect_refusal(place, slice("\x10\2\x18\2\x20\1", 6), malformed);        /* no key */
    expect_refusal(place, slice("\x0a\1k\x10\3\x18\2\x20\1", 9), malformed); /* created later */
}

TEST(a_revision_too_close_to_overflow_is_rejected)
{
    sample_t sample = {0};
    add_change(&sample, 2, 0, "a", 2, 1);
    import(&sample, &(import_cfg_t){.bump = UINT64_MAX});
    assert_string_equal(sample.error, "the new revision would exceed 4611686018427387904");
    deinit(&sample);
}

static void add_leased(sample_t *self, int64_t main, const char *key, int64_t lease)
{
    add_change(self, main, 0, key, main, 1);
    buf_field_u64(&self->rows[self->count - 1].value, 6, (uint64_t)lease);
}

static void add_plain_lease(sample_t *self, int64_t id)
{
    uint8_t key[sizeof id];
    buf_t lease = {0};
    write_be(key, (uint64_t)id, sizeof key);
    buf_field_u64(&lease, 1, (uint64_t)id);
    buf_field_u64(&lease, 2, 60);
    add(self, ETCD_LEASE, slice(key, sizeof key), buf_slice(&lease));
    buf_deinit(&lease);
}

static void add_locks(sample_t *self)
{
    add_leased(self, 2, "a/a1", 0xa1); /* a holder */
    add_leased(self, 3, "b/b2", 0xb2); /* a waiter, whose lease also has data */
    add_leased(self, 4, "c", 0xb2);
    add_leased(self, 5, "d/a1", 0xc3); /* names another lease */
    add_leased(self, 6, "ec3", 0xc3);  /* has no slash */
    add_leased(self, 7, "f/0", 0);
    add_leased(self, 8, "g/-2a", -0x2a);
    add_leased(self, 9, "h/a1", 0xa1); /* a second lock on one lease */
    static const int64_t ids[] = {0xa1, 0xb2, 0xc3, 0xd4 /* has no keys */, -0x2a};
    for (size_t i = 0; i < sizeof ids / sizeof *ids; i++) {
        add_plain_lease(self, ids[i]);
    }
}

static bool has_lease(const sample_t *self, int64_t id)
{
    int64_t ttl_s = 0;
    return mvcc_lease_ttl(kv_latest(self->kv), id, &ttl_s) == 0;
}

TEST(a_revision_from_the_clock_ends_locks_and_keeps_other_leased_keys)
{
    sample_t sample = {0};
    add_locks(&sample);
    import(&sample, &(import_cfg_t){.clock_revision = 10});
    assert_null(sample.error);
    assert_int_equal(sample.head.revision, 10);
    expect_keys(&sample, 0, "cdef");
    assert_int_equal(sample.imported.keys, 4);
    assert_int_equal(sample.imported.lock_keys, 4);
    assert_int_equal(sample.imported.leases, 3);
    assert_false(has_lease(&sample, 0xa1) || has_lease(&sample, -0x2a));
    assert_true(has_lease(&sample, 0xb2) && has_lease(&sample, 0xc3) && has_lease(&sample, 0xd4));
    deinit(&sample);
}

TEST(a_lease_that_ended_after_the_wanted_revision_is_overdue)
{
    sample_t sample = {0};
    add_leased(&sample, 2, "a", 0xa1);
    add_leased(&sample, 3, "b", 0xb2);
    add_change(&sample, 4, 0, "a", 0, 0);
    add_change(&sample, 5, 0, "b", 0, 0);
    add_plain_lease(&sample, 0xb2);
    import(&sample, &(import_cfg_t){.revision = 3});
    assert_null(sample.error);
    expect_keys(&sample, 0, "ab");
    mvcc_lease_t lease;
    assert_int_equal(mvcc_lease_get(kv_latest(sample.kv), 0xa1, &lease), 0);
    assert_int_equal(lease.fixed_ms, 1);
    assert_int_equal(mvcc_lease_get(kv_latest(sample.kv), 0xb2, &lease), 0);
    assert_int_equal(lease.fixed_ms, 0);
    deinit(&sample);
}

TEST(a_cron_marker_ends_like_a_lock)
{
    sample_t sample = {0};
    add_leased(&sample, 2, "a/a1.cron", 0xa1);
    add_leased(&sample, 3, "b/a1.cron", 0xb2); /* names another lease */
    add_leased(&sample, 4, "c/b2.cron.cron", 0xb2);
    add_leased(&sample, 5, "d.cron", 0xb2);
    add_plain_lease(&sample, 0xa1);
    add_plain_lease(&sample, 0xb2);
    import(&sample, &(import_cfg_t){.clock_revision = 10});
    assert_null(sample.error);
    expect_keys(&sample, 0, "bcd");
    assert_false(has_lease(&sample, 0xa1));
    assert_true(has_lease(&sample, 0xb2));
    deinit(&sample);
}

TEST(a_restore_in_the_style_of_etcd_keeps_locks)
{
    for (uint64_t bump = 0; bump <= 1000; bump += 1000) {
        sample_t sample = {0};
        add_locks(&sample);
        import(&sample, &(import_cfg_t){.bump = bump});
        assert_null(sample.error);
        expect_keys(&sample, 0, "abcdefgh");
        assert_int_equal(sample.imported.leases, 5);
        deinit(&sample);
    }
}
