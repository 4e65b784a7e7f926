/* A history that is copied through the log equals the one that a restore loads from etcd's last snapshot, whatever the
 * batches, repeats, crashes and compactions in between. The test plays etcd and `quoralctl migrate`. */
#include <stdlib.h>

#include "base/prng.h"
#include "base/xalloc.h"
#include "messages/raft_log/operations.h"
#include "messages/version.h"
#include "store/mvcc/mvcc_internal.h"
#include "tests/support/applier_rig.h"
#include "tests/support/migration_steps.h"
#include "tests/support/mvcc_events.h"
#include "tests/support/mvcc_model.h"
#include "tests/support/mvcc_whole.h"
#include "tests/support/scale.h"

enum { SEEDS = SCALED(200), KEYS = 12, LEASES = 4, CHANGES_MAX = 600, ENTRIES_MAX = 2000 };
enum { FLUSH_ENTRIES = 1000000, ROUNDS = 5 };

static const char key_bytes[] = "abcdefghijkl";
static const char value_bytes[3000] = "some values are too large for the key index";
static const mvcc_interval_t all_keys = {.key = {(const uint8_t *)"", 1},
                                         .range_end = {(const uint8_t *)"", 1}};

typedef struct {
    prng_t prng;
    /* etcd */
    mvcc_load_change_t changes[CHANGES_MAX], newest[KEYS]; /* version 0: the key does not exist */
    size_t count;
    int64_t revision, compacted;
    /* Quoral */
    applier_rig_t *rig;
    buf_t log[ENTRIES_MAX + 1];
    uint64_t last_index;
} world_t;

/* ---- etcd ---- */

static void write_revision(world_t *self)
{
    self->revision++;
    int64_t subs = prng_below(&self->prng, 4) ? 1 : 1 + (int64_t)prng_below(&self->prng, 6);
    for (int64_t sub = 0; sub < subs; sub++) {
        size_t key = prng_below(&self->prng, 2) ? 0 : prng_below(&self->prng, KEYS);
        mvcc_load_change_t *old = &self->newest[key];
        bool is_delete = old->version && prng_below(&self->prng, key ? 3 : 100) == 0;
        *old = (mvcc_load_change_t){
            .main = self->revision,
            .sub = sub,
            .is_delete = is_delete,
            .key = slice(key_bytes + key, 1),
            .value = slice(value_bytes, prng_below(&self->prng, key % 4 ? 20 : sizeof value_bytes)),
            .create_revision = old->version ? old->create_revision : self->revision,
            .version = is_delete ? 0 : old->version + 1,
            .lease = (int64_t)prng_below(&self->prng, LEASES)};
        assert_true(self->count < CHANGES_MAX);
        self->changes[self->count++] = *old;
    }
}

static void compact(world_t *self, int64_t revision)
{
    size_t kept = 0;
    for (size_t i = 0; i < self->count; i++) {
        const mvcc_load_change_t *change = &self->changes[i];
        bool is_dropped = change->is_delete && change->main < revision;
        for (size_t k = i + 1; k < self->count && self->changes[k].main <= revision; k++) {
            is_dropped |= slice_equal(self->changes[k].key, change->key);
        }
        self->changes[kept] = *change;
        kept += !is_dropped;
    }
    self->count = kept;
    self->compacted = revision;
}

static kv_t *restore(const world_t *self)
{
    kv_t *kv = kv_memory_new();
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    assert_int_equal(mvcc_new(&mvcc, kv, &error), 0);
    mvcc_load_begin(mvcc);
    for (int64_t lease = 1; lease < LEASES; lease++) {
        assert_int_equal(mvcc_lease_grant(mvcc, lease, 60), 0);
    }
    for (size_t i = 0; i < self->count; i++) {
        assert_int_equal(mvcc_load_change(mvcc, &self->changes[i]), 0);
    }
    assert_int_equal(mvcc_load_end(mvcc, self->revision, self->compacted), 0);
    mvcc_destroy(&mvcc);
    return kv;
}

/* ---- the member ---- */

static mvcc_head_t head_of(kv_t *kv)
{
    mvcc_head_t head;
    assert_int_equal(mvcc_head(kv_latest(kv), &head), 0);
    return head;
}

static void run(world_t *self)
{
    applier_rig_t *rig = self->rig;
    while (rig->index < self->last_index) {
        rig_add_entry(rig, ENTRY_NORMAL, buf_slice(&self->log[rig->index + 1]));
    }
    if (rig->batch) {
        rig_send(rig);
    }
    do {
        rig->test.now_us += RIG_SLEEP_US; /* for one more step of a compaction */
        core_test_flush(&rig->test);
        rig_drain(rig);
        assert_null(outbox_fatal_text(rig->test.outbox));
    } while (applier_applied_index(rig->applier) < self->last_index);
}

