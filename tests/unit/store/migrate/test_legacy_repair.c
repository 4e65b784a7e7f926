/* Repairing a store with resurrected rows. The test builds random histories with transactions, leases and compactions,
 * and then puts back deleted rows of any column, with any value that they once had. The repair is interrupted and
 * restarted at random. Afterwards the store must have every row of the correct store, every extra row must be recorded
 * as unverified, and the counts must match the rows. */
#include <stdio.h>
#include <stdlib.h>

#include "base/prng.h"
#include "base/xalloc.h"
#include "messages/errors.h"
#include "store/mvcc/mvcc_internal.h"
#include "store/migrate/unverified.h"
#include "store/migrate/legacy_repair.h"
#include "store/mvcc/write/mvcc_write.h"
#include "tests/support/scale.h"
#include "tests/support/test.h"

enum { SEEDS = SCALED(60), LEASES = 5 };

typedef struct {
    prng_t prng;
    uint64_t keys; /* the number of distinct keys */
    kv_t *kv;      /* the correct store */
    kv_t *ever;    /* every row that it ever had */
    mvcc_t *mvcc;
    uint64_t index;
} world_t;

/* ---- a history ---- */

static void put_row(kv_t *kv, slice_t key, slice_t value)
{
    kv_batch_t *batch = kv_batch_new(kv);
    kv_batch_put(batch, key, value);
    assert_int_equal(kv_write(kv, batch), 0);
    kv_batch_destroy(&batch);
}

typedef void (*row_fn)(void *context, slice_t key, slice_t value);

static void each_row(kv_t *kv, row_fn fn, void *context)
{
    kv_iter_t *iter = kv_iter_new(kv_latest(kv));
    for (iter->ops->seek(iter, slice("", 0)); iter->ops->valid(iter); iter->ops->next(iter)) {
        fn(context, iter->ops->key(iter), iter->ops->value(iter));
    }
    assert_int_equal(iter->ops->error(iter), 0);
    kv_iter_destroy(&iter);
}

static bool has_row(kv_t *kv, slice_t key, kv_value_t *value)
{
    return kv_get(kv_latest(kv), key, value) == 0;
}

/* Records the first or the last value that a row had. */
static void remember(void *context, slice_t key, slice_t value)
{
    world_t *self = context;
    kv_value_t old = {0};
    if (key.data[0] != COLUMN_META &&
        (!has_row(self->ever, key, &old) ||
         (!slice_equal(kv_value_slice(&old), value) && prng_below(&self->prng, 2)))) {
        put_row(self->ever, key, value);
    }
    kv_value_deinit(&old);
}

static slice_t any_key(world_t *self, char *room, size_t size)
{
    uint64_t number = prng_below(&self->prng, self->keys);
    int len = snprintf(room, size, "k%c%03d", number % 7 == 0 ? 0 : 'a', (int)number);
    return slice(room, (size_t)len);
}

static void change(world_t *self)
{
    char room[2][16];
    slice_t key = any_key(self, room[0], sizeof room[0]);
    bool existed = false;
    int64_t deleted = 0;
    if (prng_below(&self->prng, 100) < 60) {
        mvcc_put_t put = {.key = key,
                          .value = slice("value", prng_below(&self->prng, 6)),
                          .lease = (int64_t)prng_below(&self->prng, 2 * LEASES)};
        if (mvcc_put_check(self->mvcc, &put) == 0) {
            assert_int_equal(mvcc_put(self->mvcc, &put, NULL, &existed), 0);
        }
        return;
    }
    mvcc_interval_t interval = {.key = key};
    if (prng_below(&self->prng, self->keys > 500 ? 2 : 12) == 0) {
        interval.range_end = any_key(self, room[1], sizeof room[1]);
    }
    assert_int_equal(mvcc_delete_range(self->mvcc, &interval, &deleted, NULL), 0);
}

