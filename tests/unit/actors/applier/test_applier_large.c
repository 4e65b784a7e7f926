/* Large entries: they are written in parts but stay one atomic revision, survive a crash after any part, and build no
 * response above --max-response-bytes. */
#include <stdio.h>
#include <stdlib.h>

#include "messages/raft_log/operations.h"
#include "messages/version.h"
#include "store/mvcc/write/mvcc_write.h"
#include "tests/support/applier_rig.h"
#include "tests/support/kv_check.h"
#include "tests/support/mvcc_whole.h"
#include "tests/support/peer_sample.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

enum { KEYS = 600, LEASE = 7, PART_BYTES = 20000, RESPONSE_BYTES = 1000, NEVER = 1000000 };

static slice_t key_at(int number, char text[16])
{
    snprintf(text, 16, "k%04d", number);
    return slice_str(text);
}

/* ---- requests, as protobuf ---- */

static void nest(buf_t *out, uint32_t field, buf_t *content)
{
    buf_field_bytes(out, field, buf_slice(content));
    buf_deinit(content);
}

static buf_t interval(const char *key, const char *range_end, bool prev_kv)
{
    buf_t request = {0};
    buf_field_bytes(&request, 1, slice_str(key));
    buf_field_bytes(&request, 2, slice_str(range_end));
    buf_field_u64(&request, 3, prev_kv);
    return request;
}

/* Without a value, the put keeps the one that the key has. */
static buf_t put_of(slice_t key, const char *value, int64_t lease)
{
    buf_t request = {0};
    buf_field_bytes(&request, 1, key);
    buf_field_bytes(&request, 2, slice_str(value ? value : ""));
    buf_field_u64(&request, 3, (uint64_t)lease);
    buf_field_u64(&request, 5, value == NULL);
    return request;
}

enum { SUCCESS = 2, FAILURE = 3 };
enum { RANGE = 1, PUT = 2, DELETE = 3, TXN = 4 };

static void add_op(buf_t *txn, uint32_t branch, uint32_t kind, buf_t request)
{
    buf_t op = {0};
    nest(&op, kind, &request);
    nest(txn, branch, &op);
}

/* A transaction that succeeds if the key has version 1. */
static buf_t txn_if_new(const char *key)
{
    buf_t txn = {0};
    buf_t compare = {0};
    buf_field_bytes(&compare, 3, slice_str(key));
    buf_field_u64(&compare, 4, 1);
    nest(&txn, 1, &compare);
    return txn;
}

static void add(applier_rig_t *rig, uint32_t op, buf_t request)
{
    rig_add_request_of(rig, RIG_ORIGIN, op, buf_slice(&request));
    buf_deinit(&request);
}

/* ---- the large entries ---- */

typedef void (*add_fn)(applier_rig_t *rig);

static void add_delete(applier_rig_t *rig)
{
    add(rig, RIG_DELETE_RANGE, interval("k0003", "k0590", false));
}

static void add_revoke(applier_rig_t *rig)
{
    rig_add_request_of(rig, RIG_ORIGIN, RIG_LEASE_REVOKE, slice((uint8_t[]){0x08, LEASE}, 2));
}

/* Its own changes falsify both comparisons, so evaluating them again after a crash would take the other branch. */
static void add_txn(applier_rig_t *rig)
{
    char text[16];
    buf_t txn = txn_if_new("k0000");
    add_op(&txn, SUCCESS, DELETE, interval("k0000", "k0200", false));
    for (int i = 200; i < 300; i++) {
        add_op(&txn, SUCCESS, PUT, put_of(key_at(i, text), NULL, 0));
    }
    buf_t nested = txn_if_new("k0250");
    add_op(&nested, SUCCESS, DELETE, interval("k0400", "k0600", false));
    add_op(&nested, FAILURE, PUT, put_of(slice_str("wrong"), "nested", 0));
    add_op(&txn, SUCCESS, TXN, nested);
    add_op(&txn, SUCCESS, PUT, put_of(slice_str("last"), "1", LEASE));
    add_op(&txn, FAILURE, PUT, put_of(slice_str("wrong"), "outer", 0));
    add(rig, RIG_TXN, txn);
}

