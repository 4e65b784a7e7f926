/* No key may be lost after 0.1.0 has written to resurrected keys. Such a member's revisions may differ from the
 * others', so the positions of its rows mean nothing to them. Two members apply the same random history, and halfway
 * through one of them gets deleted keys back. That member is then repaired, and asks the other about its unverified
 * rows. */
#include <stdio.h>
#include <stdlib.h>

#include "base/prng.h"
#include "messages/errors.h"
#include "store/migrate/unverified.h"
#include "store/mvcc/mvcc_internal.h"
#include "store/migrate/legacy_repair.h"
#include "tests/support/scale.h"
#include "tests/support/test.h"

enum { SEEDS = SCALED(100), KEYS = 60, ENTRIES = 150, MEMBERS = 2, LIST_BYTES = 1 << 20 };

typedef struct {
    prng_t prng;
    kv_t *kv[MEMBERS];
    mvcc_t *mvcc[MEMBERS];
    kv_t *deleted; /* live rows that were deleted */
    uint64_t index;
} world_t;

static mvcc_t *open_mvcc(kv_t *kv)
{
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    assert_int_equal(mvcc_new(&mvcc, kv, &error), 0);
    return mvcc;
}

static void put_row(kv_t *kv, slice_t key, slice_t value)
{
    kv_batch_t *batch = kv_batch_new(kv);
    kv_batch_put(batch, key, value);
    assert_int_equal(kv_write(kv, batch), 0);
    kv_batch_destroy(&batch);
}

static void remember(world_t *self, slice_t key)
{
    kv_value_t row = {0};
    buf_t stored = {0};
    mvcc_key_latest(&stored, key);
    if (kv_get(kv_latest(self->kv[0]), buf_slice(&stored), &row) == 0) {
        put_row(self->deleted, buf_slice(&stored), kv_value_slice(&row));
    }
    kv_value_deinit(&row);
    buf_deinit(&stored);
}

static void entry(world_t *self)
{
    char name[8];
    int len = snprintf(name, sizeof name, "k%02d", (int)prng_below(&self->prng, KEYS));
    slice_t key = slice(name, (size_t)len);
    uint64_t what = prng_below(&self->prng, 100);
    self->index++;
    if (what >= 65) {
        remember(self, key);
    }
    for (int i = 0; i < MEMBERS; i++) {
        mvcc_t *mvcc = self->mvcc[i];
        bool existed = false;
        int64_t deleted = 0;
        mvcc_put_t put = {.key = key, .value = slice(&self->index, sizeof self->index)};
        mvcc_interval_t interval = {.key = key};
        mvcc_entry_begin(mvcc, self->index, 1, 0);
        if (what < 5) {
            int rc = mvcc_compact(mvcc, mvcc_current(self->mvcc[0])->revision - 3);
            assert_true(rc == 0 || rc == API_COMPACTED);
        } else if (what < 65) {
            assert_int_equal(mvcc_put(mvcc, &put, NULL, &existed), 0);
        } else {
            assert_int_equal(mvcc_delete_range(mvcc, &interval, &deleted, NULL), 0);
        }
        mvcc_entry_end(mvcc);
        assert_int_equal(mvcc_commit(mvcc), 0);
    }
}

static void run_entries(world_t *self)
{
    size_t removed = 0;
    for (int i = 0; i < MEMBERS; i++) {
        self->mvcc[i] = open_mvcc(self->kv[i]);
    }
    for (int i = 0; i < ENTRIES; i++) {
        entry(self);
    }
    for (int i = 0; i < MEMBERS; i++) {
        assert_int_equal(mvcc_compact_step(self->mvcc[i], SIZE_MAX, &removed), 0);
        mvcc_destroy(&self->mvcc[i]);
    }
}