static void entry(world_t *self)
{
    mvcc_entry_begin(self->mvcc, ++self->index, 3, 0);
    uint64_t what = prng_below(&self->prng, 100);
    int64_t lease = 1 + (int64_t)prng_below(&self->prng, LEASES);
    if (what < 4) {
        int64_t revision = mvcc_current(self->mvcc)->revision;
        int rc = mvcc_compact(self->mvcc, revision - (int64_t)prng_below(&self->prng, 20));
        assert_true(rc == 0 || rc == API_COMPACTED);
    } else if (what < 9) {
        int rc = mvcc_lease_grant(self->mvcc, lease, 60);
        assert_true(rc == 0 || rc == API_LEASE_EXISTS);
    } else if (what < 12) {
        int rc = mvcc_lease_revoke(self->mvcc, lease);
        assert_true(rc == 0 || rc == API_LEASE_NOT_FOUND);
    } else {
        for (uint64_t i = prng_below(&self->prng, 4) ? 1 : 4; i > 0; i--) {
            change(self);
        }
    }
    mvcc_entry_end(self->mvcc);
    assert_int_equal(mvcc_commit(self->mvcc), 0);
}

/* Enough keys for several blocks, in one entry. */
static void fill(world_t *self)
{
    mvcc_entry_begin(self->mvcc, ++self->index, 3, 0);
    for (uint64_t i = 0; i < self->keys; i++) {
        char room[16];
        bool existed = false;
        mvcc_put_t put = {.key = any_key(self, room, sizeof room)};
        assert_int_equal(mvcc_put(self->mvcc, &put, NULL, &existed), 0);
    }
    mvcc_entry_end(self->mvcc);
    assert_int_equal(mvcc_commit(self->mvcc), 0);
}

static mvcc_t *open_mvcc(kv_t *kv)
{
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    if (mvcc_new(&mvcc, kv, &error) != 0) {
        fail_msg("%s", error);
    }
    return mvcc;
}

static void world_init(world_t *self, uint64_t seed)
{
    static const uint64_t sizes[] = {5, 30, 200, 1000, 3000};
    *self = (world_t){.prng = {seed}, .kv = kv_memory_new(), .ever = kv_memory_new()};
    self->keys = sizes[seed % (sizeof sizes / sizeof *sizes)];
    self->mvcc = open_mvcc(self->kv);
    size_t removed = 0;
    uint64_t entries = self->keys > 500 ? 25 : 150;
    if (self->keys > 500) {
        fill(self);
    }
    for (uint64_t i = 0; i < entries; i++) {
        entry(self);
        each_row(self->kv, remember, self);
        if (prng_below(&self->prng, 3) == 0) {
            assert_true(mvcc_compact_step(self->mvcc, 1 + prng_below(&self->prng, 200), &removed) >=
                        0);
        }
    }
    mvcc_destroy(&self->mvcc);
}

static void world_deinit(world_t *self)
{
    kv_close(&self->kv);
    kv_close(&self->ever);
}

/* ---- resurrecting rows ---- */

typedef struct {
    world_t *world;
    kv_t *kv;         /* the damaged store */
    uint64_t one_in;  /* one in this many deleted rows is put back */
    bool with_counts; /* including counts that a merge of blocks deleted */
    uint64_t live, counts, unnamed;
} legacy_damage_t;

static void copy_row(void *context, slice_t key, slice_t value)
{
    put_row(context, key, value);
}

static void put_back(void *context, slice_t key, slice_t value)
{
    legacy_damage_t *self = context;
    kv_value_t there = {0};
    if (!has_row(self->world->kv, key, &there) &&
        prng_below(&self->world->prng, key.data[0] == COLUMN_COUNT ? 2 : self->one_in) == 0 &&
        (self->with_counts || key.data[0] != COLUMN_COUNT)) {
        put_row(self->kv, key, value);
        self->live += key.data[0] == COLUMN_LATEST;
        self->counts += key.data[0] == COLUMN_COUNT;
    }
    kv_value_deinit(&there);
}

static void repair(legacy_damage_t *self)
{
    prng_t *prng = &self->world->prng;
    legacy_repair_t *job = NULL;
    int rc = MVCC_MORE_WORK;
    for (int i = 0; rc == MVCC_MORE_WORK; i++) {
        if (!job) {
            assert_int_equal(legacy_repair_new(&job, self->kv, NULL, NULL), 0);
        }
        rc = legacy_repair_step(job, 1 + prng_below(prng, i < 20 ? 100 : 10000));
        if (i < 20 && prng_below(prng, 10) == 0) {
            legacy_repair_destroy(&job); /* a crash */
            rc = MVCC_MORE_WORK;
        }
        assert_true(i < 100000);
    }
    assert_int_equal(rc, 0);
    legacy_repair_destroy(&job);
}

