/* Produces the bytes of a described response, in slices. */
#include "store/mvcc/read/mvcc_response.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "store/mvcc/read/mvcc_response_private.h"

enum { OPEN_ROWS = 8 /* opening a cursor takes about as long as reading this many rows */ };

typedef struct {
    shared_t *store;
    kv_snapshot_t *snapshot;
} response_pin_t;

mvcc_response_t *mvcc_response_new(void)
{
    mvcc_response_t *self = xmalloc(sizeof *self);
    *self = (mvcc_response_t){.bytes_max = SIZE_MAX};
    return self;
}

static void close_read(response_read_t *read)
{
    mvcc_cursor_destroy(&read->cursor);
    buf_deinit(&read->next_key);
    *read = (response_read_t){0};
}

void mvcc_response_destroy(mvcc_response_t **self_p)
{
    mvcc_response_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    close_read(&self->read);
    mvcc_cursor_destroy(&self->measured_cursor);
    shared_unref(&self->pin);
    for (size_t i = 0; i < self->count; i++) {
        free(self->items[i].interval_bytes);
    }
    free(self->items);
    buf_deinit(&self->measured_key);
    buf_deinit(&self->literal);
    buf_deinit(&self->kept);
    free(self);
}

/* ---- the reader ---- */

void mvcc_response_bind(mvcc_response_t *self, const kv_reader_t *reader, const mvcc_head_t *head)
{
    assert(!self->reader);
    self->reader = reader;
    self->head = *head;
    self->size = self->literal.len;
}

static void destroy_pin(void *object)
{
    response_pin_t *pin = object;
    kv_snapshot_destroy(&pin->snapshot);
    shared_unref(&pin->store);
    free(pin);
}

void mvcc_response_pin(mvcc_response_t *self, shared_t *store, const mvcc_head_t *head)
{
    response_pin_t *pin = xmalloc(sizeof *pin);
    *pin = (response_pin_t){shared_ref(store), kv_snapshot_new(shared_object(store))};
    self->pin = shared_new(pin, destroy_pin);
    mvcc_response_bind(self, kv_snapshot_reader(pin->snapshot), head);
}

void mvcc_response_share_pin(mvcc_response_t *self, const mvcc_response_t *pinned)
{
    self->pin = shared_ref(pinned->pin);
    mvcc_response_bind(self, pinned->reader, &pinned->head);
}

static bool is_readable(const mvcc_response_t *self, const mvcc_head_t *head)
{
    for (size_t i = self->is_prepared ? self->next : 0; i < self->count; i++) {
        const response_item_t *item = &self->items[i];
        int64_t oldest = item->range.revision > 0 ? item->range.revision : item->place.revision - 1;
        if (item->kind == ITEM_LEASE_KEYS ||
            (item->kind != ITEM_FIELD && oldest < head->compacted)) {
            return false;
        }
    }
    return head->revision >= self->head.revision;
}

bool mvcc_response_move(mvcc_response_t *self, const kv_reader_t *reader, const mvcc_head_t *head)
{
    mvcc_cursor_t *cursors[] = {self->read.cursor, self->measured_cursor};
    enum { CURSORS = sizeof cursors / sizeof *cursors };
    bool can_move = is_readable(self, head);
    for (size_t i = 0; can_move && i < CURSORS; i++) {
        can_move = !cursors[i] || mvcc_cursor_can_move(cursors[i], reader);
    }
    if (!can_move || !mvcc_rest_move(&self->read.rest, reader)) {
        return false;
    }
    for (size_t i = 0; i < CURSORS; i++) {
        if (cursors[i]) {
            mvcc_cursor_move(cursors[i], reader, head);
        }
    }
    shared_unref(&self->pin);
    self->reader = reader;
    self->head = *head;
    return true;
}

bool mvcc_response_is_counting(const mvcc_response_t *self)
{
    return mvcc_cursor_is_counting(self->read.cursor) ||
           mvcc_cursor_is_counting(self->measured_cursor);
}

void mvcc_response_close_iterators(mvcc_response_t *self)
{
    if (self->read.cursor) {
        mvcc_cursor_close_walk(self->read.cursor);
    }
    if (self->measured_cursor) {
        mvcc_cursor_close_walk(self->measured_cursor);
    }
}

