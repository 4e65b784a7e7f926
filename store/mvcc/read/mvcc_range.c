/* Ranges in slices. Phases:
 *
 *   SCAN -> (COUNT) -> (SORT -> EMIT) -> DONE
 *
 * SCAN walks the interval and emits keys or gives them to the sorter. It stops at limit + 1 keys when the order is that
 * of the keys, and COUNT then finds how many are left without looking at each. EMIT reads the sorted records.
 *
 * The size of the result is found by a second cursor that adds up sizes instead of emitting. If a limit selects from
 * sorted records, it is the sum over the sorter's records instead, so that they are selected only once. */
#include "store/mvcc/mvcc_internal.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/errors.h"
#include "messages/field_numbers.h"
#include "store/mvcc/read/mvcc_rest.h"
#include "store/mvcc/read/mvcc_sort.h"

typedef enum { PHASE_SCAN, PHASE_COUNT, PHASE_SORT, PHASE_EMIT, PHASE_DONE } phase_t;

struct mvcc_cursor {
    const kv_reader_t *reader;
    mvcc_head_t head;
    mvcc_range_t range; /* its slices point into `bytes` */
    mvcc_position_t at;
    int64_t scan_limit; /* SCAN stops before key number scan_limit + 1; 0 = walks all */
    phase_t phase;
    bool walking;
    mvcc_walk_t walk;
    mvcc_counter_t *counter;
    mvcc_sorter_t *sorter;
    int64_t seen; /* keys of the interval that SCAN has passed */
    int64_t emitted;
    int64_t count;
    bool more;
    size_t size; /* of the emitted fields */
    bool may_split;
    mvcc_rest_t rest;
    buf_t visited; /* the last key of the walk; COUNT starts there */
    size_t longest_key;
    /* Measuring. */
    bool only_measures;
    mvcc_cursor_t *
        measurer; /* the second cursor; once it is done, this one need not look for the end or count */
    size_t measured_records, measured_size; /* of the sorter */
    buf_t last_key;
    buf_t scratch;
    uint8_t bytes[];
};

static bool has_filters(const mvcc_range_t *range)
{
    return range->min_mod_revision || range->max_mod_revision || range->min_create_revision ||
           range->max_create_revision;
}

/* The store returns keys in this order anyway. NONE counts as such whatever the target is. */
static bool is_default_order(const mvcc_range_t *range)
{
    return range->sort_order == SORT_NONE ||
           (range->sort_target == SORT_KEY && range->sort_order == SORT_ASCEND);
}

/* With order NONE and another target than the key, the limit is applied in key order (one more is
 * read, as for `more`), and what was read is sorted ascending: etcd does so. */
static bool needs_sort(const mvcc_range_t *range)
{
    return range->sort_target == SORT_KEY ? range->sort_order == SORT_DESCEND : true;
}

mvcc_cursor_t *mvcc_cursor_new_at(const kv_reader_t *reader, const mvcc_head_t *head,
                                  const mvcc_range_t *range, mvcc_position_t at)
{
    const mvcc_interval_t *interval = &range->interval;
    mvcc_cursor_t *self = xmalloc(sizeof *self + interval->key.len + interval->range_end.len);
    *self = (mvcc_cursor_t){.reader = reader, .head = *head, .range = *range, .at = at};
    self->range.interval = mvcc_interval_copy(interval, self->bytes);
    if (is_default_order(range) && !has_filters(range) && range->limit > 0) {
        self->scan_limit = range->limit;
    }
    if (needs_sort(range) && !range->count_only) {
        self->sorter = mvcc_sorter_new(range->sort_target, range->sort_order, range->limit);
    }
    return self;
}

int mvcc_cursor_new(mvcc_cursor_t **self_p, const kv_reader_t *reader, const mvcc_head_t *head,
                    const mvcc_range_t *range)
{
    *self_p = NULL;
    int64_t at = range->revision <= 0 ? head->revision : range->revision;
    if (at > head->revision) {
        return API_FUTURE_REVISION;
    }
    if (at < head->compacted) {
        return API_COMPACTED;
    }
    *self_p = mvcc_cursor_new_at(reader, head, range, mvcc_end_of(at));
    return 0;
}

