/* An imported history must be indistinguishable from the original: both stores give the same reads at every revision,
 * the same events and the same hashes, also after further writes. */
#include "base/prng.h"
#include "messages/errors.h"
#include "messages/version.h"
#include "store/mvcc/mvcc_internal.h"
#include "store/mvcc/write/mvcc_load.h"
#include "tests/support/mvcc_events.h"
#include "tests/support/mvcc_model.h"
#include "tests/support/mvcc_whole.h"
#include "tests/support/scale.h"
#include "tests/support/migration_steps.h"
#include "tests/support/test.h"

enum { SEEDS = SCALED(56), ENTRIES = 300, LEASES = 4 };

typedef struct {
    kv_t *kv;
    mvcc_t *mvcc;
    uint64_t index;
} store_t;

static void store_init(store_t *self)
{
    char *error = NULL;
    *self = (store_t){.kv = kv_memory_new()};
    assert_int_equal(mvcc_new(&self->mvcc, self->kv, &error), 0);
}

static void store_deinit(store_t *self)
{
    mvcc_destroy(&self->mvcc);
    kv_close(&self->kv);
}

static void begin(store_t *self)
{
    self->index = mvcc_current(self->mvcc)->applied_index + 1;
    mvcc_entry_begin(self->mvcc, self->index, 1, 0);
}

static void end(store_t *self)
{
    mvcc_entry_end(self->mvcc);
    assert_int_equal(mvcc_commit(self->mvcc), 0);
}

/* ---- building a history ---- */

static slice_t any_key(prng_t *prng)
{
    static const char *const keys[] = {"a", "a/b", "a/c", "b", "c", "never twice"};
    return slice_str(keys[prng_below(prng, sizeof keys / sizeof *keys)]);
}

static void change(store_t *self, bool calm, prng_t *prng)
{
    int64_t ttl_s = 0;
    int64_t lease = (int64_t)prng_below(prng, LEASES);
    bool has_lease = mvcc_lease_ttl(mvcc_reader(self->mvcc), lease, &ttl_s) == 0;
    slice_t key = any_key(prng);
    slice_t value = slice("0123456789", prng_below(prng, 11));
    uint64_t what = prng_below(prng, calm ? 71 : 100);
    bool existed = false;
    int64_t deleted = 0;
    if (what < 70) {
        mvcc_put_t put = {.key = key, .value = value, .lease = has_lease ? lease : 0};
        assert_int_equal(mvcc_put(self->mvcc, &put, NULL, &existed), 0);
    } else if (what < 90) {
        mvcc_interval_t interval = {.key = key, .range_end = slice("b", what < 75)};
        assert_int_equal(mvcc_delete_range(self->mvcc, &interval, &deleted, NULL), 0);
    } else if (has_lease) {
        assert_int_equal(mvcc_lease_revoke(self->mvcc, lease), 0);
    } else if (lease) {
        assert_int_equal(mvcc_lease_grant(self->mvcc, lease, 100), 0);
    }
}

static void compact(store_t *self, int64_t revision, bool wholly)
{
    begin(self);
    int rc = mvcc_compact(self->mvcc, revision);
    assert_true(rc == 0 || rc == API_COMPACTED);
    end(self);
    size_t removed = 0;
    rc = MVCC_MORE_WORK;
    while (rc == MVCC_MORE_WORK && wholly) {
        rc = mvcc_compact_step(self->mvcc, 7, &removed);
        assert_true(rc >= 0);
    }
}

static void happen(store_t *self, uint64_t seed, size_t entries)
{
    prng_t prng = {seed};
    bool calm = seed % 2; /* keys live long enough for signposts */
    for (size_t i = 0; i < entries; i++) {
        begin(self);
        size_t changes = prng_below(&prng, 5) ? 1 : 4; /* a transaction may change a key twice */
        for (size_t c = 0; c < changes; c++) {
            change(self, calm, &prng);
        }
        end(self);
        if (prng_below(&prng, 100) == 0) {
            int64_t revision = mvcc_current(self->mvcc)->revision;
            compact(self, revision - (int64_t)prng_below(&prng, (uint64_t)revision),
                    prng_below(&prng, 2));
        }
    }
}

/* ---- importing it ---- */

static int copy_lease(void *context, const mvcc_lease_t *lease)
{
    return mvcc_lease_grant(context, lease->id, lease->ttl_s);
}

static void copy_row(mvcc_t *to, slice_t stored_key, slice_t stored)
{
    mvcc_position_t at;
    mvcc_log_row_t row;
    mvcc_record_t record = {0};
    assert_int_equal(mvcc_log_key_parse(stored_key, &at), 0);
    assert_int_equal(mvcc_log_row_parse(stored, &row), 0);
    if (!row.is_delete) {
        assert_int_equal(mvcc_record_parse_wire(row.wire, &record), 0);
    }
    mvcc_load_change_t load = {
        .main = at.main,
        .sub = at.sub,
        .is_delete = row.is_delete,
        .key = row.key,
        .value = record.value,
        .create_revision = record.create_revision,
        .version = record.version,
        .lease = record.lease,
    };
    assert_int_equal(mvcc_load_change(to, &load), 0);
}

