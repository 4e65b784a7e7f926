/* History as events: the rows of the log, in order. What they do not hold, below feature level 2, is in latest or
 * history. */
#include "store/mvcc/mvcc_internal.h"

#include "messages/errors.h"
#include "messages/field_numbers.h"

typedef struct {
    const kv_reader_t *reader;
    const mvcc_head_t *head;
    const mvcc_interval_t *interval;
    bool want_prev;
    mvcc_select_fn select; /* NULL: the interval and want_prev decide */
    mvcc_event_fn fn;
    void *context;
    buf_t stored; /* scratch: a stored key */
    buf_t kv, prev_kv;
    kv_value_t decompressed;
} scan_t;

static bool is_selected(scan_t *self, mvcc_position_t at, const mvcc_log_row_t *row)
{
    if (!self->select) {
        return mvcc_interval_contains(self->interval, row->key);
    }
    mvcc_selection_t selection = self->select(self->context, at.main, row->key, row->is_delete);
    self->want_prev = selection == MVCC_DELIVER_WITH_PREVIOUS;
    return selection != MVCC_SKIP;
}

/* The KeyValue of a record that was written at `at`. KV_ABSENT when it is gone. */
static int superseded_kv(scan_t *self, slice_t key, mvcc_position_t at, buf_t *out)
{
    kv_value_t value;
    mvcc_record_t record;
    int rc = mvcc_record_at(self->reader, key, at, &value, &record);
    if (rc == 0) {
        mvcc_kv_append(out, key, record.wire);
        kv_value_deinit(&value);
    }
    return rc;
}

/* The KeyValue that a put at `at` wrote: still the latest, or superseded meanwhile. */
static int written_kv(scan_t *self, slice_t key, mvcc_position_t at, buf_t *out)
{
    kv_value_t value = {0};
    mvcc_record_t record;
    int rc = mvcc_get_revisions(self->reader, key, &value, &record);
    if (rc == 0) {
        bool same = record.mod_revision == at.main && record.sub == at.sub;
        if (same) {
            mvcc_kv_append(out, key, record.wire);
        }
        kv_value_deinit(&value);
        if (same) {
            return 0;
        }
    }
    return rc < 0 ? rc : superseded_kv(self, key, at, out);
}

/* The key at a revision, by the walk that ranges use. 0 with the record, which is good as long as the walk; KV_ABSENT;
 * < 0. */
static int key_at(scan_t *self, mvcc_walk_t *walk, slice_t key, int64_t revision,
                  mvcc_record_t *record)
{
    mvcc_head_t head = {.revision = INT64_MAX}; /* whatever it is: an old one */
    mvcc_interval_t interval = {.key = key};
    size_t rows_left = SIZE_MAX;
    slice_t found;
    mvcc_walk_interval(walk, self->reader, &head, revision, &interval);
    return mvcc_walk_next(walk, &rows_left, &found, record);
}

/* The key's newest row of history that is not newer than `at`. */
static int newest_in_history(scan_t *self, slice_t key, mvcc_position_t at, mvcc_position_t *found)
{
    mvcc_key_history(&self->stored, key, at);
    kv_iter_t *iter = kv_iter_new(self->reader);
    iter->ops->seek(iter, buf_slice(&self->stored));
    mvcc_key_history_first(&self->stored, key);
    int rc = mvcc_iter_error(iter);
    if (rc == 0 && iter->ops->valid(iter) &&
        slice_starts_with(iter->ops->key(iter), buf_slice(&self->stored))) {
        rc = mvcc_history_position(iter->ops->key(iter), found);
    }
    kv_iter_destroy(&iter);
    return rc;
}

/* Of several changes to one key in the compacted revision itself only the last survives. That is the key's record then,
 * or a tombstone in history. 1 = this one was followed by another, 0, < 0. */
static int followed_in_revision(scan_t *self, slice_t key, mvcc_position_t at)
{
    mvcc_walk_t walk;
    mvcc_record_t record;
    mvcc_position_t newest = at;
    int rc = key_at(self, &walk, key, at.main, &record);
    if (rc == 0 && record.mod_revision == at.main && record.sub > at.sub) {
        newest.sub = record.sub;
    }
    mvcc_walk_deinit(&walk);
    if (rc >= 0 && newest.sub == at.sub) {
        rc = newest_in_history(self, key, (mvcc_position_t){.main = at.main, .sub = UINT32_MAX},
                               &newest);
    }
    return rc < 0 ? rc : newest.main == at.main && newest.sub > at.sub;
}