void mvcc_cursor_destroy(mvcc_cursor_t **self_p)
{
    mvcc_cursor_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        mvcc_walk_deinit(&self->walk);
        mvcc_counter_destroy(&self->counter);
        mvcc_sorter_destroy(&self->sorter);
        mvcc_cursor_destroy(&self->measurer);
        buf_deinit(&self->visited);
        buf_deinit(&self->last_key);
        buf_deinit(&self->scratch);
        free(self);
    }
}

int64_t mvcc_cursor_count(const mvcc_cursor_t *self)
{
    return self->count;
}

bool mvcc_cursor_more(const mvcc_cursor_t *self)
{
    return self->more;
}

int64_t mvcc_cursor_emitted(const mvcc_cursor_t *self)
{
    return self->emitted;
}

slice_t mvcc_cursor_last_key(const mvcc_cursor_t *self)
{
    assert(!self->may_split);
    return buf_slice(&self->last_key);
}

size_t mvcc_cursor_held_bytes(const mvcc_cursor_t *self)
{
    enum { KEY_COPIES = 4 }; /* here, in the walk, and in its iterator and that one's block */
    return (self->sorter ? mvcc_sorter_bytes(self->sorter) : 0) + KEY_COPIES * self->longest_key +
           (self->measurer ? mvcc_cursor_held_bytes(self->measurer) : 0);
}

static bool passes_filters(const mvcc_range_t *range, const mvcc_record_t *record)
{
    return (!range->max_mod_revision || record->mod_revision <= range->max_mod_revision) &&
           (!range->min_mod_revision || record->mod_revision >= range->min_mod_revision) &&
           (!range->max_create_revision || record->create_revision <= range->max_create_revision) &&
           (!range->min_create_revision || record->create_revision >= range->min_create_revision);
}

/* What keys_only leaves: etcd answers it from its index, which knows no leases, unless it had to
 * read the values to sort by them. */
static void append_keys_only_wire(const mvcc_cursor_t *self, const mvcc_record_t *record,
                                  buf_t *out)
{
    mvcc_record_t rest = *record;
    rest.value = slice(NULL, 0);
    rest.in_log = false;
    rest.lease = self->range.sort_target == SORT_VALUE ? record->lease : 0;
    mvcc_record_append_wire(out, &rest);
}

/* Only a record in the log can be found again in a later step, so only that may be split. */
static void emit_kv(mvcc_cursor_t *self, slice_t key, const mvcc_record_t *record,
                    mvcc_budget_t *budget, buf_t *out)
{
    size_t before = out->len;
    mvcc_rest_begin(&self->rest, out, PB_RANGE_RESPONSE_KVS, key, record,
                    record->in_log && self->may_split, &budget->bytes);
    self->size += out->len - before + self->rest.len;
    self->emitted++;
    if (!self->may_split) { /* only callers of mvcc_cursor_step resume from a key */
        buf_clear(&self->last_key);
        buf_append(&self->last_key, key.data, key.len);
    }
}

/* ---- records that are sorted ---- */

/* A position in the log is enough to find a key and its value. The sorter's extra bytes are the whole KeyValue for
 * keys_only, which then reads no values, and the key for a record from below feature level 2. */