/* ---- reads ---- */

/* Gets a row of the log in either layout. *value may own what *row points to. */
static int get_change(const kv_reader_t *reader, mvcc_position_t at, kv_value_t *value,
                      mvcc_log_row_t *row)
{
    *value = (kv_value_t){0};
    int rc = mvcc_log_row_get(reader, at, row);
    if (rc != KV_ABSENT) {
        return rc;
    }
    buf_t key = {0};
    mvcc_key_log(&key, at);
    rc = kv_get(reader, buf_slice(&key), value);
    buf_deinit(&key);
    return rc ? rc : mvcc_log_row_parse(kv_value_slice(value), row);
}

/* A read after the last change of its revision is an ordinary read of that revision, which may need no history. */
static int open_cursor(const mvcc_response_t *self, const response_item_t *item,
                       mvcc_cursor_t **cursor_p)
{
    mvcc_position_t at = {.main = item->place.revision, .sub = item->place.sub};
    if (item->range.revision > 0) {
        at = mvcc_end_of(item->range.revision);
    } else if (at.sub == 0) {
        at = mvcc_end_of(at.main - 1);
    } else {
        kv_value_t value;
        mvcc_log_row_t row;
        int rc = get_change(self->reader, at, &value, &row);
        kv_value_deinit(&value);
        if (rc < 0) {
            return rc;
        }
        at.sub = rc == KV_ABSENT ? MVCC_SUB_MAX : at.sub - 1;
    }
    *cursor_p = mvcc_cursor_new_at(self->reader, &self->head, &item->range, at);
    return 0;
}

/* Finds the key-value pair that a change has superseded, and appends it to `out`. If `out` is NULL, only adds its size
 * to the item's. */
static int take_previous(mvcc_response_t *self, response_item_t *item, int64_t index,
                         mvcc_budget_t *budget, buf_t *out)
{
    mvcc_position_t at = {.main = item->place.revision, .sub = item->place.sub + index};
    kv_value_t change_value;
    kv_value_t value = {0};
    mvcc_log_row_t change = {0};
    mvcc_log_row_t old;
    mvcc_record_t record = {0};
    int rc = get_change(self->reader, at, &change_value, &change);
    if (rc == 0 && change.has_superseded) {
        rc = out ? KV_ABSENT
                 : mvcc_log_row_peek(self->reader, (kv_place_t){0}, change.superseded, &old);
        if (rc == 0) {
            record.wire = old.wire;
        } else if (rc == KV_ABSENT) {
            rc = mvcc_record_at(self->reader, change.key, change.superseded, &value, &record);
        }
        if (rc == 0 && out) {
            mvcc_rest_begin(&self->read.rest, out, item->field, change.key, &record, record.in_log,
                            &budget->bytes);
        } else if (rc == 0) {
            item->size += mvcc_kv_field_size(change.key, record.wire);
        }
    }
    mvcc_spend(&budget->keys, mvcc_log_row_cost(change.kv));
    kv_value_deinit(&value);
    kv_value_deinit(&change_value);
    return rc == KV_ABSENT ? KV_ECORRUPT : rc;
}

static int read_previous(mvcc_response_t *self, response_item_t *item, mvcc_budget_t *budget,
                         buf_t *out)
{
    response_read_t *read = &self->read;
    int rc = mvcc_rest_append(&read->rest, out, &budget->bytes);
    while (rc == 0 && read->rest.len == 0) {
        if (read->next == item->count) {
            return 0;
        }
        if (budget->keys == 0 || budget->bytes == 0) {
            break;
        }
        rc = take_previous(self, item, read->next++, budget, out);
    }
    return rc ? rc : MVCC_MORE_WORK;
}

typedef struct {
    response_item_t *item;
    buf_t *next_key;
    mvcc_budget_t *budget;
    buf_t *out; /* NULL = only add the sizes to the item's */
} lease_keys_pass_t;

