/* kv_leveldb_iter: iterates over LevelDB's rows and then over the record log's.
 *
 * A LevelDB iterator shows one fixed state. The caller usually knows which appended rows belong to that state. If not,
 * the iterator reads the hidden row. */
#include <assert.h>
#include <stdlib.h>

#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "store/kv/kv_leveldb_private.h"

typedef struct {
    kv_iter_t base;
    store_t *store;
    leveldb_iterator_t *it;
    bool valid;
    bool is_unchecked; /* moved without checking LevelDB's status */
    bool is_appended;  /* positioned on a row of the record log */
    bool tolerates_damage;
    bool scans;
    bool times_steps;
    int error;

    bool is_exact;              /* if false, `appended` may be one frame too new */
    appended_t appended;        /* column is 0 if there are no appended rows */
    record_log_view_t *records; /* NULL in that case */
    record_log_cursor_t *cursor;
    uint8_t key[KV_APPENDED_KEY_BYTES];
} store_iter_t;

/* ---- LevelDB's rows ---- */

/* LevelDB silently skips unreadable blocks, and reports them only in the iterator's status. */
static int iter_status(const store_iter_t *self)
{
    char *text = NULL;
    leveldb_iter_get_error(self->it, &text);
    return text ? store_fail(self->store, &text) : self->error;
}

static void iter_moved(store_iter_t *self)
{
    self->error = iter_status(self);
    self->is_unchecked = false;
    self->is_appended = false;
    self->valid = self->error == 0 && leveldb_iter_valid(self->it);
}

/* Reading the clock costs as much as a step, so steps are timed only after one seek in this many. It is a prime, so
 * that the clock's resolution does not bias the choice. */
enum { SEEKS_PER_SAMPLE = 31 };

static void report_if_slow(const store_iter_t *self, uint64_t began_us, uint64_t weight)
{
    uint64_t move_us = clock_monotonic_us() - began_us;
    if (move_us >= STORE_SLOW_MOVE_US) {
        store_gaps_note(self->store, self->it, weight * move_us);
    }
}

static void seek_row(store_iter_t *self, slice_t key)
{
    uint64_t began_us = clock_monotonic_us();
    self->times_steps = began_us % SEEKS_PER_SAMPLE == 0;
    leveldb_iter_seek(self->it, (const char *)key.data, key.len);
    iter_moved(self);
    if (!self->error) { /* skipping unreadable tables is slow too */
        report_if_slow(self, began_us, 1);
    }
}

static void next_row(const store_iter_t *self)
{
    uint64_t began_us = self->times_steps ? clock_monotonic_us() : 0;
    leveldb_iter_next(self->it);
    if (self->times_steps) {
        report_if_slow(self, began_us, SEEKS_PER_SAMPLE);
    }
}

/* The hidden row sorts first, so backward iteration ends there. */
static void stop_at_hidden(store_iter_t *self)
{
    size_t len = 0;
    self->valid = self->valid && leveldb_iter_key(self->it, &len)[0] != 0;
}

/* ---- appended rows ---- */

static void resolve_appended(store_iter_t *self)
{
    if (self->is_exact) {
        return;
    }
    slice_t key = appended_row_key();
    seek_row(self, key);
    self->appended = (appended_t){0};
    size_t len = 0;
    const char *found = self->valid ? leveldb_iter_key(self->it, &len) : NULL;
    if (found && slice_equal(slice(found, len), key)) {
        const char *row = leveldb_iter_value(self->it, &len);
        if (!appended_parse(&self->appended, slice(row, len))) {
            self->error = store_end_damaged(self->store);
        }
    }
    self->valid = false;
    self->is_exact = self->error == 0;
}

const appended_t *store_iter_appended(kv_iter_t *base)
{
    store_iter_t *self = (store_iter_t *)base;
    resolve_appended(self);
    return &self->appended;
}

const record_log_view_t *store_iter_records(const kv_iter_t *base)
{
    return ((const store_iter_t *)base)->records;
}

/* Creates the cursor if necessary. Returns false if there are no appended rows, or after an error. */
static bool has_cursor(store_iter_t *self)
{
    if (!self->cursor && self->records) {
        resolve_appended(self);
        if (self->appended.column && self->error == 0) {
            self->cursor = record_log_cursor_new(self->records, &self->appended.end);
            if (self->tolerates_damage) {
                record_log_cursor_tolerate_damage(self->cursor);
            }
            if (self->scans) {
                record_log_cursor_scan(self->cursor);
            }
        }
    }
    return self->cursor != NULL;
}

static void cursor_moved(store_iter_t *self)
{
    self->valid = self->is_appended = record_log_cursor_valid(self->cursor);
    if (self->valid) {
        appended_key(&self->appended, record_log_cursor_position(self->cursor), self->key);
        return;
    }
    self->error = record_log_cursor_error(self->cursor);
    if (self->error) {
        kv_fail_with(&self->store->kv, true, record_log_damage(self->store->records));
    }
}

static void seek_appended(store_iter_t *self, record_position_t at)
{
    self->valid = false;
    if (has_cursor(self)) {
        record_log_cursor_seek(self->cursor, at);
        cursor_moved(self);
    }
}

