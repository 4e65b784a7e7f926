#include "store/mvcc/write/mvcc_sweep.h"

#include <assert.h>
#include <stdlib.h>

#include "base/containers/table.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "store/mvcc/write/mvcc_state.h"

/* The order makes a sweep safe to interrupt and to run between entries:
 * - `latest` is searched before the log, so a key that is overwritten meanwhile is found in one of the two.
 * - Damaged rows and their tombstones are deleted last, because a repeated sweep needs them to find the key again. */
typedef enum {
    FIND_DAMAGE,
    SEARCH_HISTORY,
    SEARCH_LATEST,
    SEARCH_LOG,
    PURGE_LOG,
    PURGE_HISTORY,
    PURGE_DAMAGE,
    DONE
} sweep_phase_t;

/* A key that has damaged rows. */
typedef struct {
    mvcc_position_t newest; /* of those rows; everything before it is obsolete */
    size_t key_len;
    uint8_t key[];
} damaged_key_t;

typedef struct {
    mvcc_position_t at;
    const damaged_key_t *owner; /* NULL if no intact row refers to this one */
    bool is_delete;
    bool is_referenced; /* by `latest`, or by the row that superseded it */
} damaged_row_t;

struct mvcc_sweep {
    int64_t target;
    sweep_phase_t phase;
    buf_t resume;        /* the stored key at which the phase continues; empty at its start */
    int64_t last_search; /* the last revision that SEARCH_LOG has to read */
    damaged_row_t *rows; /* in ascending order */
    size_t count, capacity;
    /* Only used for lookups. Deletions follow the order of the store and of `rows`, never the per-process order of this
     * table. */
    table_t owners;
    size_t bytes; /* of rows and owners */
    size_t removed;
    buf_t key;
};

/* A visitor returns this at the first row that its phase does not need. */
enum { PHASE_ENDS = 1 };

mvcc_sweep_t *mvcc_sweep_new(int64_t target)
{
    mvcc_sweep_t *self = xcalloc(1, sizeof *self);
    self->target = target;
    return self;
}

void mvcc_sweep_destroy(mvcc_sweep_t **self_p)
{
    mvcc_sweep_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    size_t cursor = 0;
    for (damaged_key_t *owner; (owner = table_each(&self->owners, &cursor));) {
        free(owner);
    }
    table_deinit(&self->owners);
    buf_deinit(&self->resume);
    buf_deinit(&self->key);
    free(self->rows);
    free(self);
}

kv_iter_t *mvcc_sweep_iter(kv_t *kv)
{
    kv_iter_t *iter = kv_iter_new(kv_latest(kv));
    if (iter->ops->tolerate_damage) {
        iter->ops->tolerate_damage(iter);
    }
    return iter;
}

size_t mvcc_compact_take_damaged(mvcc_t *mvcc)
{
    size_t count = mvcc->damaged_rows;
    mvcc->damaged_rows = 0;
    return count;
}

/* ---- damaged rows and their keys ---- */

static int compare_damaged(const void *at, const void *row)
{
    return mvcc_position_compare(*(const mvcc_position_t *)at, ((const damaged_row_t *)row)->at);
}

static damaged_row_t *find_damaged(const mvcc_sweep_t *self, mvcc_position_t at)
{
    return self->count ? bsearch(&at, self->rows, self->count, sizeof *self->rows, compare_damaged)
                       : NULL;
}

bool mvcc_sweep_is_running(const mvcc_sweep_t *self)
{
    return self && self->phase != DONE;
}

bool mvcc_sweep_has_handled(const mvcc_sweep_t *self, mvcc_position_t at, int64_t target)
{
    const damaged_row_t *row = self && self->phase == DONE ? find_damaged(self, at) : NULL;
    /* A deletion that was kept for the sweep's target is obsolete at a later one. */
    return row && (!row->is_delete || target == self->target);
}

static damaged_key_t *find_owner(const mvcc_sweep_t *self, slice_t key)
{
    size_t cursor = 0;
    uint64_t hash = hash_slice(key);
    damaged_key_t *owner = NULL;
    do {
        owner = table_next(&self->owners, hash, &cursor);
    } while (owner && !slice_equal(slice(owner->key, owner->key_len), key));
    return owner;
}

