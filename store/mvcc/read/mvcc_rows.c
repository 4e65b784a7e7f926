/* From feature level 2 on, the log holds every record. For an older record the log row gives only the position, and
 * compaction deletes that row even if the record is still needed. Such "unlogged" records can only be found through
 * `latest` or `history`, which are sorted by key. So those columns are scanned for as many of the earliest unlogged
 * records as fit in memory, these are merged with the log, and the scan is repeated for the rest. */
#include "store/mvcc/read/mvcc_rows.h"

#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "store/mvcc/read/mvcc_lowest.h"

struct mvcc_rows {
    const kv_reader_t *reader;
    int64_t compacted;
    kv_iter_t *log;
    bool is_returned; /* the row at `log` has been returned */
    bool is_started;
    bool lengths_only;
    /* Records without a log row. All of them are below `passed`. */
    mvcc_position_t passed;
    mvcc_lowest_t *unlogged;
    bool is_complete;          /* `unlogged` holds all remaining ones */
    kv_iter_t *latest;         /* non-NULL during a scan */
    kv_iter_t *history;        /* scanned after `latest` */
    mvcc_position_t scan_from; /* the scan collects positions from here on */
    buf_t kv;
    kv_value_t decompressed;
    buf_t key;
};

mvcc_rows_t *mvcc_rows_new(const kv_reader_t *reader, const mvcc_head_t *head, size_t bytes)
{
    mvcc_rows_t *self = xcalloc(1, sizeof *self);
    self->reader = reader;
    self->compacted = head->compacted;
    self->unlogged = mvcc_lowest_new(bytes);
    return self;
}

void mvcc_rows_destroy(mvcc_rows_t **self_p)
{
    mvcc_rows_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        kv_iter_destroy(&self->log);
        kv_iter_destroy(&self->latest);
        kv_iter_destroy(&self->history);
        mvcc_lowest_destroy(&self->unlogged);
        buf_deinit(&self->kv);
        kv_value_deinit(&self->decompressed);
        buf_deinit(&self->key);
        free(self);
    }
}

void mvcc_rows_lengths_only(mvcc_rows_t *self)
{
    self->lengths_only = true;
}

void mvcc_rows_start_at(mvcc_rows_t *self, int64_t revision)
{
    self->is_started = self->is_complete = true;
    self->log = kv_iter_new(self->reader);
    mvcc_key_log(&self->key, (mvcc_position_t){.main = revision});
    self->log->ops->seek(self->log, buf_slice(&self->key));
    kv_iter_scan(self->log);
}

static int begin(mvcc_rows_t *self)
{
    int rc = mvcc_compaction_passed(self->reader, &self->passed);
    if (rc) {
        return rc;
    }
    self->is_complete = self->passed.main == 0;
    self->log = mvcc_column_iter(self->reader, COLUMN_LOG);
    kv_iter_scan(self->log);
    self->is_started = true;
    return 0;
}

/* ---- records without a row in the log ---- */

static void add_unlogged(mvcc_rows_t *self, mvcc_position_t at, slice_t key)
{
    if (mvcc_position_compare(at, self->passed) < 0) {
        mvcc_lowest_add(self->unlogged, at, key);
    }
}

static int visit_latest(mvcc_rows_t *self)
{
    mvcc_record_t record;
    int rc = mvcc_record_parse(self->latest->ops->value(self->latest), &record);
    if (rc == 0 && !record.in_log) {
        add_unlogged(self, (mvcc_position_t){.main = record.mod_revision, .sub = record.sub},
                     mvcc_after_prefix(self->latest->ops->key(self->latest)));
    }
    return rc;
}

/* Skips tombstones, which always have a log row, and signposts, which point to one. */
static int visit_history(mvcc_rows_t *self)
{
    slice_t value = self->history->ops->value(self->history);
    if (value.len == 0 || mvcc_is_signpost(value)) {
        return 0;
    }
    mvcc_position_t at;
    int rc = mvcc_history_parse(self->history->ops->key(self->history), &self->key, &at);
    if (rc == 0) {
        add_unlogged(self, at, buf_slice(&self->key));
    }
    return rc;
}

static int scan_column(mvcc_rows_t *self, kv_iter_t *iter, int column, size_t *rows_left,
                       int (*visit)(mvcc_rows_t *self))
{
    for (; mvcc_iter_in_column(iter, column); iter->ops->next(iter)) {
        if (*rows_left == 0) {
            return MVCC_MORE_WORK;
        }
        --*rows_left;
        int rc = visit(self);
        if (rc) {
            return rc;
        }
    }
    return mvcc_iter_error(iter);
}