static void finish_compaction(kv_t *kv)
{
    mvcc_t *mvcc = open_mvcc(kv);
    size_t removed = 0;
    assert_int_equal(mvcc_compact_step(mvcc, SIZE_MAX, &removed), 0);
    mvcc_destroy(&mvcc);
}

/* ---- invariants ---- */

static bool is_noted(kv_t *kv, slice_t stored)
{
    kv_value_t value = {0};
    buf_t name = {0};
    unverified_marker_key(&name, stored);
    bool yes = has_row(kv, buf_slice(&name), &value);
    kv_value_deinit(&value);
    buf_deinit(&name);
    return yes;
}

static bool is_unverified(kv_t *kv, slice_t key)
{
    kv_value_t value = {0};
    kv_value_t live = {0};
    mvcc_record_t record;
    buf_t name = {0};
    mvcc_key_latest(&name, key);
    bytes_t *stored = buf_bytes(&name);
    unverified_marker_key(&name, bytes_slice(stored));
    bytes_unref(&stored);
    bool yes = has_row(kv, buf_slice(&name), &value);
    if (yes) { /* the marker must name this exact record */
        slice_t rest = kv_value_slice(&value);
        uint64_t main = 0;
        uint64_t sub = 0;
        assert_int_equal(wire_varint(&rest, &main) | wire_varint(&rest, &sub), 0);
        assert_int_equal(mvcc_get(kv_latest(kv), key, &live, &record), 0);
        assert_int_equal(record.mod_revision, main);
        assert_int_equal(record.sub, sub);
    }
    kv_value_deinit(&value);
    kv_value_deinit(&live);
    buf_deinit(&name);
    return yes;
}

static void must_be_kept(void *context, slice_t key, slice_t value)
{
    legacy_damage_t *self = context;
    kv_value_t kept = {0};
    if (key.data[0] == COLUMN_COUNT) {
        return; /* only the total matters, which is checked below */
    }
    if (!has_row(self->kv, key, &kept)) {
        fail_msg("a true row is gone: %c%.*s", key.data[0], (int)key.len - 1, key.data + 1);
    }
    assert_true(slice_equal(kv_value_slice(&kept), value));
    kv_value_deinit(&kept);
}

static void must_be_valid_or_unverified(void *context, slice_t key, slice_t value)
{
    (void)value;
    legacy_damage_t *self = context;
    kv_value_t there = {0};
    bool is_true = has_row(self->world->kv, key, &there);
    kv_value_deinit(&there);
    slice_t rest = slice(key.data + 1, key.len - 1);
    switch (key.data[0]) {
    case COLUMN_COUNT:
    case COLUMN_UNVERIFIED: return;
    case COLUMN_LEASE: self->unnamed += !is_true && !is_noted(self->kv, key); return;
    case COLUMN_ATTACHED: rest = slice(rest.data + 8, rest.len - 8); break;
    case COLUMN_LATEST: break;
    default: assert_true(is_true);
    }
    if (!is_true && !is_unverified(self->kv, rest)) {
        self->unnamed++;
    }
}

static void counts_are_right(kv_t *kv)
{
    mvcc_t *mvcc = open_mvcc(kv);
    uint64_t all = 0;
    kv_iter_t *blocks = kv_iter_new(kv_latest(kv));
    kv_iter_t *keys = kv_iter_new(kv_latest(kv));
    keys->ops->seek(keys, slice("K", 1));
    blocks->ops->seek(blocks, slice("C", 1));
    while (blocks->ops->valid(blocks) && blocks->ops->key(blocks).data[0] == COLUMN_COUNT) {
        slice_t rest = blocks->ops->value(blocks);
        uint64_t live = 0;
        assert_int_equal(wire_varint(&rest, &live), 0);
        blocks->ops->next(blocks);
        bool is_last = blocks->ops->key(blocks).data[0] != COLUMN_COUNT;
        uint64_t found = 0;
        while (keys->ops->valid(keys) && keys->ops->key(keys).data[0] == COLUMN_LATEST &&
               (is_last || slice_compare(mvcc_after_prefix(keys->ops->key(keys)),
                                         mvcc_after_prefix(blocks->ops->key(blocks))) < 0)) {
            found++;
            keys->ops->next(keys);
        }
        assert_int_equal(live, found);
        all += found;
    }
    kv_iter_destroy(&blocks);
    kv_iter_destroy(&keys);
    assert_int_equal(all, mvcc_keys(mvcc));
    mvcc_destroy(&mvcc);
}