/* If the row at `at` is damaged, records that it belongs to `key` and returns it. Otherwise returns NULL. */
static damaged_row_t *attribute(mvcc_sweep_t *self, mvcc_position_t at, slice_t key)
{
    damaged_row_t *row = find_damaged(self, at);
    if (!row) {
        return NULL;
    }
    damaged_key_t *owner = find_owner(self, key);
    if (!owner) {
        owner = xcalloc(1, sizeof *owner + key.len);
        owner->key_len = key.len;
        memcpy(owner->key, key.data, key.len);
        table_add(&self->owners, hash_slice(key), owner);
        self->bytes += sizeof *owner + key.len;
    }
    if (mvcc_position_compare(at, owner->newest) > 0) {
        owner->newest = at;
    }
    row->owner = owner;
    return row;
}

/* A deletion at the target revision stays, because a watch may start there. */
static bool is_obsolete(const mvcc_sweep_t *self, slice_t key, mvcc_position_t at, bool is_delete)
{
    const damaged_key_t *owner = find_owner(self, key);
    return owner && mvcc_position_compare(at, owner->newest) < 0 &&
           !(is_delete && at.main == self->target);
}

/* ---- the phases: each function visits one row and returns 0, PHASE_ENDS or < 0 ---- */

static int find_damage(mvcc_t *mvcc, slice_t stored, slice_t value)
{
    mvcc_sweep_t *self = mvcc->sweep;
    mvcc_position_t at;
    int rc = mvcc_log_key_parse(stored, &at);
    if (rc || at.main > self->target) {
        return rc ? rc : PHASE_ENDS;
    }
    if (value.len == 0) {
        self->rows = xgrow(self->rows, &self->capacity, self->count + 1, sizeof *self->rows);
        self->rows[self->count++] = (damaged_row_t){.at = at};
        self->bytes += sizeof *self->rows;
        mvcc->damaged_rows++;
    }
    return 0;
}

static int search_history(mvcc_t *mvcc, slice_t stored, slice_t value)
{
    mvcc_sweep_t *self = mvcc->sweep;
    mvcc_position_t at;
    int rc = mvcc_history_parse(stored, &self->key, &at);
    damaged_row_t *row = rc ? NULL : attribute(self, at, buf_slice(&self->key));
    if (row) {
        row->is_delete = value.len == 0;
    }
    return rc;
}

static int search_latest(mvcc_t *mvcc, slice_t stored, slice_t value)
{
    mvcc_record_t record;
    int rc = mvcc_record_parse(value, &record);
    mvcc_position_t at = {.main = record.mod_revision, .sub = record.sub};
    damaged_row_t *row = rc ? NULL : attribute(mvcc->sweep, at, mvcc_after_prefix(stored));
    if (row) {
        row->is_referenced = true;
    }
    return rc;
}

static int search_log(mvcc_t *mvcc, slice_t stored, slice_t value)
{
    mvcc_position_t at;
    int rc = mvcc_log_key_parse(stored, &at);
    if (rc || at.main > mvcc->sweep->last_search) {
        return rc ? rc : PHASE_ENDS;
    }
    mvcc_log_row_t logged = {0};
    rc = value.len ? mvcc_log_row_parse(value, &logged) : 0;
    damaged_row_t *row = rc == 0 && logged.has_superseded
                             ? attribute(mvcc->sweep, logged.superseded, logged.key)
                             : NULL;
    if (row) {
        row->is_referenced = true;
    }
    return rc;
}

static int purge_log(mvcc_t *mvcc, slice_t stored, slice_t value)
{
    mvcc_sweep_t *self = mvcc->sweep;
    mvcc_position_t at;
    int rc = mvcc_log_key_parse(stored, &at);
    if (rc || at.main > self->target) {
        return rc ? rc : PHASE_ENDS;
    }
    if (value.len == 0) {
        return 0;
    }
    mvcc_log_row_t logged;
    rc = mvcc_log_row_parse(value, &logged);
    if (rc == 0 && is_obsolete(self, logged.key, at, logged.is_delete)) {
        kv_batch_delete(mvcc->batch, stored);
        self->removed++;
    }
    return rc;
}

static int purge_history(mvcc_t *mvcc, slice_t stored, slice_t value)
{
    mvcc_sweep_t *self = mvcc->sweep;
    mvcc_position_t at;
    int rc = mvcc_history_parse(stored, &self->key, &at);
    if (rc == 0 && is_obsolete(self, buf_slice(&self->key), at, value.len == 0)) {
        kv_batch_delete(mvcc->batch, stored);
    }
    return rc;
}

