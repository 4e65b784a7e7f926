/* The sequence of phases, and the first two of them: a scan of the log, and then a joint scan of `latest` and
 * `history`, key by key and newest version first.
 *
 * The proof that a row was resurrected is given next to each decision. Each proof holds even if other rows were
 * resurrected too, because it relies only on rows that existed at some time, and on rows that cannot be lost.
 *
 * A count is never proof: 0.1.0 may have written to a resurrected key, which leaves a valid row that was never counted.
 * So a wrong count only makes keys unverified. */
#include "store/migrate/legacy_repair.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "store/migrate/legacy_repair_private.h"

/* ---- resumable iterators ---- */

kv_iter_t *legacy_iter(const legacy_repair_t *self, const buf_t *from, uint8_t column)
{
    kv_iter_t *iter = kv_iter_new(kv_latest(self->kv));
    iter->ops->seek(iter, from->len ? buf_slice(from) : slice(&column, 1));
    return iter;
}

int legacy_iter_end(kv_iter_t **iter_p, buf_t *from)
{
    static const uint8_t after_all = 0xff;
    const kv_iter_t *iter = *iter_p;
    slice_t key = iter->ops->valid(iter) ? iter->ops->key(iter) : slice(&after_all, 1);
    buf_clear(from);
    buf_append(from, key.data, key.len);
    int rc = mvcc_iter_error(iter);
    kv_iter_destroy(iter_p);
    return rc;
}

void legacy_report(legacy_repair_t *self, legacy_finding_t finding, slice_t key)
{
    if (self->fn) {
        self->fn(self->context, finding, key);
    }
}

static void drop(legacy_repair_t *self, slice_t stored)
{
    kv_batch_delete(self->batch, stored);
    self->result.others++;
}

/* ---- the log ---- */

/* Compaction deletes log rows in order, and stores its progress in the same batch. So a log row before that position
 * was resurrected. */
static int repair_log(legacy_repair_t *self)
{
    kv_iter_t *iter = legacy_iter(self, &self->from, COLUMN_LOG);
    int rc = 0;
    mvcc_position_t at;
    while (rc == 0 && mvcc_iter_in_column(iter, COLUMN_LOG)) {
        rc = mvcc_log_key_parse(iter->ops->key(iter), &at);
        if (rc || !legacy_is_compacted(self, at)) {
            break;
        }
        if (self->rows_left == 0) {
            rc = MVCC_MORE_WORK;
            break;
        }
        self->rows_left--;
        drop(self, iter->ops->key(iter));
        iter->ops->next(iter);
    }
    int failed = legacy_iter_end(&iter, &self->from);
    return failed ? failed : rc;
}

/* ---- live rows and history ---- */

typedef struct {
    kv_iter_t *latest, *history, *counts;
} key_scan_t;

static int compare_ids(const void *a, const void *b)
{
    uint64_t left = (uint64_t)((const legacy_lease_t *)a)->id;
    uint64_t right = (uint64_t)((const legacy_lease_t *)b)->id;
    return left < right ? -1 : left > right;
}

static legacy_lease_t *find_lease(const legacy_repair_t *self, int64_t id)
{
    legacy_lease_t wanted = {.id = id};
    return self->lease_count ? bsearch(&wanted, self->leases, self->lease_count,
                                       sizeof *self->leases, compare_ids)
                             : NULL;
}

/* A lease exists when a key is attached to it, lease rows are never lost, and the end of a lease deletes its keys. So a
 * key whose lease is missing was resurrected. */
static bool has_lost_lease(const legacy_repair_t *self, const mvcc_record_t *record)
{
    return record->lease != 0 && legacy_may_be_resurrected(self, record) &&
           !find_lease(self, record->lease);
}

/* Adds a leased key to the checksum. If the key cannot have been resurrected, that confirms its lease. */
static void add_leased_key(legacy_repair_t *self, slice_t key, const mvcc_record_t *record)
{
    attachment_sum_add(&self->leased, record->lease, key);
    legacy_lease_t *lease =
        legacy_may_be_resurrected(self, record) ? NULL : find_lease(self, record->lease);
    if (lease) {
        lease->is_confirmed = true;
    }
}

/* Reads counts until the last entry of self->blocks is the block that contains *key. Keys must ascend from call to
 * call. If `key` is NULL, reads all remaining counts. */
