/* Of the rows up to the compacted revision, etcd hashes only those that are still live at the requested revision,
 * unless no key at all is live then. The later log rows identify the others, because each names the record that it
 * superseded. The log is scanned for as many of the earliest superseded positions as fit in memory, and the scan is
 * repeated for the rest. */
#include "store/mvcc/maintenance/mvcc_sum.h"

#include <stdlib.h>

#include "base/encoding/crc32c.h"
#include "base/xalloc.h"
#include "store/mvcc/format/etcd_key.h"
#include "store/mvcc/read/mvcc_lowest.h"
#include "store/mvcc/read/mvcc_rows.h"

struct mvcc_sum {
    const kv_reader_t *reader;
    mvcc_head_t head;
    int64_t revision;
    size_t rows_left; /* the budget of the current step */
    mvcc_counter_t *counter;
    bool is_counted;
    /* A row at or below the compacted revision is excluded if it was superseded at or before this revision. */
    int64_t until;
    mvcc_lowest_t *superseded;
    bool is_complete;
    mvcc_position_t scan_from;
    kv_iter_t *log; /* non-NULL during a scan */
    mvcc_rows_t *rows;
    mvcc_row_t row; /* not processed yet, if has_row is set */
    bool has_row;
    uint32_t sum;
};

mvcc_sum_t *mvcc_sum_new(const kv_reader_t *reader, const mvcc_head_t *head, int64_t revision,
                         size_t bytes)
{
    mvcc_sum_t *self = xcalloc(1, sizeof *self);
    self->reader = reader;
    self->head = *head;
    self->revision = revision;
    self->superseded = mvcc_lowest_new(bytes);
    self->is_counted = self->is_complete = head->compacted <= 0;
    self->rows = mvcc_rows_new(reader, head, bytes);
    self->sum = crc32c(0, ETCD_KEY, strlen(ETCD_KEY));
    return self;
}

void mvcc_sum_destroy(mvcc_sum_t **self_p)
{
    mvcc_sum_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        mvcc_counter_destroy(&self->counter);
        kv_iter_destroy(&self->log);
        mvcc_rows_destroy(&self->rows);
        mvcc_lowest_destroy(&self->superseded);
        free(self);
    }
}

/* Sets `until`, which depends on whether any key is live at the requested revision. */
static int count(mvcc_sum_t *self)
{
    if (!self->counter) {
        mvcc_interval_t all = {.key = slice("", 1), .range_end = slice("", 1)};
        self->counter = mvcc_counter_new(self->reader, &self->head, mvcc_end_of(self->revision),
                                         &all, slice("", 1));
    }
    int rc = mvcc_counter_step(self->counter, &self->rows_left);
    if (rc == 0) {
        self->until = mvcc_counter_result(self->counter) ? self->revision : self->head.compacted;
        self->is_counted = true;
    }
    return rc;
}

/* ---- superseded records ---- */

static int begin_scan(mvcc_sum_t *self)
{
    mvcc_position_t from;
    int rc = mvcc_compaction_passed(self->reader, &from);
    if (rc) {
        return rc;
    }
    mvcc_lowest_begin(self->superseded, self->scan_from);
    buf_t stored = {0};
    mvcc_key_log(&stored, from);
    self->log = kv_iter_new(self->reader);
    self->log->ops->seek(self->log, buf_slice(&stored));
    buf_deinit(&stored);
    return 0;
}

/* Processes the row at `log`. Returns KV_ABSENT if it is past the last relevant row. */
static int visit_row(mvcc_sum_t *self)
{
    mvcc_position_t at;
    mvcc_log_row_t row;
    slice_t stored = self->log->ops->key(self->log);
    if (!mvcc_in_column(stored, COLUMN_LOG)) {
        return KV_ABSENT;
    }
    int rc = mvcc_log_key_parse(stored, &at);
    if (rc || at.main > self->until) {
        return rc ? rc : KV_ABSENT;
    }
    slice_t value = self->log->ops->value(self->log);
    rc = mvcc_log_row_parse(value, &row);
    if (rc == 0 && row.has_superseded && row.superseded.main <= self->head.compacted) {
        mvcc_lowest_add(self->superseded, row.superseded, slice(NULL, 0));
    }
    size_t cost = mvcc_log_row_cost(value);
    self->rows_left -= cost < self->rows_left ? cost : self->rows_left;
    return rc;
}

static int scan_superseded(mvcc_sum_t *self)
{
    int rc = self->log ? 0 : begin_scan(self);
    while (rc == 0 && self->log->ops->valid(self->log)) {
        if (self->rows_left == 0) {
            return MVCC_MORE_WORK;
        }
        rc = visit_row(self);
        if (rc == 0) {
            self->log->ops->next(self->log);
        }
    }
    rc = rc == 0 ? mvcc_iter_error(self->log) : rc == KV_ABSENT ? 0 : rc;
    if (rc == 0) {
        kv_iter_destroy(&self->log);
        mvcc_lowest_end(self->superseded);
        self->is_complete = mvcc_lowest_is_complete(self->superseded, &self->scan_from);
    }
    return rc;
}

/* Determines whether the put at this position was superseded. Positions must ascend from call to call. Returns 0,
 * MVCC_MORE_WORK or < 0. */
static int check_superseded(mvcc_sum_t *self, mvcc_position_t at, bool *is_superseded)
{
    *is_superseded = false;
    for (;;) {
        mvcc_position_t first;
        slice_t key;
        if (mvcc_lowest_first(self->superseded, &first, &key)) {
            int order = mvcc_position_compare(first, at);
            *is_superseded = order == 0;
            if (order >= 0) {
                return 0;
            }
            mvcc_lowest_drop(self->superseded);
        } else if (self->is_complete) {
            return 0;
        } else {
            int rc = scan_superseded(self);
            if (rc) {
                return rc;
            }
        }
    }
}

/* ---- the checksum ---- */

static void add(mvcc_sum_t *self)
{
    uint8_t key[ETCD_TOMBSTONE_BYTES];
    etcd_revision_t place = {
        .main = self->row.at.revision, .sub = self->row.at.sub, .is_delete = self->row.is_delete};
    self->sum = crc32c(self->sum, key, etcd_revision_write(key, &place));
    self->sum = crc32c(self->sum, self->row.kv.data, self->row.kv.len);
}

static int take_row(mvcc_sum_t *self)
{
    const mvcc_row_t *row = &self->row;
    if (row->at.revision <= self->head.compacted) {
        mvcc_position_t at = {.main = row->at.revision, .sub = row->at.sub};
        bool is_superseded = row->is_delete;
        int rc = row->is_delete ? 0 : check_superseded(self, at, &is_superseded);
        if (rc || is_superseded) {
            return rc;
        }
    }
    add(self);
    return 0;
}

int mvcc_sum_step(mvcc_sum_t *self, size_t rows)
{
    self->rows_left = rows;
    int rc = self->is_counted ? 0 : count(self);
    while (rc == 0) {
        if (!self->has_row) {
            rc = mvcc_rows_next(self->rows, &self->rows_left, &self->row);
            if (rc == KV_ABSENT || (rc == 0 && self->row.at.revision > self->revision)) {
                return 0;
            }
            self->has_row = rc == 0;
        }
        rc = rc ? rc : take_row(self);
        self->has_row = self->has_row && rc != 0;
    }
    return rc;
}

uint32_t mvcc_sum_result(const mvcc_sum_t *self)
{
    return self->sum;
}