static void copy(const store_t *from, store_t *to)
{
    const uint8_t column = COLUMN_LOG;
    const kv_reader_t *reader = kv_latest(from->kv);
    const mvcc_head_t *head = mvcc_current(from->mvcc);
    mvcc_load_begin(to->mvcc);
    assert_int_equal(mvcc_leases(reader, 0, copy_lease, to->mvcc), 0);
    kv_iter_t *iter = kv_iter_new(reader);
    for (iter->ops->seek(iter, slice(&column, 1)); iter->ops->valid(iter); iter->ops->next(iter)) {
        copy_row(to->mvcc, iter->ops->key(iter), iter->ops->value(iter));
    }
    kv_iter_destroy(&iter);
    assert_int_equal(mvcc_load_end(to->mvcc, head->revision, head->compacted), 0);
    assert_false(mvcc_compact_pending(to->mvcc));
}

/* ---- comparing all reads ---- */

static int note_event(void *context, const mvcc_event_t *event)
{
    mvcc_model_event_bytes(context, event);
    return 0;
}

static int note_key(void *context, slice_t key)
{
    buf_field_bytes(context, 1, key);
    return 0;
}

static void ask(const store_t *self, int64_t revision, buf_t *out)
{
    const kv_reader_t *reader = kv_latest(self->kv);
    const mvcc_head_t *head = mvcc_current(self->mvcc);
    mvcc_interval_t all = {.key = slice("", 1), .range_end = slice("", 1)};
    mvcc_range_t range = {.interval = all, .revision = revision};
    uint32_t hash = 0;
    int64_t next = 0;
    assert_int_equal(mvcc_range(reader, head, &range, out), 0);
    range = (mvcc_range_t){.interval = {.key = slice_str("a"), .range_end = slice_str("b")},
                           .revision = revision,
                           .count_only = true};
    assert_int_equal(mvcc_range(reader, head, &range, out), 0);
    assert_int_equal(mvcc_hash(reader, head, revision, &hash), 0);
    buf_field_u64(out, 15, hash);
    assert_int_equal(mvcc_events(reader, head, revision, revision, &all, 1, true, SIZE_MAX,
                                 note_event, out, &next),
                     0);
}

static void expect_equal(const store_t *a, const store_t *b)
{
    const mvcc_head_t *head = mvcc_current(a->mvcc);
    buf_t answers[2] = {0};
    assert_int_equal(mvcc_current(b->mvcc)->revision, head->revision);
    assert_int_equal(mvcc_current(b->mvcc)->compacted, head->compacted);
    assert_int_equal(mvcc_keys(a->mvcc), mvcc_keys(b->mvcc));
    for (int64_t r = head->compacted < 1 ? 1 : head->compacted; r <= head->revision; r++) {
        ask(a, r, &answers[0]);
        ask(b, r, &answers[1]);
    }
    for (int64_t lease = 0; lease < LEASES; lease++) {
        assert_int_equal(
            mvcc_lease_keys(kv_latest(a->kv), lease, slice("", 0), note_key, &answers[0]), 0);
        assert_int_equal(
            mvcc_lease_keys(kv_latest(b->kv), lease, slice("", 0), note_key, &answers[1]), 0);
    }
    assert_true(answers[0].len > 0);
    assert_true(slice_equal(buf_slice(&answers[0]), buf_slice(&answers[1])));
    buf_deinit(&answers[0]);
    buf_deinit(&answers[1]);
}

TEST(a_loaded_history_equals_the_original)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        store_t first;
        store_t second;
        store_init(&first);
        store_init(&second);
        begin(&first);
        mvcc_raise_level(first.mvcc, FEATURE_LEVEL);
        end(&first);
        happen(&first, seed, ENTRIES);
        copy(&first, &second);
        expect_equal(&first, &second);
        happen(&first, seed + SEEDS, ENTRIES);
        happen(&second, seed + SEEDS, ENTRIES);
        expect_equal(&first, &second);
        store_deinit(&second);
        store_deinit(&first);
    }
}

/* ---- cases that only occur in imported histories ---- */

static void load_put(store_t *self, int64_t revision, const char *key, int64_t lease)
{
    mvcc_load_change_t put = {.main = revision,
                              .key = slice_str(key),
                              .create_revision = revision,
                              .version = 1,
                              .lease = lease};
    assert_int_equal(mvcc_load_change(self->mvcc, &put), 0);
}

static void put(store_t *self, const char *key, int64_t lease)
{
    bool existed = false;
    begin(self);
    mvcc_put_t request = {.key = slice_str(key), .lease = lease};
    assert_int_equal(mvcc_put(self->mvcc, &request, NULL, &existed), 0);
    end(self);
}