/* A row without a known key was superseded by another damaged row, so no read can reach it. The newest damaged row of
 * a key stays while something refers to it; compacting the row that superseded it deletes it as usual. */
static void purge_damage(mvcc_t *mvcc)
{
    mvcc_sweep_t *self = mvcc->sweep;
    for (size_t i = 0; i < self->count; i++) {
        const damaged_row_t *row = &self->rows[i];
        const damaged_key_t *owner = row->owner;
        assert(row->at.main <= self->target); /* later rows are still part of the history */
        assert(owner ? mvcc_position_compare(row->at, owner->newest) <= 0
                     : !row->is_delete && !row->is_referenced);
        bool is_newest = owner && mvcc_position_compare(row->at, owner->newest) == 0;
        if (row->is_delete ? row->at.main == self->target : is_newest && row->is_referenced) {
            continue;
        }
        if (owner) {
            mvcc_key_history(&self->key, slice(owner->key, owner->key_len), row->at);
            kv_batch_delete(mvcc->batch, buf_slice(&self->key));
        }
        mvcc_key_log(&self->key, row->at);
        kv_batch_delete(mvcc->batch, buf_slice(&self->key));
        self->removed++;
    }
}

/* ---- steps ---- */

static const struct {
    uint8_t column;
    int (*visit)(mvcc_t *mvcc, slice_t stored, slice_t value);
} scans[] = {
    [FIND_DAMAGE] = {COLUMN_LOG, find_damage},
    [SEARCH_HISTORY] = {COLUMN_HISTORY, search_history},
    [SEARCH_LATEST] = {COLUMN_LATEST, search_latest},
    [SEARCH_LOG] = {COLUMN_LOG, search_log},
    [PURGE_LOG] = {COLUMN_LOG, purge_log},
    [PURGE_HISTORY] = {COLUMN_HISTORY, purge_history},
};

/* Returns 0 when the phase is complete, MVCC_MORE_WORK, or < 0. */
static int scan(mvcc_t *mvcc, kv_iter_t *iter, size_t rows_left)
{
    mvcc_sweep_t *self = mvcc->sweep;
    uint8_t column = scans[self->phase].column;
    iter->ops->seek(iter, self->resume.len ? buf_slice(&self->resume) : slice(&column, 1));
    buf_clear(&self->resume);
    for (; mvcc_iter_in_column(iter, column); iter->ops->next(iter)) {
        slice_t stored = iter->ops->key(iter);
        slice_t value = iter->ops->value(iter);
        if (rows_left == 0) {
            buf_append(&self->resume, stored.data, stored.len);
            return MVCC_MORE_WORK;
        }
        size_t cost = mvcc_log_row_cost(value);
        rows_left -= cost < rows_left ? cost : rows_left;
        int rc = scans[self->phase].visit(mvcc, stored, value);
        rc = self->bytes > LIMIT_SWEEP_BYTES ? KV_ECORRUPT : rc;
        if (rc) {
            return rc == PHASE_ENDS ? 0 : rc;
        }
    }
    return mvcc_iter_error(iter);
}

int mvcc_sweep_step(mvcc_t *mvcc, size_t max_rows, size_t *removed)
{
    mvcc_sweep_t *self = mvcc->sweep;
    int rc = 0;
    assert(mvcc_sweep_is_running(self) && !mvcc->in_entry);
    if (self->phase == PURGE_DAMAGE) {
        purge_damage(mvcc);
    } else {
        kv_iter_t *iter = mvcc_sweep_iter(mvcc->kv);
        rc = scan(mvcc, iter, max_rows);
        kv_iter_destroy(&iter);
    }
    if (rc < 0) {
        return rc;
    }
    /* Nothing is deleted until all searches are complete, and each phase starts at its first row. */
    assert(self->phase >= PURGE_LOG || self->removed == 0);
    assert((rc == 0) == (self->resume.len == 0));
    if (rc == 0 && ++self->phase == SEARCH_LOG) {
        self->last_search = mvcc->head.revision + mvcc->head.is_partial;
    }
    *removed += self->removed;
    self->removed = 0;
    return kv_write(mvcc->kv, mvcc->batch);
}