/* Collects the next batch of unlogged records. */
static int scan_unlogged(mvcc_rows_t *self, size_t *rows_left)
{
    if (!self->latest) {
        mvcc_lowest_begin(self->unlogged, self->scan_from);
        self->latest = mvcc_column_iter(self->reader, COLUMN_LATEST);
        self->history = mvcc_column_iter(self->reader, COLUMN_HISTORY);
    }
    int rc = scan_column(self, self->latest, COLUMN_LATEST, rows_left, visit_latest);
    rc = rc ? rc : scan_column(self, self->history, COLUMN_HISTORY, rows_left, visit_history);
    if (rc) {
        return rc;
    }
    kv_iter_destroy(&self->latest);
    kv_iter_destroy(&self->history);
    mvcc_lowest_end(self->unlogged);
    self->is_complete = mvcc_lowest_is_complete(self->unlogged, &self->scan_from);
    return 0;
}

/* ---- rows ---- */

/* Loads the KeyValue of a put whose record is outside the log into self->kv. Returns KV_ABSENT if it was compacted. */
static int find_record(mvcc_rows_t *self, slice_t key, mvcc_position_t at)
{
    kv_value_t value = {0};
    mvcc_record_t record;
    int rc = mvcc_get_revisions(self->reader, key, &value, &record);
    if (rc || record.mod_revision != at.main || record.sub != at.sub) {
        kv_value_deinit(&value);
        rc = rc < 0 ? rc : mvcc_record_at(self->reader, key, at, &value, &record);
    }
    if (rc == 0) {
        buf_clear(&self->kv);
        mvcc_kv_append(&self->kv, key, record.wire);
        kv_value_deinit(&value);
    }
    return rc;
}

static mvcc_place_t place_of(mvcc_position_t at)
{
    return (mvcc_place_t){.revision = at.main, .sub = at.sub};
}

static int take_unlogged(mvcc_rows_t *self, mvcc_position_t at, slice_t key, mvcc_row_t *row)
{
    int rc = find_record(self, key, at);
    mvcc_lowest_drop(self->unlogged);
    *row = (mvcc_row_t){.at = place_of(at), .key = key, .kv = buf_slice(&self->kv)};
    return rc == KV_ABSENT ? KV_ECORRUPT : rc;
}

/* Converts the row at `log`. Returns KV_ABSENT if compaction has deleted its record. */
static int take_logged(mvcc_rows_t *self, mvcc_position_t at, size_t *rows_left, mvcc_row_t *row)
{
    mvcc_log_row_t logged;
    int rc = mvcc_log_row_parse(self->log->ops->value(self->log), &logged);
    rc = rc || self->lengths_only ? rc : mvcc_log_row_decompress(&logged, &self->decompressed);
    if (rc) {
        return rc;
    }
    mvcc_spend(rows_left, mvcc_log_row_cost(logged.kv));
    self->is_returned = true;
    *row = (mvcc_row_t){.at = place_of(at),
                        .is_delete = logged.is_delete,
                        .key = logged.key,
                        .kv = logged.kv,
                        .has_superseded = logged.has_superseded,
                        .superseded = place_of(logged.superseded),
                        .time_ms = logged.time_ms,
                        .author = logged.author};
    if (logged.is_delete) {
        buf_clear(&self->kv);
        buf_field_bytes(&self->kv, PB_KEY_VALUE_KEY, logged.key);
        row->kv = buf_slice(&self->kv);
    } else if (!logged.has_kv) {
        rc = find_record(self, logged.key, at);
        row->kv = buf_slice(&self->kv);
    }
    return rc == KV_ABSENT && at.main > self->compacted ? KV_ECORRUPT : rc;
}

/* Moves `log` to the next row that has not been returned. Sets at->main to INT64_MAX if there is none. */
static int find_logged(mvcc_rows_t *self, mvcc_position_t *at)
{
    if (self->is_returned) {
        self->log->ops->next(self->log);
        self->is_returned = false;
    }
    *at = (mvcc_position_t){.main = INT64_MAX};
    if (!self->log->ops->valid(self->log)) {
        return mvcc_iter_error(self->log);
    }
    slice_t stored = self->log->ops->key(self->log);
    return mvcc_in_column(stored, COLUMN_LOG) ? mvcc_log_key_parse(stored, at) : 0;
}

int mvcc_rows_next(mvcc_rows_t *self, size_t *rows_left, mvcc_row_t *row)
{
    int rc = self->is_started ? 0 : begin(self);
    while (rc == 0) {
        mvcc_position_t logged;
        mvcc_position_t unlogged;
        slice_t key;
        bool has_unlogged = mvcc_lowest_first(self->unlogged, &unlogged, &key);
        if (!has_unlogged && !self->is_complete) {
            rc = scan_unlogged(self, rows_left);
            continue;
        }
        if (*rows_left == 0) {
            return MVCC_MORE_WORK;
        }
        rc = find_logged(self, &logged);
        if (rc) {
            return rc;
        }
        if (has_unlogged && mvcc_position_compare(unlogged, logged) < 0) {
            --*rows_left;
            return take_unlogged(self, unlogged, key, row);
        }
        if (logged.main == INT64_MAX) {
            return KV_ABSENT;
        }
        rc = take_logged(self, logged, rows_left, row);
        if (rc != KV_ABSENT) {
            return rc;
        }
        rc = 0;
    }
    return rc;
}