static int sort_key(mvcc_cursor_t *self, slice_t key, mvcc_record_t *record, size_t *rows_left)
{
    kv_value_t value = {0};
    if (self->range.sort_target == SORT_VALUE) {
        int rc = mvcc_record_load(self->reader, &value, record);
        if (rc) {
            return rc;
        }
        mvcc_spend(rows_left, mvcc_log_row_cost(record->wire) - 1);
    }
    buf_clear(&self->scratch);
    if (self->range.keys_only || !record->in_log) {
        buf_field_bytes(&self->scratch, PB_KEY_VALUE_KEY, key);
    }
    if (self->range.keys_only) {
        append_keys_only_wire(self, record, &self->scratch);
    }
    enum { COPIED_BYTES_PER_ROW = 128 }; /* bounds the memory that a slice adds */
    mvcc_spend(rows_left, self->scratch.len / COPIED_BYTES_PER_ROW);
    mvcc_sorter_add(self->sorter, record, buf_slice(&self->scratch), rows_left);
    kv_value_deinit(&value);
    return 0;
}

/* A record from below feature level 2 is in latest until it is superseded, and then in history. */
static int get_old_layout(const mvcc_cursor_t *self, slice_t key, mvcc_position_t at,
                          kv_value_t *value, mvcc_record_t *record)
{
    int rc = mvcc_get_revisions(self->reader, key, value, record);
    if (rc < 0 || (rc == 0 && mvcc_position_compare(mvcc_record_position(record), at) == 0)) {
        return rc;
    }
    kv_value_deinit(value);
    return mvcc_record_at(self->reader, key, at, value, record);
}

/* Emits one of the sorter's records, or only measures it if `out` is NULL. */
static int take_sorted(mvcc_cursor_t *self, size_t index, mvcc_budget_t *budget, buf_t *out)
{
    mvcc_sorted_t sorted = mvcc_sorter_at(self->sorter, index);
    bool is_in_log = sorted.extra.len == 0;
    kv_value_t value = {0};
    mvcc_log_row_t row = {0};
    int rc = 0;
    if (is_in_log) {
        rc = out ? mvcc_log_row_get(self->reader, sorted.at, &row)
                 : mvcc_log_row_peek(self->reader, (kv_place_t){0}, sorted.at, &row);
        rc = rc == 0 && row.is_delete ? KV_ECORRUPT : rc;
        rc = rc == 0 && out ? mvcc_log_row_decompress(&row, &value) : rc;
    } else {
        wire_field_t key;
        rc = wire_next(&sorted.extra, &key);
        assert(rc == 0);
        mvcc_record_t record = {.wire = sorted.extra};
        if (!self->range.keys_only) {
            rc = get_old_layout(self, key.data, sorted.at, &value, &record);
            mvcc_spend(&budget->keys, mvcc_log_row_cost(record.wire));
        }
        row = (mvcc_log_row_t){.key = key.data, .wire = record.wire};
    }
    if (rc == 0 && out) {
        mvcc_record_t record = {.mod_revision = sorted.at.main,
                                .sub = sorted.at.sub,
                                .wire = row.wire,
                                .in_log = is_in_log,
                                .compressed = row.compressed};
        emit_kv(self, row.key, &record, budget, out);
    } else if (rc == 0) {
        self->measured_size += mvcc_kv_field_size(row.key, row.wire);
    }
    mvcc_spend(&budget->keys, 1);
    kv_value_deinit(&value);
    return rc == KV_ABSENT ? KV_ECORRUPT : rc;
}

static int emit_sorted(mvcc_cursor_t *self, mvcc_budget_t *budget, buf_t *out)
{
    int rc = mvcc_rest_append(&self->rest, out, &budget->bytes);
    while (rc == 0 && self->rest.len == 0) {
        if (mvcc_sorter_count(self->sorter) == 0) {
            self->phase = PHASE_DONE;
            return 0;
        }
        if (budget->keys == 0 || budget->bytes == 0) {
            break;
        }
        rc = take_sorted(self, 0, budget, out);
        if (rc == 0) {
            mvcc_sorter_drop(self->sorter, &budget->keys);
        }
    }
    return rc ? rc : MVCC_MORE_WORK;
}

/* ---- the scan ---- */