static void add_restoration(applier_rig_t *rig)
{
    char text[16];
    buf_t request = {0};
    buf_field_bytes(&request, 1, slice_str("k"));
    buf_field_u64(&request, 2, 1 + KEYS);
    for (int i = 0; i < KEYS; i += 2) {
        buf_t change = {0};
        buf_field_bytes(&change, 1, key_at(i, text));
        if (i % 3) {
            buf_field_bytes(&change, 2, slice_str("restored"));
        } else {
            buf_field_u64(&change, 4, true);
        }
        nest(&request, 3, &change);
    }
    add(rig, OP_RESTORE, request);
}

static const add_fn large_entries[] = {add_delete, add_revoke, add_txn, add_restoration};
enum { LARGE_ENTRIES = sizeof large_entries / sizeof *large_entries };

/* ---- the rig ---- */

static void apply_all(applier_rig_t *rig)
{
    rig_send(rig);
    do {
        rig_drain(rig);
        core_test_flush(&rig->test);
    } while (applier_applied_index(rig->applier) < rig->index);
    rig_drain(rig);
}

/* KEYS keys, two thirds of them with a lease, all flushed. */
static applier_rig_t *filled_rig(uint64_t level, size_t entry_bytes_max)
{
    char text[16];
    applier_rig_t *rig = rig_new_stopped();
    rig->entry_bytes_max = entry_bytes_max;
    rig->response_bytes_max = RESPONSE_BYTES;
    rig_start(rig, 0, NEVER, NULL);
    bytes_t *raise = peer_sample_raise(level);
    rig_add_entry(rig, ENTRY_NORMAL, bytes_slice(raise));
    bytes_unref(&raise);
    rig_add_request_of(rig, RIG_ORIGIN, RIG_LEASE_GRANT,
                       slice((uint8_t[]){0x08, 60, 0x10, LEASE}, 4));
    for (int i = 0; i < KEYS; i++) {
        add(rig, RIG_PUT, put_of(key_at(i, text), "value", i % 3 ? LEASE : 0));
    }
    apply_all(rig);
    assert_int_equal(kv_flush(rig_kv(rig)), 0);
    return rig;
}

static mvcc_head_t head_of(applier_rig_t *rig)
{
    mvcc_head_t head;
    assert_int_equal(mvcc_head(kv_latest(rig_kv(rig)), &head), 0);
    return head;
}

/* Restarts the applier on the store as it was `batches` batches after the last flush. */
static void crash(applier_rig_t *rig, uint64_t batches)
{
    core_test_end(&rig->test);
    kv_memory_crash(rig_kv(rig), batches);
    rig_start(rig, 0, NEVER, NULL);
    rig->index = applier_applied_index(rig->applier);
    rig->request_id = KEYS + 1;
}

static void expect_nothing_served(applier_rig_t *rig)
{
    core_test_flush(&rig->test);
    actor_id_t to;
    msg_t *msg = NULL;
    while ((msg = core_test_take(&rig->test, &to))) {
        assert_int_not_equal(msg->kind, MSG_RESTORED);
        msg_free(&msg);
    }
}

/* Returns false if the entry has no more than `parts` parts. */
static bool survives_crash_after(add_fn add_entry, uint64_t parts, applier_rig_t *reference)
{
    applier_rig_t *rig = filled_rig(FEATURE_LEVEL, PART_BYTES);
    add_entry(rig);
    apply_all(rig);
    crash(rig, parts);
    bool is_partial = head_of(rig).is_partial;
    while (head_of(rig).is_partial) {
        assert_int_equal(applier_committed_index(rig->applier), reference->index);
        expect_nothing_served(rig);
        add_entry(rig);
        apply_all(rig);
        kv_check_same_all(kv_latest(rig_kv(reference)), kv_latest(rig_kv(rig)));
        crash(rig, 1); /* again, while it is being resumed */
    }
    kv_check_same_all(kv_latest(rig_kv(reference)), kv_latest(rig_kv(rig)));
    rig_destroy(&rig);
    return is_partial;
}