static int take_lease_key(void *context, slice_t key)
{
    const lease_keys_pass_t *pass = context;
    if (pass->budget->keys == 0 || (pass->out && pass->budget->bytes == 0)) {
        buf_append(pass->next_key, key.data, key.len);
        return MVCC_MORE_WORK;
    }
    size_t size = field_header_size(pass->item->field, key.len) + key.len;
    mvcc_spend(&pass->budget->keys, 1);
    if (pass->out) {
        buf_field_bytes(pass->out, pass->item->field, key);
        mvcc_spend(&pass->budget->bytes, size);
    } else {
        pass->item->size += size;
    }
    return 0;
}

static int read_lease_keys(const mvcc_response_t *self, lease_keys_pass_t pass)
{
    buf_t from = *pass.next_key;
    *pass.next_key = (buf_t){0};
    int rc =
        mvcc_lease_keys(self->reader, pass.item->lease, buf_slice(&from), take_lease_key, &pass);
    buf_deinit(&from);
    return rc;
}

/* Appends the next bytes of a read. Returns 0 at its end, MVCC_MORE_WORK or < 0. */
static int read_item(mvcc_response_t *self, response_item_t *item, mvcc_budget_t *budget,
                     buf_t *out)
{
    if (item->kind == ITEM_PREVIOUS) {
        return read_previous(self, item, budget, out);
    }
    if (item->kind == ITEM_LEASE_KEYS) {
        return read_lease_keys(self, (lease_keys_pass_t){item, &self->read.next_key, budget, out});
    }
    int rc = self->read.cursor ? 0 : open_cursor(self, item, &self->read.cursor);
    rc = rc ? rc : mvcc_cursor_run(self->read.cursor, budget, out);
    if (rc == 0) {
        mvcc_cursor_append_end(self->read.cursor, out);
        mvcc_spend(&budget->keys, OPEN_ROWS);
    }
    return rc;
}

/* ---- preparing ---- */

static int measure_item(mvcc_response_t *self, response_item_t *item, mvcc_budget_t *budget)
{
    if (item->kind == ITEM_RANGE) {
        mvcc_cursor_t **cursor_p =
            self->next == self->open_item ? &self->read.cursor : &self->measured_cursor;
        int rc = *cursor_p ? 0 : open_cursor(self, item, cursor_p);
        rc = rc ? rc : mvcc_cursor_measure(*cursor_p, &budget->keys, &item->size);
        if (rc == 0) {
            mvcc_cursor_destroy(&self->measured_cursor);
            mvcc_spend(&budget->keys, OPEN_ROWS);
        }
        return rc;
    }
    if (item->kind == ITEM_LEASE_KEYS) {
        return read_lease_keys(self, (lease_keys_pass_t){item, &self->measured_key, budget, NULL});
    }
    while (self->measured_changes < item->count) {
        int rc = budget->keys ? take_previous(self, item, self->measured_changes++, budget, NULL)
                              : MVCC_MORE_WORK;
        if (rc) {
            return rc;
        }
    }
    self->measured_changes = 0;
    return 0;
}

static int keep_item(mvcc_response_t *self, response_item_t *item, size_t room,
                     mvcc_budget_t *budget)
{
    mvcc_budget_t part = {.keys = budget->keys,
                          .bytes = room < budget->bytes ? room : budget->bytes};
    size_t before = self->kept.len;
    int rc = read_item(self, item, &part, &self->kept);
    item->kept += self->kept.len - before;
    budget->keys = part.keys;
    mvcc_spend(&budget->bytes, self->kept.len - before);
    if (rc == 0) {
        item->size = item->kept;
        close_read(&self->read);
    }
    return rc;
}

static int prepare_item(mvcc_response_t *self, response_item_t *item, size_t keep_bytes,
                        mvcc_budget_t *budget)
{
    if (item->kind == ITEM_FIELD) {
        return 0;
    }
    if (budget->keys == 0) {
        return MVCC_MORE_WORK;
    }
    if (!self->has_kept_enough && self->kept.len < keep_bytes) {
        int rc = keep_item(self, item, keep_bytes - self->kept.len, budget);
        if (rc != MVCC_MORE_WORK || self->kept.len < keep_bytes) {
            return rc;
        }
    }
    if (!self->has_kept_enough) {
        self->has_kept_enough = true;
        self->open_item = self->next;
    }
    return measure_item(self, item, budget);
}