/* Resurrects deleted keys on the second member. */
static void resurrect(world_t *self)
{
    kv_iter_t *iter = kv_iter_new(kv_latest(self->deleted));
    for (iter->ops->seek(iter, slice("", 0)); iter->ops->valid(iter); iter->ops->next(iter)) {
        kv_value_t there = {0};
        if (kv_get(kv_latest(self->kv[1]), iter->ops->key(iter), &there) != 0 &&
            prng_below(&self->prng, 8) == 0) {
            put_row(self->kv[1], iter->ops->key(iter), iter->ops->value(iter));
        }
        kv_value_deinit(&there);
    }
    kv_iter_destroy(&iter);
}

static void repair(kv_t *kv)
{
    legacy_repair_t *legacy_repair = NULL;
    assert_int_equal(legacy_repair_new(&legacy_repair, kv, NULL, NULL), 0);
    assert_int_equal(legacy_repair_step(legacy_repair, SIZE_MAX), 0);
    legacy_repair_destroy(&legacy_repair);
}

/* Resolves the unverified rows of `asker` with the verdicts of `other`. Returns true if there were any. */
static bool ask(kv_t *asker, kv_t *other)
{
    buf_t last = {0};
    buf_t open = {0};
    buf_t resolved = {0};
    buf_t verdicts = {0};
    assert_int_equal(unverified_list(kv_latest(asker), LIST_BYTES, &last, &open, &resolved), 0);
    assert_int_equal(unverified_verdicts(kv_latest(other), buf_slice(&open), &verdicts), 0);
    mvcc_t *mvcc = open_mvcc(asker);
    slice_t rest = buf_slice(&open);
    unverified_row_t unverified_row;
    uint64_t index = mvcc_current(mvcc)->applied_index;
    for (size_t i = 0; unverified_next(&rest, &unverified_row) == 0; i++) {
        unverified_deletion_t what;
        bool is_resurrected = verdicts.data[i] == VERDICT_LACKS;
        assert_int_equal(unverified_resolve(mvcc, &unverified_row, is_resurrected, index, &what), 0);
    }
    assert_int_equal(mvcc_commit(mvcc), 0);
    mvcc_destroy(&mvcc);
    bool is_asked = open.len > 0;
    buf_deinit(&last);
    buf_deinit(&open);
    buf_deinit(&resolved);
    buf_deinit(&verdicts);
    return is_asked;
}

/* Counts the live keys of `one` that `other` lacks. */
static unsigned count_extra_keys(kv_t *one, kv_t *other)
{
    unsigned count = 0;
    kv_iter_t *iter = kv_iter_new(kv_latest(one));
    for (iter->ops->seek(iter, slice("K", 1));
         iter->ops->valid(iter) && mvcc_in_column(iter->ops->key(iter), COLUMN_LATEST);
         iter->ops->next(iter)) {
        kv_value_t there = {0};
        count += kv_get(kv_latest(other), iter->ops->key(iter), &there) != 0;
        kv_value_deinit(&there);
    }
    kv_iter_destroy(&iter);
    return count;
}

static uint64_t revision_of(kv_t *kv)
{
    mvcc_head_t head;
    assert_int_equal(mvcc_head(kv_latest(kv), &head), 0);
    return (uint64_t)head.revision;
}

TEST(no_valid_key_is_lost_and_no_resurrected_key_stays)
{
    unsigned apart = 0;
    unsigned asked = 0;
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        world_t world = {
            .prng = {seed}, .kv = {kv_memory_new(), kv_memory_new()}, .deleted = kv_memory_new()};
        run_entries(&world);
        resurrect(&world);
        run_entries(&world);
        apart += revision_of(world.kv[0]) != revision_of(world.kv[1]);
        repair(world.kv[1]);
        asked += ask(world.kv[1], world.kv[0]);
        if (count_extra_keys(world.kv[0], world.kv[1]) + count_extra_keys(world.kv[1], world.kv[0]) > 0) {
            fail_msg("seed %d: the members have different keys", (int)seed);
        }
        kv_close(&world.kv[0]);
        kv_close(&world.kv[1]);
        kv_close(&world.deleted);
    }
    assert_true(apart > SEEDS / 10 && asked > SEEDS / 10);
}