TEST(each_part_is_counted_for_health_checks)
{
    applier_rig_t *rig = filled_rig(FEATURE_LEVEL, PART_BYTES);
    assert_int_equal(rig->metrics.parts_written, 0);
    add_delete(rig);
    apply_all(rig);
    assert_true(rig->metrics.parts_written > 1);
    rig_destroy(&rig);
}

TEST(long_comparisons_are_counted_for_health_checks_across_nested_transactions)
{
    enum { NESTED = 100, GREATER = 1, RANGE_END = 64 };
    applier_rig_t *rig = filled_rig(FEATURE_LEVEL, PART_BYTES);
    buf_t outer = {0};
    for (int i = 0; i < NESTED; i++) {
        buf_t inner = {0};
        buf_t all_exist = {0};
        buf_field_u64(&all_exist, 1, GREATER);
        buf_field_bytes(&all_exist, 3, slice_str("k"));
        buf_field_bytes(&all_exist, RANGE_END, slice_str("l"));
        nest(&inner, 1, &all_exist);
        add_op(&outer, SUCCESS, TXN, inner);
    }
    add(rig, OP_TXN, txn_if_new("k0000"));
    apply_all(rig);
    assert_int_equal(rig->metrics.parts_written, 0);
    add(rig, OP_TXN, outer);
    apply_all(rig);
    assert_true(rig->metrics.parts_written > 1);
    rig_destroy(&rig);
}

TEST(a_crash_after_any_part_leads_to_the_same_store_as_one_batch)
{
    for (size_t i = 0; i < LARGE_ENTRIES; i++) {
        applier_rig_t *reference = filled_rig(FEATURE_LEVEL, 0);
        large_entries[i](reference);
        apply_all(reference);
        assert_int_equal(head_of(reference).revision, 1 + KEYS + 1);
        assert_false(rig_exists(reference, "wrong"));
        uint64_t parts = 1;
        while (survives_crash_after(large_entries[i], parts, reference)) {
            parts++;
        }
        assert_in_range(parts, 4, 40);
        rig_destroy(&reference);
    }
}

/* Earlier versions refuse a partial head, and a rollback to them must work after a clean stop. */
TEST(below_its_feature_level_a_split_entry_is_flushed_at_once)
{
    for (uint64_t level = 1; level < LEVEL_ENTRY_PARTS; level += 4) {
        applier_rig_t *reference = filled_rig(level, 0);
        applier_rig_t *rig = filled_rig(level, PART_BYTES);
        add_delete(reference);
        apply_all(reference);
        add_delete(rig);
        apply_all(rig);
        crash(rig, 1);
        kv_check_same_all(kv_latest(rig_kv(reference)), kv_latest(rig_kv(rig)));
        rig_destroy(&rig);
        rig_destroy(&reference);
    }
}

/* ---- readers, on LevelDB ---- */

typedef struct {
    kv_t *kv;
    kv_snapshot_t *snapshots[100];
    size_t count;
} observer_t;

static void take_snapshot(void *context, uint64_t micros)
{
    (void)micros;
    observer_t *self = context;
    assert_in_range(self->count, 0, 99);
    self->snapshots[self->count++] = kv_snapshot_new(self->kv);
}

static int count_key(void *context, slice_t key, const mvcc_record_t *record)
{
    (void)key;
    *(int *)context += slice_equal(record->value, slice_str("value"));
    return 0;
}

static void expect_keys(kv_snapshot_t *snapshot, int64_t revision, int expected)
{
    const kv_reader_t *reader = kv_snapshot_reader(snapshot);
    mvcc_head_t head;
    assert_int_equal(mvcc_head(reader, &head), 0);
    assert_int_equal(head.revision, revision);
    assert_false(head.is_partial);
    int count = 0;
    mvcc_interval_t all = {.key = slice_str("k"), .range_end = slice_str("l")};
    assert_int_equal(mvcc_each(reader, &all, count_key, &count), 0);
    assert_int_equal(count, expected);
}