static legacy_damage_t run(uint64_t seed, uint64_t one_in, bool with_counts)
{
    world_t world;
    world_init(&world, seed);
    legacy_damage_t damage = {
        .world = &world, .kv = kv_memory_new(), .one_in = one_in, .with_counts = with_counts};
    each_row(world.kv, copy_row, damage.kv);
    each_row(world.ever, put_back, &damage);
    repair(&damage);
    counts_are_right(damage.kv);
    finish_compaction(damage.kv);
    finish_compaction(world.kv);
    each_row(world.kv, must_be_kept, &damage);
    each_row(damage.kv, must_be_valid_or_unverified, &damage);
    kv_close(&damage.kv);
    world_deinit(&world);
    return damage;
}

TEST(resurrected_rows_are_deleted_or_unverified)
{
    uint64_t live = 0;
    uint64_t counts = 0;
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        legacy_damage_t damage = run(seed, 1 + seed % 50, seed % 2);
        if (damage.unnamed) {
            fail_msg("seed %d: %d rows are back and not named", (int)seed, (int)damage.unnamed);
        }
        live += damage.live;
        counts += damage.counts;
    }
    assert_true(live > SEEDS);
    assert_true(counts > 0 || SEEDS < 60); /* rare: a few seeds need not have one */
}

/* ---- proofs: the random test would also accept these rows as merely unverified ---- */

static void put_key(mvcc_t *mvcc, uint64_t index, const char *key, int64_t lease)
{
    bool existed = false;
    static const uint8_t large[300 << 10];
    slice_t value = strcmp(key, "key") == 0 ? slice(large, sizeof large) : slice_str("v");
    mvcc_put_t put = {.key = slice_str(key), .value = value, .lease = lease};
    mvcc_entry_begin(mvcc, index, 1, 0);
    assert_int_equal(mvcc_put(mvcc, &put, NULL, &existed), 0);
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);
}

static void note_finding(void *context, legacy_finding_t finding, slice_t key)
{
    buf_t *text = context;
    buf_byte(text, finding == LEGACY_KEY_RESURRECTED ? '-' : '?');
    buf_append(text, key.data, key.len);
}

/* Of three old keys, the leased one is deleted, either by revoking its lease or directly, and is then resurrected. */
static void resurrect_old_key(bool is_revoked, const char *expected)
{
    kv_t *kv = kv_memory_new();
    mvcc_t *mvcc = open_mvcc(kv);
    mvcc_entry_begin(mvcc, 1, 1, 0);
    assert_int_equal(mvcc_lease_grant(mvcc, 7, 60), 0);
    mvcc_entry_end(mvcc);
    put_key(mvcc, 2, "a", 0);
    put_key(mvcc, 3, "lock", 7);
    put_key(mvcc, 4, "z", 0);
    kv_value_t row = {0};
    assert_true(has_row(kv, slice_str("Klock"), &row));
    mvcc_interval_t lock = {.key = slice_str("lock")};
    int64_t deleted = 0;
    size_t removed = 0;
    mvcc_entry_begin(mvcc, 5, 1, 0);
    assert_int_equal(is_revoked ? mvcc_lease_revoke(mvcc, 7)
                                : mvcc_delete_range(mvcc, &lock, &deleted, NULL),
                     0);
    mvcc_entry_end(mvcc);
    put_key(mvcc, 6, "b", 0);
    mvcc_entry_begin(mvcc, 7, 1, 0);
    assert_int_equal(mvcc_compact(mvcc, mvcc_current(mvcc)->revision), 0);
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);
    assert_int_equal(mvcc_compact_step(mvcc, 100, &removed), 0);
    mvcc_destroy(&mvcc);
    put_row(kv, slice_str("Klock"), kv_value_slice(&row));
    kv_value_deinit(&row);

    buf_t findings = {0};
    legacy_repair_t *job = NULL;
    assert_int_equal(legacy_repair_new(&job, kv, note_finding, &findings), 0);
    assert_int_equal(legacy_repair_step(job, 1000), 0);
    legacy_repair_destroy(&job);
    buf_byte(&findings, 0);
    assert_string_equal((char *)findings.data, expected);
    buf_deinit(&findings);
    kv_close(&kv);
}