/* A transaction changed the key twice: what it was before the transaction. */
static int before_revision(scan_t *self, slice_t key, int64_t revision, buf_t *out)
{
    mvcc_walk_t walk;
    mvcc_record_t record;
    int rc = key_at(self, &walk, key, revision - 1, &record);
    rc = rc ? rc : mvcc_record_load(self->reader, &walk.value, &record);
    if (rc == 0) {
        mvcc_kv_append(out, key, record.wire);
    }
    mvcc_walk_deinit(&walk);
    return rc < 0 ? rc : 0;
}

/* The record before the revision, as etcd shows it: a put that creates the key has none. */
static int previous_kv(scan_t *self, mvcc_position_t at, const mvcc_log_row_t *row)
{
    if (row->superseded.main < at.main) {
        return superseded_kv(self, row->key, row->superseded, &self->prev_kv);
    }
    if (!row->is_delete) {
        kv_value_t value = {0};
        mvcc_record_t record;
        int rc = mvcc_record_at(self->reader, row->key, row->superseded, &value, &record);
        bool created = rc == 0 && record.create_revision == at.main;
        kv_value_deinit(&value);
        if (rc || created) {
            return rc;
        }
    }
    return before_revision(self, row->key, at.main, &self->prev_kv);
}

/* A row that holds no KeyValue. */
static int look_up_kv(scan_t *self, mvcc_position_t at, const mvcc_log_row_t *row)
{
    if (!row->is_delete) {
        return written_kv(self, row->key, at, &self->kv);
    }
    buf_field_bytes(&self->kv, PB_KEY_VALUE_KEY, row->key);
    buf_field_u64(&self->kv, PB_KEY_VALUE_MOD_REVISION, (uint64_t)at.main);
    return 0;
}

static int deliver(scan_t *self, mvcc_position_t at, mvcc_log_row_t *row)
{
    if (at.main == self->head->compacted) {
        int rc = followed_in_revision(self, row->key, at);
        if (rc) {
            return rc < 0 ? rc : 0;
        }
    }
    buf_clear(&self->kv);
    buf_clear(&self->prev_kv);
    int rc =
        row->has_kv ? mvcc_log_row_decompress(row, &self->decompressed) : look_up_kv(self, at, row);
    /* What was superseded at the compacted revision is compacted, whether deleted yet or not. */
    if (rc == 0 && self->want_prev && row->has_superseded && at.main > self->head->compacted) {
        rc = previous_kv(self, at, row);
    }
    if (rc) {
        return rc == KV_ABSENT ? KV_ECORRUPT : rc;
    }
    mvcc_event_t event = {
        .is_delete = row->is_delete,
        .revision = at.main,
        .sub = at.sub,
        .time_ms = row->time_ms,
        .author = row->author,
        .removal = row->removal,
        .key = row->key,
        .kv = row->has_kv ? row->kv : buf_slice(&self->kv),
        .prev_kv = buf_slice(&self->prev_kv),
    };
    return self->fn(self->context, &event);
}

/* Reads log rows up to revision `to`, and about `max_rows` of them: to the end of the revision, or not.
 * *next becomes the place of the first row that is left. */
typedef struct {
    int64_t to;
    size_t max_rows;
    bool whole_revisions;
} scan_bounds_t;

static int scan_log(scan_t *self, kv_iter_t *iter, const scan_bounds_t *bounds,
                    mvcc_position_t *next)
{
    int64_t last = 0;
    for (size_t rows = 0; iter->ops->valid(iter); iter->ops->next(iter)) {
        slice_t stored = iter->ops->key(iter);
        mvcc_position_t at = {.main = INT64_MAX};
        int rc = mvcc_in_column(stored, COLUMN_LOG) ? mvcc_log_key_parse(stored, &at) : 0;
        if (rc) {
            return rc;
        }
        if (at.main > bounds->to) {
            break;
        }
        *next = at;
        if (rows >= bounds->max_rows && (!bounds->whole_revisions || at.main != last)) {
            return 0;
        }
        last = at.main;
        mvcc_log_row_t row;
        rc = mvcc_log_row_parse(iter->ops->value(iter), &row);
        rows += mvcc_log_row_cost(row.compressed.len ? row.kv : iter->ops->value(iter));
        if (rc == 0 && is_selected(self, at, &row)) {
            rc = deliver(self, at, &row);
        }
        if (rc) {
            return rc;
        }
    }
    *next = (mvcc_position_t){.main = bounds->to + 1};
    return mvcc_iter_error(iter);
}