FIXTURE(tmpdir_set_up, tmpdir_tear_down)

TEST(snapshots_see_no_part_of_an_entry_until_it_is_committed)
{
    char text[16];
    char *error = NULL;
    observer_t observer = {0};
    mvcc_t *mvcc = NULL;
    assert_int_equal(kv_leveldb_open(&observer.kv, &(kv_leveldb_cfg_t){.path = tmpdir}, &error), 0);
    assert_int_equal(mvcc_new(&mvcc, observer.kv, &error), 0);
    mvcc_entry_begin(mvcc, 1, 1, 0);
    mvcc_raise_level(mvcc, FEATURE_LEVEL);
    for (int i = 0; i < KEYS; i++) {
        bool existed = false;
        mvcc_put_t put = {.key = key_at(i, text), .value = slice_str("value")};
        assert_int_equal(mvcc_put(mvcc, &put, NULL, &existed), 0);
    }
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);

    kv_leveldb_on_write(observer.kv, take_snapshot, &observer);
    mvcc_limit_entry_bytes(mvcc, PART_BYTES);
    mvcc_entry_begin(mvcc, 2, 1, 0);
    int64_t deleted = 0;
    mvcc_interval_t all = {.key = slice_str("k"), .range_end = slice_str("l")};
    assert_int_equal(mvcc_delete_range(mvcc, &all, &deleted, NULL), 0);
    assert_int_equal(deleted, KEYS);
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);

    assert_true(observer.count > 4);
    for (size_t i = 0; i < observer.count; i++) {
        expect_keys(observer.snapshots[i], 2, KEYS);
        kv_snapshot_destroy(&observer.snapshots[i]);
    }
    kv_snapshot_t *after = kv_snapshot_new(observer.kv);
    expect_keys(after, 3, 0);
    kv_snapshot_destroy(&after);
    mvcc_destroy(&mvcc);
    kv_close(&observer.kv);
}

/* ---- responses ---- */

FIXTURE(NULL, NULL)

TEST(a_delete_whose_previous_values_do_not_fit_is_applied_and_says_so)
{
    applier_rig_t *rig = filled_rig(FEATURE_LEVEL, 0);
    add(rig, RIG_DELETE_RANGE, interval("k0000", "k0010", true));
    rig_expect(rig, API_NONE, KEYS + 2);
    add(rig, RIG_DELETE_RANGE, interval("k", "l", true));
    rig_expect(rig, API_APPLIED_RESPONSE_TOO_LARGE, 0);
    assert_false(rig_exists(rig, "k0599"));
    assert_int_equal(head_of(rig).revision, KEYS + 3);
    rig_destroy(&rig);
}

TEST(a_transaction_whose_response_does_not_fit_says_whether_it_changed_anything)
{
    applier_rig_t *rig = filled_rig(FEATURE_LEVEL, 0);
    buf_t txn = txn_if_new("k0001");
    add_op(&txn, SUCCESS, DELETE, interval("k0000", "k0300", true));
    add_op(&txn, SUCCESS, PUT, put_of(slice_str("done"), "1", 0));
    add(rig, RIG_TXN, txn);
    rig_expect(rig, API_APPLIED_RESPONSE_TOO_LARGE, 0);
    assert_false(rig_exists(rig, "k0299"));
    assert_true(rig_exists(rig, "done"));

    txn = txn_if_new("k0001");
    add_op(&txn, SUCCESS, PUT, put_of(slice_str("wrong"), "1", 0));
    for (int i = 0; i < 10; i++) { /* each fits, but not all of them */
        buf_t nested = {0};
        add_op(&nested, SUCCESS, RANGE, interval("k0300", "k0310", false));
        add_op(&txn, FAILURE, TXN, nested);
    }
    add(rig, RIG_TXN, txn);
    rig_expect(rig, API_UNCHANGED_RESPONSE_TOO_LARGE, 0);
    assert_int_equal(head_of(rig).revision, KEYS + 2);
    rig_destroy(&rig);
}