/* Sets record->wire to the fields after the key. A cursor that only measures may use nothing but their length. */
static int load_wire(mvcc_cursor_t *self, kv_value_t *value, mvcc_record_t *record)
{
    if (self->range.keys_only) {
        buf_clear(&self->scratch);
        append_keys_only_wire(self, record, &self->scratch);
        *record = (mvcc_record_t){.wire = buf_slice(&self->scratch)};
        return 0;
    }
    if (self->only_measures && record->in_log && record->wire.len == 0) {
        mvcc_position_t at = mvcc_record_position(record);
        mvcc_log_row_t row = {0};
        int rc = mvcc_log_row_peek(self->reader, record->place, at, &row);
        record->wire = row.wire;
        return rc == KV_ABSENT ? KV_ECORRUPT : rc;
    }
    return mvcc_record_load(self->reader, value, record);
}

/* One live key: to the answer, to the sorter, or filtered out. 0 or < 0. */
static int take_key(mvcc_cursor_t *self, slice_t key, mvcc_record_t *record, mvcc_budget_t *budget,
                    buf_t *out)
{
    if (!passes_filters(&self->range, record)) {
        return 0;
    }
    if (self->sorter) {
        return sort_key(self, key, record, &budget->keys);
    }
    if (self->range.limit > 0 &&
        self->emitted == self->range.limit) { /* filtered, so not cut by SCAN */
        self->more = true;
        return 0;
    }
    kv_value_t value = {0};
    int rc = load_wire(self, &value, record);
    if (rc == 0 && self->only_measures) {
        self->size += mvcc_kv_field_size(key, record->wire);
        self->emitted++;
    } else if (rc == 0) {
        emit_kv(self, key, record, budget, out);
    }
    if (value.data) { /* saves a call for each small key */
        kv_value_deinit(&value);
    }
    return rc;
}

static void end_scan(mvcc_cursor_t *self)
{
    mvcc_walk_deinit(&self->walk);
    self->count = self->seen;
    if (self->sorter) {
        self->more = mvcc_sorter_more(self->sorter);
    }
    self->phase = self->counter ? PHASE_COUNT : self->sorter ? PHASE_SORT : PHASE_DONE;
}

/* A single key as it is now needs no iterator. */
static int scan_single(mvcc_cursor_t *self, mvcc_budget_t *budget, buf_t *out)
{
    kv_value_t value = {0};
    mvcc_record_t record;
    slice_t key = self->range.interval.key;
    int rc = mvcc_get_revisions(self->reader, key, &value, &record);
    if (rc == 0) {
        self->seen = 1;
        rc = self->range.count_only ? 0 : take_key(self, key, &record, budget, out);
        kv_value_deinit(&value);
    }
    if (rc < 0) {
        return rc;
    }
    mvcc_spend(&budget->keys, 1);
    end_scan(self);
    return 0;
}

/* The answer is full: the keys from the last one that was visited are only counted. */
static void count_rest(mvcc_cursor_t *self)
{
    self->counter = mvcc_counter_new(self->reader, &self->head, self->at, &self->range.interval,
                                     buf_slice(&self->visited));
}

/* 0 = the walk is over, MVCC_MORE_WORK, < 0. */
static int scan_keys(mvcc_cursor_t *self, mvcc_budget_t *budget, buf_t *out)
{
    const mvcc_cursor_t *measurer = self->sorter ? NULL : self->measurer;
    int rc = mvcc_rest_append(&self->rest, out, &budget->bytes);
    while (rc == 0 && self->rest.len == 0) {
        if (measurer && self->emitted == measurer->emitted) {
            self->more = measurer->more;
            self->seen = measurer->count;
            return 0;
        }
        if (budget->bytes == 0) {
            break;
        }
        slice_t key;
        mvcc_record_t record;
        rc = mvcc_walk_next(&self->walk, &budget->keys, &key, &record);
        if (rc) {
            return rc == KV_ABSENT ? 0 : rc;
        }
        buf_clear(&self->visited);
        buf_append(&self->visited, key.data, key.len);
        self->longest_key = key.len > self->longest_key ? key.len : self->longest_key;
        if (self->scan_limit && self->seen == self->scan_limit) {
            self->more = true;
            count_rest(self);
            return self->sorter ? take_key(self, key, &record, budget, out) : 0;
        }
        rc = take_key(self, key, &record, budget, out);
        if (rc) {
            return rc;
        }
        if (self->more) {
            count_rest(self);
            return 0;
        }
        self->seen++;
    }
    return rc ? rc : MVCC_MORE_WORK;
}