static void crash(world_t *self)
{
    applier_rig_t *rig = self->rig;
    core_test_end(&rig->test);
    kv_memory_crash(rig_kv(rig), prng_next(&self->prng));
    rig->index = head_of(rig_kv(rig)).applied_index;
    rig_start(rig, self->last_index, FLUSH_ENTRIES, NULL);
    run(self);
}

static void append(world_t *self, uint32_t op, buf_t request)
{
    assert_true(self->last_index < ENTRIES_MAX);
    buf_field_bytes(&self->log[++self->last_index], op, buf_slice(&request));
    buf_deinit(&request);
}

/* ---- reading ---- */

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

static void describe_revision(kv_t *kv, int64_t revision, buf_t *out)
{
    const kv_reader_t *reader = kv_latest(kv);
    const mvcc_head_t head = head_of(kv);
    const mvcc_range_t range = {.interval = all_keys, .revision = revision};
    assert_int_equal(mvcc_range(reader, &head, &range, out), 0);
    uint32_t hash = 0;
    assert_int_equal(mvcc_hash(reader, &head, revision, &hash), 0);
    buf_field_u64(out, 15, hash);
    mvcc_hasher_t *hasher = NULL;
    assert_int_equal(mvcc_hasher_new_of_all(&hasher, reader, &head, revision), 0);
    assert_int_equal(mvcc_hasher_step(hasher, SIZE_MAX), 0);
    buf_field_u64(out, 15, mvcc_hasher_result(hasher));
    int64_t next = 0;
    if (revision > head.compacted) {
        assert_int_equal(mvcc_events(reader, &head, revision, revision, &all_keys, 1, true,
                                     SIZE_MAX, note_event, out, &next),
                         0);
    }
    mvcc_hasher_destroy(&hasher);
}

static void describe(kv_t *kv, buf_t *out)
{
    const mvcc_head_t head = head_of(kv);
    buf_field_u64(out, 15, (uint64_t)head.revision);
    buf_field_u64(out, 15, (uint64_t)head.compacted);
    for (int64_t r = head.compacted < 1 ? 1 : head.compacted; r <= head.revision; r++) {
        describe_revision(kv, r, out);
    }
    for (int64_t lease = 1; lease < LEASES; lease++) {
        buf_field_u64(out, 15, (uint64_t)lease);
        assert_int_equal(mvcc_lease_keys(kv_latest(kv), lease, slice("", 0), note_key, out), 0);
    }
}

/* A client may read any revision of an unfinished copy. The result is meaningless, but must be no error. */
static void read_somewhere(world_t *self)
{
    const mvcc_head_t head = head_of(rig_kv(self->rig));
    int64_t first = head.compacted < 1 ? 1 : head.compacted;
    int64_t offset = (int64_t)prng_below(&self->prng, (uint64_t)(head.revision - first + 1));
    buf_t ignored = {0};
    describe_revision(rig_kv(self->rig), first + offset, &ignored);
    buf_deinit(&ignored);
}

/* ---- the client ---- */

static mvcc_position_t position_of(const mvcc_load_change_t *change)
{
    return (mvcc_position_t){.main = change->main, .sub = change->sub};
}

static mvcc_position_t copied(world_t *self)
{
    live_move_t move;
    run(self);
    assert_int_equal(live_move_read(kv_latest(rig_kv(self->rig)), &move), 0);
    assert_int_equal(move.position.revision, head_of(rig_kv(self->rig)).revision);
    return (mvcc_position_t){.main = move.position.revision, .sub = move.position.sub};
}

/* Sends the changes before `end`, in batches that overlap. */
static void send_changes(world_t *self, size_t end)
{
    bool compacts_early = prng_below(&self->prng, 2);
    for (size_t next = 0; next < end;) {
        size_t first = prng_below(&self->prng, 4) ? next : prng_below(&self->prng, next + 1);
        next += 1 + prng_below(&self->prng, 12);
        next = next < end ? next : end;
        buf_t request = step_new(MIGRATE_COPY, 0);
        for (size_t i = first; i < next; i++) {
            step_add_change(&request, &self->changes[i]);
        }
        buf_field_u64(&request, PB_NATIVE_MIGRATE_REQUEST_COMPACTED,
                      compacts_early ? (uint64_t)self->compacted : 0);
        append(self, OP_MIGRATE, request);
        uint64_t event = prng_below(&self->prng, 10);
        if (event == 0) {
            crash(self);
        } else if (event < 5) {
            run(self);
            read_somewhere(self);
        }
    }
}

/* etcd has compacted past the position, so the keys that it has changed meanwhile are deleted in extra subs. What is
 * left of the position's revision must come first, or the deletions would take its subs. */