static int find_block(legacy_repair_t *self, kv_iter_t *counts, const slice_t *key)
{
    while (mvcc_iter_in_column(counts, COLUMN_COUNT) &&
           (!key || slice_compare(mvcc_after_prefix(counts->ops->key(counts)), *key) <= 0)) {
        slice_t rest = counts->ops->value(counts);
        uint64_t stored_count = 0;
        if (wire_varint(&rest, &stored_count) || rest.len || stored_count > UINT32_MAX) {
            return KV_ECORRUPT;
        }
        self->blocks =
            xgrow(self->blocks, &self->block_capacity, self->block_count + 1, sizeof *self->blocks);
        self->blocks[self->block_count++] = (count_block_t){.stored_count = (uint32_t)stored_count};
        counts->ops->next(counts);
    }
    return key && self->block_count == 0 ? KV_ECORRUPT : 0; /* the first count is never deleted */
}

/* Processes the `latest` row of self->key. `newest` is the position of the key's newest history row, or NULL. */
static int take_latest(legacy_repair_t *self, key_scan_t *iters, const mvcc_position_t *newest)
{
    slice_t key = buf_slice(&self->key);
    mvcc_record_t record;
    int rc = mvcc_record_parse(iters->latest->ops->value(iters->latest), &record);
    rc = rc ? rc : find_block(self, iters->counts, &key);
    if (rc) {
        return rc;
    }
    mvcc_position_t at = {.main = record.mod_revision, .sub = record.sub};
    /* A record moves to `history` when it is replaced, so a valid live record is newer than all of the key's
     * history. */
    bool is_replaced = newest && mvcc_position_compare(*newest, at) >= 0;
    if (is_replaced || has_lost_lease(self, &record)) {
        kv_batch_delete(self->batch, iters->latest->ops->key(iters->latest));
        self->result.live++;
        legacy_report(self, LEGACY_KEY_RESURRECTED, key);
    } else {
        self->blocks[self->block_count - 1].found++;
        self->newer = (legacy_version_t){.exists = true,
                                         .create_revision = record.create_revision,
                                         .version = record.version,
                                         .at = at};
        if (record.lease) {
            add_leased_key(self, key, &record);
        }
    }
    iters->latest->ops->step(iters->latest);
    return 0;
}

/* Processes one history row, the predecessor of self->newer. */
static int take_version(legacy_repair_t *self, slice_t stored, slice_t value)
{
    mvcc_position_t at;
    mvcc_record_t record = {0};
    int rc = mvcc_history_position(stored, &at);
    rc = rc || value.len == 0 ? rc : mvcc_record_parse(value, &record);
    if (rc) {
        return rc;
    }
    const legacy_version_t *newer = &self->newer;
    bool is_tombstone = value.len == 0;
    bool is_resurrected = false;
    if (is_tombstone) {
        is_resurrected =
            legacy_is_compacted(self, at); /* a tombstone is deleted with its log row */
    } else {
        /* Compaction deletes a record when it reaches the change that replaced it. That change is the key's next
         * version, which exists until compaction has passed it. If the next stored version created the key, there was a
         * tombstone in between, and compaction has passed that. */
        is_resurrected =
            !newer->exists || newer->version == 1 || legacy_is_processed(self, newer->at);
    }
    if (is_resurrected) {
        drop(self, stored);
    } else if (!newer->is_resurrected &&
               !legacy_version_follows(newer, is_tombstone ? NULL : &record)) {
        rc = legacy_renumber_life(self, stored, is_tombstone ? NULL : &record);
    }
    self->newer = (legacy_version_t){.exists = true,
                                     .is_resurrected = is_resurrected,
                                     .create_revision = record.create_revision,
                                     .version = record.version,
                                     .at = at};
    return rc;
}

static int take_history(legacy_repair_t *self, kv_iter_t *history)
{
    mvcc_key_history_first(&self->scratch, buf_slice(&self->key));
    while (mvcc_iter_in_column(history, COLUMN_HISTORY) &&
           slice_starts_with(history->ops->key(history), buf_slice(&self->scratch))) {
        if (self->rows_left == 0) {
            return MVCC_MORE_WORK;
        }
        self->rows_left--;
        int rc = take_version(self, history->ops->key(history), history->ops->value(history));
        if (rc) {
            return rc;
        }
        history->ops->step(history);
    }
    return 0;
}

/* Sets self->key to the smaller of the keys at `latest` and `history`, and processes its live row if it has one.
 * Returns KV_ABSENT if both columns are exhausted. */
static int next_key(legacy_repair_t *self, key_scan_t *iters)
{
    bool in_latest = mvcc_iter_in_column(iters->latest, COLUMN_LATEST);
    bool in_history = mvcc_iter_in_column(iters->history, COLUMN_HISTORY);
    mvcc_position_t newest = {0};
    if (!in_latest && !in_history) {
        return KV_ABSENT;
    }
    if (in_history) {
        int rc = mvcc_history_parse(iters->history->ops->key(iters->history), &self->key, &newest);
        if (rc) {
            return rc;
        }
    }
    self->newer = (legacy_version_t){0};
    if (!in_latest) {
        return 0;
    }
    slice_t key = mvcc_after_prefix(iters->latest->ops->key(iters->latest));
    int order = in_history ? slice_compare(key, buf_slice(&self->key)) : -1;
    if (order > 0) {
        return 0;
    }
    buf_clear(&self->key);
    buf_append(&self->key, key.data, key.len);
    self->rows_left -= self->rows_left > 0;
    return take_latest(self, iters, order == 0 ? &newest : NULL);
}