TEST(keys_of_a_missing_lease_stay_unattached_until_written_with_a_new_lease)
{
    store_t store;
    store_init(&store);
    mvcc_load_begin(store.mvcc);
    load_put(&store, 10, "kept", 7);
    load_put(&store, 20, "written", 7);
    assert_int_equal(mvcc_load_end(store.mvcc, 30, -1), 0);
    mvcc_destroy(&store.mvcc); /* a restart */
    char *error = NULL;
    assert_int_equal(mvcc_new(&store.mvcc, store.kv, &error), 0);
    begin(&store);
    assert_int_equal(mvcc_lease_grant(store.mvcc, 7, 100), 0);
    end(&store);
    put(&store, "written", 7);
    begin(&store);
    assert_int_equal(mvcc_lease_revoke(store.mvcc, 7), 0);
    end(&store);
    kv_value_t value = {0};
    mvcc_record_t record;
    assert_int_equal(mvcc_get(kv_latest(store.kv), slice_str("written"), &value, &record),
                     KV_ABSENT);
    assert_int_equal(mvcc_get(kv_latest(store.kv), slice_str("kept"), &value, &record), 0);
    assert_int_equal(record.lease, 7);
    kv_value_deinit(&value);
    assert_int_equal(mvcc_current(store.mvcc)->revision, 32);
    store_deinit(&store);
}

TEST(a_new_value_alone_does_not_attach_a_key_to_a_missing_lease)
{
    store_t store;
    bool existed = false;
    store_init(&store);
    mvcc_load_begin(store.mvcc);
    load_put(&store, 10, "key", 7);
    assert_int_equal(mvcc_load_end(store.mvcc, 10, -1), 0);
    begin(&store);
    mvcc_put_t request = {.key = slice_str("key"), .value = slice_str("new"), .ignore_lease = true};
    assert_int_equal(mvcc_put(store.mvcc, &request, NULL, &existed), 0);
    end(&store);
    begin(&store);
    assert_int_equal(mvcc_lease_grant(store.mvcc, 7, 100), 0); /* a new lease with the same id */
    end(&store);
    begin(&store);
    assert_int_equal(mvcc_lease_revoke(store.mvcc, 7), 0);
    end(&store);
    kv_value_t value = {0};
    mvcc_record_t record;
    assert_int_equal(mvcc_get(kv_latest(store.kv), slice_str("key"), &value, &record), 0);
    assert_true(slice_equal(record.value, slice_str("new")));
    assert_int_equal(record.lease, 7);
    kv_value_deinit(&value);
    store_deinit(&store);
}

static int64_t count_at(const store_t *self, int64_t revision)
{
    mvcc_range_t range = {.interval = {.key = slice("", 1), .range_end = slice("", 1)},
                          .revision = revision};
    mvcc_cursor_t *cursor = NULL;
    buf_t out = {0};
    assert_int_equal(
        mvcc_cursor_new(&cursor, kv_latest(self->kv), mvcc_current(self->mvcc), &range), 0);
    assert_int_equal(mvcc_cursor_step(cursor, (mvcc_budget_t){1000, 1 << 20}, &out), 0);
    int64_t count = mvcc_cursor_count(cursor);
    mvcc_cursor_destroy(&cursor);
    buf_deinit(&out);
    return count;
}

TEST(deleting_an_absent_key_is_an_event_and_changes_no_count)
{
    store_t store;
    store_init(&store);
    mvcc_load_begin(store.mvcc);
    load_put(&store, 2, "a", 0);
    mvcc_load_change_t deletion = {.main = 3, .is_delete = true, .key = slice_str("b")};
    assert_int_equal(mvcc_load_change(store.mvcc, &deletion), 0);
    load_put(&store, 4, "c", 0);
    assert_int_equal(mvcc_load_end(store.mvcc, 4, -1), 0);
    assert_int_equal(count_at(&store, 2), 1);
    assert_int_equal(count_at(&store, 3), 1);
    assert_int_equal(count_at(&store, 4), 2);
    put(&store, "b", 0);
    assert_int_equal(count_at(&store, 2), 1);
    assert_int_equal(count_at(&store, 0), 3);
    store_deinit(&store);
}

TEST(a_reader_of_half_a_copied_revision_does_not_bring_a_deleted_key_back)
{
    store_t store;
    store_init(&store);
    begin(&store);
    mvcc_raise_level(store.mvcc, FEATURE_LEVEL);
    end(&store);
    mvcc_load_change_t copied = step_put(2, 0, "k", 0);
    step_store(store.mvcc, 2, MOVE_COPYING, &copied);
    kv_snapshot_t *half = kv_snapshot_new(store.kv);
    const mvcc_head_t head = *mvcc_current(store.mvcc);
    copied = (mvcc_load_change_t){.main = 2, .sub = 1, .is_delete = true, .key = copied.key};
    step_store(store.mvcc, 3, MOVE_COPYING, &copied);
    kv_value_t value = {0};
    mvcc_record_t record;
    assert_int_equal(mvcc_get_latest(kv_snapshot_reader(half), &head, copied.key, &value, &record),
                     0);
    kv_value_deinit(&value);
    assert_int_equal(mvcc_get(kv_latest(store.kv), copied.key, &value, &record), KV_ABSENT);
    kv_snapshot_destroy(&half);
    store_deinit(&store);
}