static void delete_outdated(world_t *self, int64_t revision)
{
    size_t end = 0;
    while (end < self->count && self->changes[end].main <= revision) {
        end++;
    }
    send_changes(self, end);
    mvcc_position_t at = copied(self);
    for (size_t key = 0; key < KEYS; key++) {
        const mvcc_load_change_t deletion = {.main = at.main,
                                             .sub = at.sub + 1,
                                             .is_delete = true,
                                             .key = slice(key_bytes + key, 1)};
        kv_value_t value = {0};
        mvcc_record_t record;
        int rc = mvcc_get(kv_latest(rig_kv(self->rig)), deletion.key, &value, &record);
        bool is_outdated = rc == 0;
        for (size_t i = 0; is_outdated && i < self->count; i++) {
            is_outdated = mvcc_position_compare(position_of(&self->changes[i]),
                                                mvcc_record_position(&record));
        }
        kv_value_deinit(&value);
        if (is_outdated) {
            buf_t request = step_new(MIGRATE_COPY, 0);
            step_add_change(&request, &deletion);
            append(self, OP_MIGRATE, request);
            at.sub++;
        }
    }
}

/* etcd continues, and the client runs again. Unless `completes` is set, it is killed at some point. */
static void play_round(world_t *self, bool completes)
{
    for (uint64_t n = 1 + prng_below(&self->prng, 40); n > 0; n--) {
        write_revision(self);
    }
    mvcc_position_t at = copied(self);
    int64_t revision = self->revision - (int64_t)prng_below(&self->prng, 1u << at.main % 6);
    if (prng_below(&self->prng, 2) && revision > self->compacted && revision > 0) {
        compact(self, revision);
    }
    if (self->compacted >= at.main) {
        delete_outdated(self, at.main);
    }
    send_changes(self, completes ? self->count : prng_below(&self->prng, self->count + 1));
    if (completes) {
        buf_t request = step_at(MIGRATE_COPY, 0, self->revision);
        buf_field_u64(&request, PB_NATIVE_MIGRATE_REQUEST_COMPACTED, (uint64_t)self->compacted);
        append(self, OP_MIGRATE, request);
    }
}

static size_t count_log_rows(kv_t *kv)
{
    size_t count = 0;
    kv_iter_t *iter = mvcc_column_iter(kv_latest(kv), COLUMN_LOG);
    for (; mvcc_iter_in_column(iter, COLUMN_LOG); iter->ops->next(iter)) {
        count++;
    }
    kv_iter_destroy(&iter);
    return count;
}

static void expect_equal_to_restore(world_t *self, bool compares_rows)
{
    bool is_compacted = false;
    do {
        run(self);
        const mvcc_head_t head = head_of(rig_kv(self->rig));
        assert_int_equal(mvcc_is_compacted(kv_latest(rig_kv(self->rig)), &head, &is_compacted), 0);
    } while (compares_rows && !is_compacted);
    kv_t *restored = restore(self);
    buf_t reads[2] = {0};
    describe(restored, &reads[0]);
    describe(rig_kv(self->rig), &reads[1]);
    assert_true(slice_equal(buf_slice(&reads[0]), buf_slice(&reads[1])));
    assert_true(!compares_rows || count_log_rows(restored) == count_log_rows(rig_kv(self->rig)));
    buf_deinit(&reads[0]);
    buf_deinit(&reads[1]);
    kv_close(&restored);
}

TEST(a_copied_history_equals_a_restored_one)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        world_t *self = xcalloc(1, sizeof *self);
        self->prng.state = seed;
        self->revision = 1;
        self->compacted = -1;
        self->rig = rig_new(FLUSH_ENTRIES);
        buf_t level = {0};
        buf_field_u64(&level, PB_FEATURE_LEVEL_SET_LEVEL, LEVEL_MIGRATION);
        append(self, OP_FEATURE_LEVEL_SET, level);
        append(self, OP_MIGRATE, step_new(MIGRATE_START, 0));
        for (int round = 1; round <= ROUNDS; round++) {
            play_round(self, round == ROUNDS || prng_below(&self->prng, 2));
        }
        expect_equal_to_restore(self, false);
        /* A later compaction, at a revision without changes, leaves no trace of the extra deletions. */
        compact(self, ++self->revision);
        buf_t request = step_at(MIGRATE_COPY, 0, self->revision);
        buf_field_u64(&request, PB_NATIVE_MIGRATE_REQUEST_COMPACTED, (uint64_t)self->compacted);
        append(self, OP_MIGRATE, request);
        expect_equal_to_restore(self, true);
        rig_destroy(&self->rig);
        for (uint64_t i = 1; i <= self->last_index; i++) {
            buf_deinit(&self->log[i]);
        }
        free(self);
    }
}