/* A walk that was closed resumes after the last key that was visited. */
static void start_walk(mvcc_cursor_t *self)
{
    const mvcc_range_t *range = &self->range;
    mvcc_interval_t rest = range->interval;
    if (self->visited.len) {
        buf_clear(&self->scratch);
        buf_append(&self->scratch, self->visited.data, self->visited.len);
        buf_byte(&self->scratch, 0);
        rest.key = buf_slice(&self->scratch);
        rest.range_end = mvcc_is_single(&range->interval) ? rest.key : rest.range_end;
    }
    mvcc_walk_interval_at(&self->walk, self->reader, &self->head, self->at, &rest);
    self->walking = self->walk.trusting = true;
    self->walk.loads = self->sorter ? range->sort_target == SORT_VALUE : !range->keys_only;
}

static int scan(mvcc_cursor_t *self, mvcc_budget_t *budget, buf_t *out)
{
    const mvcc_range_t *range = &self->range;
    const mvcc_interval_t *interval = &range->interval;
    if (mvcc_is_single(interval) && !self->visited.len &&
        !mvcc_is_historical(self->at, &self->head)) {
        return scan_single(self, budget, out);
    }
    if (range->count_only) {
        count_rest(self);
        end_scan(self);
        return 0;
    }
    if (!self->walking) {
        start_walk(self);
    }
    int rc = scan_keys(self, budget, out);
    size_t key_len = self->walk.current.len; /* a key that the walk skips is copied too */
    self->longest_key = key_len > self->longest_key ? key_len : self->longest_key;
    int error = mvcc_walk_error(&self->walk);
    if (rc < 0 || error) {
        return rc < 0 ? rc : error;
    }
    if (rc == 0) {
        end_scan(self);
    }
    return rc;
}

/* ---- phases ---- */

static int count(mvcc_cursor_t *self, size_t *rows_left)
{
    int rc = mvcc_counter_step(self->counter, rows_left);
    if (rc == 0) {
        self->count += mvcc_counter_result(self->counter);
        mvcc_counter_destroy(&self->counter);
        self->phase = self->sorter ? PHASE_SORT : PHASE_DONE;
    }
    return rc;
}

static int run_until(mvcc_cursor_t *self, phase_t phase, mvcc_budget_t *budget, buf_t *out)
{
    int rc = 0;
    while (rc == 0 && self->phase < phase) {
        switch (self->phase) {
        case PHASE_SCAN: rc = scan(self, budget, out); break;
        case PHASE_COUNT: rc = count(self, &budget->keys); break;
        case PHASE_SORT:
            rc = mvcc_sorter_finish(self->sorter, &budget->keys);
            self->phase = rc == 0 ? PHASE_EMIT : PHASE_SORT;
            break;
        case PHASE_EMIT: rc = emit_sorted(self, budget, out); break;
        case PHASE_DONE: break;
        }
    }
    return rc;
}

int mvcc_cursor_step(mvcc_cursor_t *self, mvcc_budget_t budget, buf_t *out)
{
    assert(!self->may_split);
    return run_until(self, PHASE_DONE, &budget, out);
}

int mvcc_cursor_run(mvcc_cursor_t *self, mvcc_budget_t *budget, buf_t *out)
{
    self->may_split = true;
    int rc = run_until(self, PHASE_DONE, budget, out);
    return rc ? rc : mvcc_rest_append(&self->rest, out, &budget->bytes);
}

