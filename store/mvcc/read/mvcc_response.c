/* The literal bytes are one buffer. Items are the things between them whose bytes are not known yet: reads, and the
 * headers of fields that contain reads. They are kept in the order of their bytes in the message. */
#include "store/mvcc/read/mvcc_response.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "store/mvcc/read/mvcc_rest.h"

enum { OPEN_ROWS = 8 /* opening a cursor takes about as long as reading this many rows */ };

typedef enum { ITEM_FIELD, ITEM_RANGE, ITEM_PREVIOUS, ITEM_LEASE_KEYS } response_item_kind_t;

typedef struct {
    response_item_kind_t kind;
    size_t offset;  /* the number of literal bytes before it */
    size_t size;    /* of its own bytes; for a field, of the tag and the length */
    size_t kept;    /* how many of them the first pass has kept */
    uint32_t field; /* all but ITEM_RANGE */
    mvcc_place_t place;
    int64_t count;      /* ITEM_PREVIOUS */
    int64_t lease;      /* ITEM_LEASE_KEYS */
    size_t len;         /* ITEM_FIELD: of the content; only its literal bytes until it is sized */
    size_t inner_items; /* ITEM_FIELD */
    mvcc_range_t range; /* ITEM_RANGE: its slices point into `interval_bytes` */
    uint8_t *interval_bytes;
} response_item_t;

/* A read in progress. */
typedef struct {
    mvcc_cursor_t *cursor; /* ITEM_RANGE */
    int64_t next;          /* ITEM_PREVIOUS: the number of changes that are done */
    mvcc_rest_t rest;      /* ITEM_PREVIOUS */
    buf_t next_key;        /* ITEM_LEASE_KEYS */
} response_read_t;

typedef struct {
    shared_t *store;
    kv_snapshot_t *snapshot;
} response_pin_t;

struct mvcc_response {
    buf_t literal;
    response_item_t *items;
    size_t count, capacity;
    size_t bytes_max;
    api_error_t too_large;
    shared_t *pin; /* response_pin_t, or NULL */
    const kv_reader_t *reader;
    mvcc_head_t head;

    size_t next; /* the item that is being prepared or emitted */
    /* The first pass keeps the bytes of reads until it has enough. The read that it was in stays open, and is the first
     * that the second pass continues. Later reads are only measured. */
    buf_t kept;
    bool has_kept_enough;
    size_t open_item;
    response_read_t read;
    mvcc_cursor_t *measured_cursor; /* of a later range */
    int64_t measured_changes;
    buf_t measured_key;
    size_t size; /* of the prepared items; finally of the whole message */
    bool is_prepared;
    size_t sent, literal_sent, kept_sent, item_sent;
};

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

/* ---- describing ---- */

buf_t *mvcc_response_literal(mvcc_response_t *self)
{
    return &self->literal;
}

static void insert_item(mvcc_response_t *self, size_t index, const response_item_t *item)
{
    assert(!self->reader);
    self->items = xgrow(self->items, &self->capacity, self->count + 1, sizeof *item);
    memmove(self->items + index + 1, self->items + index, (self->count - index) * sizeof *item);
    self->items[index] = *item;
    self->count++;
}

void mvcc_response_add_range(mvcc_response_t *self, const mvcc_range_t *range, mvcc_place_t place)
{
    response_item_t item = {
        .kind = ITEM_RANGE, .offset = self->literal.len, .place = place, .range = *range};
    item.interval_bytes = xmalloc(range->interval.key.len + range->interval.range_end.len + 1);
    item.range.interval = mvcc_interval_copy(&range->interval, item.interval_bytes);
    insert_item(self, self->count, &item);
}

void mvcc_response_add_previous(mvcc_response_t *self, uint32_t field, mvcc_place_t first,
                                int64_t count)
{
    response_item_t item = {.kind = ITEM_PREVIOUS,
                            .offset = self->literal.len,
                            .field = field,
                            .place = first,
                            .count = count};
    insert_item(self, self->count, &item);
}

void mvcc_response_add_lease_keys(mvcc_response_t *self, uint32_t field, int64_t lease)
{
    response_item_t item = {
        .kind = ITEM_LEASE_KEYS, .offset = self->literal.len, .field = field, .lease = lease};
    insert_item(self, self->count, &item);
}

mvcc_response_mark_t mvcc_response_mark(const mvcc_response_t *self)
{
    return (mvcc_response_mark_t){.offset = self->literal.len, .items = self->count};
}

static size_t header_size(uint32_t field, size_t len)
{
    return varint_size((uint64_t)field << 3) + varint_size(len);
}

void mvcc_response_enclose(mvcc_response_t *self, mvcc_response_mark_t mark, uint32_t field)
{
    buf_t *literal = &self->literal;
    size_t len = literal->len - mark.offset;
    if (self->count > mark.items) {
        response_item_t item = {.kind = ITEM_FIELD,
                                .offset = mark.offset,
                                .field = field,
                                .len = len,
                                .inner_items = self->count - mark.items};
        insert_item(self, mark.items, &item);
        return;
    }
    size_t header_len = header_size(field, len);
    buf_reserve(literal, header_len);
    uint8_t *start = literal->data + mark.offset;
    memmove(start + header_len, start, len);
    start += varint_write(start, (uint64_t)field << 3 | 2);
    varint_write(start, len);
    buf_advance(literal, header_len);
}

bool mvcc_response_has_reads(const mvcc_response_t *self)
{
    return self->count > 0;
}

bool mvcc_response_sorts(const mvcc_response_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        const mvcc_range_t *range = &self->items[i].range;
        if (range->interval.range_end.len && range->limit != 1 && !range->count_only &&
            (range->sort_target != SORT_KEY || range->sort_order == SORT_DESCEND)) {
            return true;
        }
    }
    return false;
}

void mvcc_response_limit(mvcc_response_t *self, size_t bytes_max, api_error_t error)
{
    self->bytes_max = bytes_max;
    self->too_large = error;
}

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
    size_t size = header_size(pass->item->field, key.len) + key.len;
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
            item->size = header_size(item->field, item->len);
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