TEST(a_key_whose_lease_is_missing_is_deleted)
{
    resurrect_old_key(true, "-lock");
}

TEST(only_the_unattached_key_is_unverified)
{
    resurrect_old_key(false, "?lock");
}

/* Applies puts and deletes to one key, and puts to a later key. Before step `resurrect_at` the first key's first record
 * is resurrected, and later steps write over it as 0.1.0 did. */
static kv_t *lives(const char *steps, size_t resurrect_at)
{
    kv_t *kv = kv_memory_new();
    kv_value_t first = {0};
    for (size_t i = 0; steps[i]; i++) {
        if (i == resurrect_at) {
            put_row(kv, slice_str("Kkey"), kv_value_slice(&first));
        }
        mvcc_t *mvcc = open_mvcc(kv); /* reloads the count */
        mvcc_interval_t interval = {.key = slice_str("key")};
        int64_t deleted = 0;
        if (steps[i] == 'p') {
            put_key(mvcc, i + 1, "key", 0);
        } else if (steps[i] == 'o') {
            put_key(mvcc, i + 1, "key2", 0);
        } else {
            mvcc_entry_begin(mvcc, i + 1, 1, 0);
            assert_int_equal(mvcc_delete_range(mvcc, &interval, &deleted, NULL), 0);
            assert_int_equal(deleted, 1);
            mvcc_entry_end(mvcc);
            assert_int_equal(mvcc_commit(mvcc), 0);
        }
        mvcc_destroy(&mvcc);
        if (i == 1) {
            assert_true(has_row(kv, slice_str("Kkey"), &first));
        }
    }
    kv_value_deinit(&first);
    return kv;
}

static void number_anew(kv_t *kv, size_t rows)
{
    legacy_repair_t *job = NULL;
    assert_int_equal(legacy_repair_new(&job, kv, NULL, NULL), 0);
    int rc = MVCC_MORE_WORK;
    while (rc == MVCC_MORE_WORK) {
        rc = legacy_repair_step(job, rows);
    }
    assert_int_equal(rc, 0);
    legacy_repair_destroy(&job);
}

TEST(versions_written_over_a_resurrected_key_are_renumbered)
{
    /* p: put, d: delete, o: put another key, so that the block's count never drops below zero */
    static const struct {
        const char *steps;
        size_t resurrect_at;
    } cases[] = {{"opdp", 3},      {"opodppp", 4},      {"oppdopppdo", 5}, {"opdppdpp", 3},
                 {"opdpdpdpp", 7}, {"opdpppppppppp", 3}}; /* the last one takes several batches */
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        for (size_t rows = 1; rows < 20; rows += 6) {
            kv_t *right = lives(cases[i].steps, SIZE_MAX);
            kv_t *kv = lives(cases[i].steps, cases[i].resurrect_at);
            legacy_damage_t both = {.kv = kv};
            kv_value_t newest = {0};
            bool is_live = has_row(kv, slice_str("Kkey"), &newest);
            number_anew(kv, rows);
            each_row(right, must_be_kept, &both);
            if (is_live) { /* simulates a crash before the last batch */
                put_row(kv, slice_str("Kkey"), kv_value_slice(&newest));
                number_anew(kv, rows);
                each_row(right, must_be_kept, &both);
            }
            counts_are_right(kv);
            kv_value_deinit(&newest);
            kv_close(&kv);
            kv_close(&right);
        }
    }
}