void mvcc_cursor_append_end(const mvcc_cursor_t *self, buf_t *out)
{
    buf_field_u64(out, PB_RANGE_RESPONSE_MORE, self->more);
    buf_field_u64(out, PB_RANGE_RESPONSE_COUNT, (uint64_t)self->count);
}

/* ---- moving ---- */

bool mvcc_cursor_can_move(const mvcc_cursor_t *self, const kv_reader_t *reader)
{
    mvcc_rest_t rest = self->rest;
    bool holds_values =
        self->sorter && self->range.sort_target == SORT_VALUE && mvcc_sorter_count(self->sorter);
    return !holds_values && mvcc_rest_move(&rest, reader);
}

bool mvcc_cursor_is_counting(const mvcc_cursor_t *self)
{
    return self && (self->counter || mvcc_cursor_is_counting(self->measurer));
}

void mvcc_cursor_close_walk(mvcc_cursor_t *self)
{
    if (self->walk.current.len) { /* it may have passed many deleted keys since the last live one */
        buf_clear(&self->visited);
        buf_append(&self->visited, self->walk.current.data, self->walk.current.len);
    }
    mvcc_walk_deinit(&self->walk);
    buf_deinit(&self->scratch); /* it may have held a long key */
    self->walking = false;
    if (self->measurer) {
        mvcc_cursor_close_walk(self->measurer);
    }
}

void mvcc_cursor_move(mvcc_cursor_t *self, const kv_reader_t *reader, const mvcc_head_t *head)
{
    mvcc_cursor_close_walk(self);
    self->reader = reader;
    self->head = *head;
    bool is_found = mvcc_rest_move(&self->rest, reader);
    assert(is_found);
    if (self->counter) {
        mvcc_counter_destroy(&self->counter);
        count_rest(self);
    }
    if (self->measurer) {
        mvcc_cursor_move(self->measurer, reader, head);
    }
}

/* ---- measuring ---- */

static int measure_selection(mvcc_cursor_t *self, mvcc_budget_t *budget)
{
    int rc = run_until(self, PHASE_EMIT, budget, NULL);
    while (rc == 0 && self->measured_records < mvcc_sorter_count(self->sorter)) {
        rc = budget->keys ? take_sorted(self, self->measured_records++, budget, NULL)
                          : MVCC_MORE_WORK;
    }
    return rc;
}

int mvcc_cursor_measure(mvcc_cursor_t *self, size_t *rows_left, size_t *size)
{
    bool selects = self->sorter && self->range.limit > 0;
    if (!selects && !self->measurer) {
        self->measurer = mvcc_cursor_new_at(self->reader, &self->head, &self->range, self->at);
        self->measurer->only_measures = true;
        mvcc_sorter_destroy(&self->measurer->sorter);
    }
    mvcc_cursor_t *measured = selects ? self : self->measurer;
    mvcc_budget_t budget = {.keys = *rows_left, .bytes = SIZE_MAX};
    int rc =
        selects ? measure_selection(self, &budget) : run_until(measured, PHASE_DONE, &budget, NULL);
    *rows_left = budget.keys;
    *size = measured->size + measured->measured_size;
    if (rc == 0) {
        buf_clear(&self->scratch);
        mvcc_cursor_append_end(measured, &self->scratch);
        *size += self->scratch.len;
    }
    return rc;
}

int mvcc_range(const kv_reader_t *reader, const mvcc_head_t *head, const mvcc_range_t *range,
               buf_t *out)
{
    mvcc_cursor_t *cursor = NULL;
    int rc = mvcc_cursor_new(&cursor, reader, head, range);
    if (rc) {
        return rc;
    }
    rc = mvcc_cursor_step(cursor, (mvcc_budget_t){.keys = SIZE_MAX, .bytes = SIZE_MAX}, out);
    assert(rc != MVCC_MORE_WORK);
    if (rc == 0) {
        mvcc_cursor_append_end(cursor, out);
    }
    mvcc_cursor_destroy(&cursor);
    return rc;
}