static int walk_keys(legacy_repair_t *self, key_scan_t *iters)
{
    for (;;) {
        if (!self->in_key) {
            if (self->rows_left == 0) {
                return MVCC_MORE_WORK;
            }
            int rc = next_key(self, iters);
            if (rc) {
                return rc == KV_ABSENT ? find_block(self, iters->counts, NULL) : rc;
            }
            self->in_key = true;
        }
        int rc = take_history(self, iters->history);
        if (rc) {
            return rc;
        }
        self->in_key = false;
    }
}

static int repair_keys(legacy_repair_t *self)
{
    key_scan_t iters = {.latest = legacy_iter(self, &self->from, COLUMN_LATEST),
                        .history = legacy_iter(self, &self->history_from, COLUMN_HISTORY),
                        .counts = legacy_iter(self, &self->count_from, COLUMN_COUNT)};
    int rc = walk_keys(self, &iters);
    int failed = legacy_iter_end(&iters.latest, &self->from);
    int also = legacy_iter_end(&iters.history, &self->history_from);
    failed = failed ? failed : also;
    also = legacy_iter_end(&iters.counts, &self->count_from);
    failed = failed ? failed : also;
    if (failed == 0 && rc == 0) {
        legacy_classify_blocks(self->blocks, self->block_count);
    }
    return failed ? failed : rc;
}

/* ---- the phases ---- */

static int phase_step(legacy_repair_t *self)
{
    switch (self->phase) {
    case PHASE_LOG: return repair_log(self);
    case PHASE_KEYS: return repair_keys(self);
    case PHASE_COUNTS: return legacy_repair_counts(self);
    case PHASE_LEASES: return legacy_mark_leases(self);
    case PHASE_SUM_ATTACHED: return legacy_sum_attached(self);
    case PHASE_DROP_ATTACHED: return legacy_drop_attached(self);
    case PHASE_ADD_ATTACHED: return legacy_add_attached(self);
    case PHASE_DONE: break;
    }
    return 0;
}

static legacy_phase_t next_phase(const legacy_repair_t *self)
{
    if (self->phase >= PHASE_SUM_ATTACHED && attachment_sum_equal(&self->leased, &self->attached)) {
        return PHASE_DONE;
    }
    return self->phase + 1;
}

int legacy_repair_step(legacy_repair_t *self, size_t rows)
{
    self->rows_left = rows;
    while (self->phase != PHASE_DONE) {
        int rc = phase_step(self);
        self->result.scanned += rows - self->rows_left;
        rows = self->rows_left;
        if (rc < 0) {
            return rc;
        }
        int failed = kv_write(self->kv, self->batch);
        if (failed || rc) {
            return failed ? failed : rc;
        }
        self->phase = next_phase(self);
        buf_clear(&self->from);
    }
    return 0;
}

const legacy_repair_result_t *legacy_repair_result(const legacy_repair_t *self)
{
    return &self->result;
}

/* ---- lifetime ---- */

static int add_lease(void *context, const mvcc_lease_t *lease)
{
    int64_t id = lease->id;
    legacy_repair_t *self = context;
    self->leases =
        xgrow(self->leases, &self->lease_capacity, self->lease_count + 1, sizeof *self->leases);
    self->leases[self->lease_count++] = (legacy_lease_t){.id = id};
    return 0;
}

int legacy_repair_new(legacy_repair_t **self_p, kv_t *kv, legacy_repair_fn fn, void *context)
{
    legacy_repair_t *self = xcalloc(1, sizeof *self);
    self->kv = kv;
    self->batch = kv_batch_new(kv);
    self->fn = fn;
    self->context = context;
    int rc = mvcc_compaction_read(kv_latest(kv), &self->compaction);
    rc = rc ? rc : mvcc_leases(kv_latest(kv), 0, add_lease, self);
    if (rc) {
        legacy_repair_destroy(&self);
    }
    *self_p = self;
    return rc;
}

void legacy_repair_destroy(legacy_repair_t **self_p)
{
    legacy_repair_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    kv_batch_destroy(&self->batch);
    buf_t *bufs[] = {&self->from, &self->history_from, &self->count_from,
                     &self->key,  &self->scratch,      &self->value};
    for (size_t i = 0; i < sizeof bufs / sizeof *bufs; i++) {
        buf_deinit(bufs[i]);
    }
    free(self->blocks);
    free(self->leases);
    free(self);
}