/* ---- the combined iterator ---- */

/* Moves to the first appended row if LevelDB's rows are exhausted. */
static void continue_with_appended(store_iter_t *self)
{
    if (!self->valid && self->error == 0 && self->records) {
        seek_appended(self, (record_position_t){0});
    }
}

static void iter_seek(kv_iter_t *base, slice_t key)
{
    store_iter_t *self = (store_iter_t *)base;
    record_position_t at;
    if (appended_seek_position(&self->appended, key, &at)) {
        self->is_unchecked = false;
        seek_appended(self, at);
        return;
    }
    seek_row(self, key.len && key.data[0] ? key : slice("\1", 1));
    continue_with_appended(self);
}

static void seek_last_row(store_iter_t *self)
{
    leveldb_iter_seek_to_last(self->it);
    iter_moved(self);
    stop_at_hidden(self);
}

static void iter_seek_last(kv_iter_t *base)
{
    store_iter_t *self = (store_iter_t *)base;
    self->valid = self->is_unchecked = false;
    if (has_cursor(self)) {
        record_log_cursor_last(self->cursor);
        cursor_moved(self);
    }
    if (!self->valid && self->error == 0) {
        seek_last_row(self);
    }
}

static void iter_next(kv_iter_t *base)
{
    store_iter_t *self = (store_iter_t *)base;
    assert(self->valid);
    if (self->is_appended) {
        record_log_cursor_next(self->cursor);
        cursor_moved(self);
        return;
    }
    next_row(self);
    iter_moved(self);
    continue_with_appended(self);
}

/* Like iter_next, but defers the status check, which costs as much as the move because it queries every child
 * iterator. */
static void iter_step(kv_iter_t *base)
{
    store_iter_t *self = (store_iter_t *)base;
    assert(self->valid);
    if (self->is_appended) {
        iter_next(base);
        return;
    }
    next_row(self);
    self->is_unchecked = true;
    if (!leveldb_iter_valid(self->it)) {
        iter_moved(self);
        continue_with_appended(self);
    }
}

static void iter_prev(kv_iter_t *base)
{
    store_iter_t *self = (store_iter_t *)base;
    assert(self->valid);
    if (!self->is_appended) {
        leveldb_iter_prev(self->it);
        iter_moved(self);
        stop_at_hidden(self);
        return;
    }
    record_log_cursor_prev(self->cursor);
    cursor_moved(self);
    if (!self->valid && self->error == 0) {
        seek_last_row(self);
    }
}

static bool iter_valid(const kv_iter_t *base)
{
    return ((const store_iter_t *)base)->valid;
}

static slice_t iter_key(const kv_iter_t *base)
{
    const store_iter_t *self = (const store_iter_t *)base;
    assert(self->valid);
    if (self->is_appended) {
        return slice(self->key, sizeof self->key);
    }
    size_t len = 0;
    const char *data = leveldb_iter_key(self->it, &len);
    return slice(data, len);
}

static slice_t iter_value(const kv_iter_t *base)
{
    const store_iter_t *self = (const store_iter_t *)base;
    assert(self->valid);
    if (self->is_appended) {
        return record_log_cursor_value(self->cursor);
    }
    size_t len = 0;
    const char *data = leveldb_iter_value(self->it, &len);
    return slice(data, len);
}

static int iter_error(const kv_iter_t *base)
{
    const store_iter_t *self = (const store_iter_t *)base;
    return self->is_unchecked ? iter_status(self) : self->error;
}

static void iter_destroy(kv_iter_t *base)
{
    store_iter_t *self = (store_iter_t *)base;
    record_log_cursor_destroy(&self->cursor);
    record_log_view_destroy(&self->records);
    store_destroy_iterator(self->store, self->it);
    free(self);
}

static void iter_tolerate_damage(kv_iter_t *base)
{
    ((store_iter_t *)base)->tolerates_damage = true;
}

static void iter_scan(kv_iter_t *base)
{
    store_iter_t *self = (store_iter_t *)base;
    self->scans = true;
    if (self->cursor) {
        record_log_cursor_scan(self->cursor);
    }
}

static const kv_iter_ops_t iter_ops = {
    .seek = iter_seek,
    .seek_last = iter_seek_last,
    .next = iter_next,
    .step = iter_step,
    .prev = iter_prev,
    .valid = iter_valid,
    .key = iter_key,
    .value = iter_value,
    .error = iter_error,
    .destroy = iter_destroy,
    .tolerate_damage = iter_tolerate_damage,
    .scan = iter_scan,
};

/* The record log is written before LevelDB, so a view created after the LevelDB iterator has every row that the
 * iterator can refer to. */
kv_iter_t *store_iter_new(store_t *store, const appended_t *appended, bool is_exact)
{
    store_iter_t *self = xcalloc(1, sizeof *self);
    self->base.ops = &iter_ops;
    self->store = store;
    self->it = leveldb_create_iterator(store->db, store->latest.options);
    self->is_exact = is_exact;
    if (appended && appended->column) {
        self->appended = *appended;
        self->records = record_log_view_new(store->records);
    }
    return &self->base;
}