/* Goes backwards, so that the size of an inner field's header is known before it is needed. */
static void size_fields(mvcc_response_t *self)
{
    for (size_t i = self->count; i-- > 0;) {
        response_item_t *item = &self->items[i];
        if (item->kind == ITEM_FIELD) {
            for (size_t inner = 1; inner <= item->inner_items; inner++) {
                item->len += item[inner].size;
            }
            item->size = field_header_size(item->field, item->len);
            self->size += item->size;
        }
    }
}

int mvcc_response_prepare(mvcc_response_t *self, size_t keep_bytes, mvcc_budget_t *budget)
{
    assert(self->reader);
    for (; !self->is_prepared && self->next < self->count; self->next++) {
        response_item_t *item = &self->items[self->next];
        int rc = prepare_item(self, item, keep_bytes, budget);
        if (rc >= 0 && self->size + item->size > self->bytes_max) {
            return (int)self->too_large;
        }
        if (rc) {
            return rc;
        }
        self->size += item->size;
    }
    if (!self->is_prepared) {
        size_fields(self);
        self->is_prepared = true;
        self->next = 0;
    }
    return self->size > self->bytes_max ? (int)self->too_large : 0;
}

size_t mvcc_response_size(const mvcc_response_t *self)
{
    assert(self->is_prepared);
    return self->size;
}

size_t mvcc_response_held_bytes(const mvcc_response_t *self)
{
    return self->kept.len + (self->read.cursor ? mvcc_cursor_held_bytes(self->read.cursor) : 0) +
           (self->measured_cursor ? mvcc_cursor_held_bytes(self->measured_cursor) : 0);
}

/* ---- emitting ---- */

/* Appends up to `len` bytes of `from`, starting at *offset, which it advances. */
static void emit_stored(const buf_t *from, size_t *offset, size_t len, mvcc_budget_t *budget,
                        buf_t *out)
{
    len = len < budget->bytes ? len : budget->bytes;
    if (len) {
        buf_append(out, from->data + *offset, len);
        *offset += len;
        budget->bytes -= len;
    }
}

/* Sizes come from rows whose checksums were not verified, so the bytes must confirm them. */
static int emit_item(mvcc_response_t *self, response_item_t *item, mvcc_budget_t *budget,
                     buf_t *out)
{
    size_t before = out->len;
    int rc = 0;
    bool has_ended = false;
    if (item->kind == ITEM_FIELD) {
        buf_field_header(out, item->field, item->len);
        mvcc_spend(&budget->bytes, item->size);
    } else if (self->item_sent < item->kept) {
        emit_stored(&self->kept, &self->kept_sent, item->kept - self->item_sent, budget, out);
        if (self->kept_sent == self->kept.len) {
            buf_deinit(&self->kept);
        }
    } else if (self->item_sent < item->size) {
        rc = read_item(self, item, budget, out);
        has_ended = rc == 0;
    }
    self->item_sent += out->len - before;
    if (rc < 0) {
        return rc;
    }
    if (self->item_sent != item->size) {
        return has_ended || self->item_sent > item->size ? KV_ECORRUPT : rc;
    }
    if (self->has_kept_enough && self->next >= self->open_item) {
        close_read(&self->read);
    }
    self->item_sent = 0;
    self->next++;
    return 0;
}

int mvcc_response_emit(mvcc_response_t *self, mvcc_budget_t *budget, buf_t *out)
{
    assert(self->is_prepared);
    int rc = 0;
    while (rc == 0 && self->sent < self->size) {
        if (budget->keys == 0 || budget->bytes == 0) {
            return MVCC_MORE_WORK;
        }
        size_t before = out->len;
        size_t end = self->next < self->count ? self->items[self->next].offset : self->literal.len;
        if (self->literal_sent < end) {
            emit_stored(&self->literal, &self->literal_sent, end - self->literal_sent, budget, out);
        } else {
            rc = emit_item(self, &self->items[self->next], budget, out);
        }
        self->sent += out->len - before;
    }
    return rc;
}