static int scan_from(scan_t *self, mvcc_position_t from, const scan_bounds_t *bounds,
                     mvcc_position_t *next)
{
    buf_t seek = {0};
    mvcc_key_log(&seek, from);
    kv_iter_t *iter = kv_iter_new(self->reader);
    iter->ops->seek(iter, buf_slice(&seek));
    int rc = scan_log(self, iter, bounds, next);
    kv_iter_destroy(&iter);
    buf_deinit(&seek);
    buf_deinit(&self->stored);
    buf_deinit(&self->kv);
    buf_deinit(&self->prev_kv);
    kv_value_deinit(&self->decompressed);
    return rc;
}

static int scan_places(scan_t *self, mvcc_place_t *from, const scan_bounds_t *bounds)
{
    if (from->revision < self->head->compacted) {
        return API_COMPACTED;
    }
    mvcc_position_t next = {.main = from->revision, .sub = from->sub};
    int rc = scan_from(self, next, bounds, &next);
    if (rc >= 0) {
        *from = (mvcc_place_t){.revision = next.main, .sub = next.sub};
    }
    return rc;
}

int mvcc_events_from(const kv_reader_t *reader, const mvcc_head_t *head, mvcc_place_t *from,
                     int64_t to, const mvcc_interval_t *interval, bool want_prev, size_t max_rows,
                     mvcc_event_fn fn, void *context)
{
    scan_t self = {
        .reader = reader,
        .head = head,
        .interval = interval,
        .want_prev = want_prev,
        .fn = fn,
        .context = context,
    };
    return scan_places(&self, from, &(scan_bounds_t){.to = to, .max_rows = max_rows});
}

int mvcc_events_selected(const kv_reader_t *reader, const mvcc_head_t *head, mvcc_place_t *from,
                         int64_t to, size_t max_rows, mvcc_select_fn select, mvcc_event_fn fn,
                         void *context)
{
    scan_t self = {.reader = reader, .head = head, .select = select, .fn = fn, .context = context};
    scan_bounds_t bounds = {.to = to, .max_rows = max_rows, .whole_revisions = true};
    return scan_places(&self, from, &bounds);
}

/* ---- deletions alone: each has left a tombstone in history ---- */

static int deliver_tombstone(scan_t *self, mvcc_position_t at)
{
    mvcc_log_row_t row;
    int rc = mvcc_log_row_get(self->reader, at, &row);
    return rc ? (rc == KV_ABSENT ? 0 : rc) : deliver(self, at, &row);
}

/* From the iterator's place on. `key` is scratch. */
static int scan_tombstones(scan_t *self, kv_iter_t *iter, const scan_bounds_t *bounds, int64_t from,
                           buf_t *key, buf_t *place)
{
    for (size_t rows = 0; iter->ops->valid(iter); rows++) {
        slice_t stored = iter->ops->key(iter);
        mvcc_position_t at;
        if (!mvcc_in_column(stored, COLUMN_HISTORY)) {
            break;
        }
        int rc = mvcc_history_parse(stored, key, &at);
        if (rc || !mvcc_interval_contains(self->interval, buf_slice(key))) {
            buf_clear(place);
            return rc;
        }
        buf_clear(place);
        buf_append(place, stored.data, stored.len);
        if (rows == bounds->max_rows) {
            return 0;
        }
        if (at.main < from) { /* and so are all that follow of this key */
            mvcc_key_history_behind(&self->stored, buf_slice(key));
            iter->ops->seek(iter, buf_slice(&self->stored));
            continue;
        }
        bool is_tombstone = iter->ops->value(iter).len == 0;
        rc = is_tombstone && at.main <= bounds->to ? deliver_tombstone(self, at) : 0;
        if (rc) {
            return rc;
        }
        iter->ops->next(iter);
    }
    buf_clear(place);
    return mvcc_iter_error(iter);
}

int mvcc_removals(const kv_reader_t *reader, const mvcc_head_t *head,
                  const mvcc_interval_t *interval, int64_t from, int64_t to, size_t max_rows,
                  mvcc_event_fn fn, void *context, buf_t *place)
{
    scan_t self = {
        .reader = reader,
        .head = head,
        .interval = interval,
        .want_prev = true,
        .fn = fn,
        .context = context,
    };
    buf_t key = {0};
    if (place->len == 0) {
        mvcc_key_history_first(place, interval->key);
    }
    int64_t kept = head->compacted + 1;
    scan_bounds_t bounds = {.to = to, .max_rows = max_rows};
    kv_iter_t *iter = kv_iter_new(reader);
    iter->ops->seek(iter, buf_slice(place));
    int rc = scan_tombstones(&self, iter, &bounds, from > kept ? from : kept, &key, place);
    kv_iter_destroy(&iter);
    buf_deinit(&key);
    buf_deinit(&self.stored);
    buf_deinit(&self.kv);
    buf_deinit(&self.prev_kv);
    kv_value_deinit(&self.decompressed);
    return rc;
}
