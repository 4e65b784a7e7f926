/* record_log_view: views, gets and cursors. Apart from reporting damage and requesting rows from the disk, reads write
 * to no shared memory but reference counts. */
#include "store/record_log/record_log_private.h"

#include <stdlib.h>

#include "base/xalloc.h"
#include "store/record_log/record_log_scan.h"

struct record_log_view {
    record_log_t *log;
    record_set_t *set;
    record_log_end_t end;
};

record_log_view_t *record_log_view_new(record_log_t *log)
{
    record_log_view_t *self = xmalloc(sizeof *self);
    mutex_lock(&log->lock);
    *self = (record_log_view_t){.log = log, .set = record_set_ref(log->set), .end = log->end};
    mutex_unlock(&log->lock);
    return self;
}

void record_log_view_destroy(record_log_view_t **self_p)
{
    record_log_view_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        record_set_unref(&self->set);
        free(self);
    }
}

record_log_end_t record_log_view_end(const record_log_view_t *self)
{
    return self->end;
}

static int damaged(const record_log_view_t *self, const record_file_t *file)
{
    return record_log_damaged(self->log, file->path, "a row or its index entry is invalid", NULL);
}

/* ---- gets ---- */

/* The page cache gets only what the process leaves. An eighth is set aside for LevelDB's tables, the program and the
 * kernel's own memory, because a log that is just too large already makes each miss evict hundreds of rows. */
static bool exceeds_memory(const record_log_t *log)
{
    uint64_t bytes = atomic_load_explicit(&log->bytes, memory_order_relaxed);
    uint64_t budget = log->memory ? log->memory->limit : 0; /* follows a limit that was raised */
    uint64_t limit = budget > log->memory_bytes ? budget : log->memory_bytes;
    return bytes + memory_used(log->memory) > limit - limit / 8;
}

/* Returns whether the row's last page is missing from a small table of recent requests, and adds it. The table spares
 * frequently read rows a system call. Its entries expire whenever requests have filled a quarter of the memory, because
 * their pages may be evicted soon. A wrong answer only costs time. */
static bool note_request(record_log_t *log, slice_t row)
{
    enum { PAGE_BITS = 12, EPOCHS_PER_MEMORY = 4, EPOCH_SHIFT = 24 };
    record_requested_t *table = atomic_load(&log->requested);
    if (!table) {
        record_requested_t *created = xcalloc(1, sizeof *created);
        if (atomic_compare_exchange_strong(&log->requested, &table, created)) {
            table = created;
        } else {
            free(created);
        }
    }
    uint64_t page = (uintptr_t)(row.data + row.len - 1) >> PAGE_BITS;
    uint64_t epoch = atomic_load(&table->bytes) * EPOCHS_PER_MEMORY / log->memory_bytes;
    uint32_t expected = (uint32_t)(page + (epoch << EPOCH_SHIFT));
    _Atomic uint32_t *tag =
        &table->tags[page * 0x9e3779b97f4a7c15u >> (64 - RECORD_REQUESTED_BITS)];
    if (atomic_load_explicit(tag, memory_order_relaxed) == expected) {
        return false;
    }
    atomic_store_explicit(tag, expected, memory_order_relaxed);
    atomic_fetch_add(&table->bytes, row.len + (1u << PAGE_BITS));
    return true;
}

/* A page fault reads the device's whole read-ahead window around the row. That warms the cache of a log that fits in
 * memory, but in a larger one it only evicts other rows. So the row is requested first, which also lets a range have
 * several reads in flight. Returns whether it was requested. */
static bool request_row(record_log_t *log, slice_t row)
{
    bool is_cold = row.len > 0 && note_request(log, row);
    if (is_cold) {
        io_read_ahead(log->io, row);
    }
    return is_cold;
}

int record_log_get(const record_log_view_t *self, record_position_t at, slice_t *value)
{
    const record_item_t *item = record_set_find(self->set, at);
    if (!item) {
        return KV_ABSENT;
    }
    if (exceeds_memory(self->log)) {
        request_row(self->log, record_file_row_bytes(item->file, at));
    }
    int rc = record_file_get(item->file, at, value);
    return rc == KV_ECORRUPT ? damaged(self, item->file) : rc;
}

/* A random row costs one cache miss in the index and several in the file. Each step covers all rows before the next one
 * begins, so that the CPU waits for their misses at the same time. */
void record_log_prefetch(const record_log_view_t *self, const record_position_t *at, size_t count,
                         kv_place_t *places)
{
    enum { LINE = 64, BYTES_MAX = 8 * LINE }; /* the hardware prefetches the rest of a longer row */
    assert(count <= KV_EXPECT_MAX);
    slice_t rows[KV_EXPECT_MAX];
    for (size_t i = 0; i < count; i++) {
        const record_item_t *item = record_set_find(self->set, at[i]);
        places[i] = (kv_place_t){.file = item ? item->file : NULL};
        if (item) {
            record_file_prefetch_index(item->file, at[i]);
        }
    }
    for (size_t i = 0; i < count; i++) {
        const record_file_t *file = places[i].file;
        rows[i] = file ? record_file_row_bytes(file, at[i]) : slice(NULL, 0);
        if (rows[i].len == 0) {
            places[i].file = NULL;
            continue;
        }
        places[i].offset = (uint64_t)(rows[i].data - file->data);
        places[i].is_cold = exceeds_memory(self->log) && request_row(self->log, rows[i]);
    }
    for (size_t offset = 0; offset < BYTES_MAX; offset += LINE) {
        for (size_t i = 0; i < count; i++) {
            if (rows[i].len > 0) {
                __builtin_prefetch(rows[i].data +
                                   (offset < rows[i].len ? offset : rows[i].len - 1));
            }
        }
    }
}

slice_t record_log_peek(kv_place_t place)
{
    return record_file_peek(place.file, place.offset);
}

int record_log_get_prefetched(const record_log_view_t *self, kv_place_t place, record_position_t at,
                              slice_t *value)
{
    int rc = record_file_get_prefetched(place.file, place.offset, at, value);
    return rc == KV_ECORRUPT ? damaged(self, place.file) : rc;
}

/* ---- cursors ---- */

struct record_log_cursor {
    const record_log_view_t *view;
    record_position_t last; /* later rows are not visible */
    bool sees_change;       /* whether the set's last deleting frame is visible */
    bool tolerates_damage;
    bool scans;
    record_scan_t scan;

    size_t item;
    record_extent_t extent; /* of the current file */
    record_slot_t slot;
    unsigned rows; /* in the slot's group */
    bool valid;
    int error;
    record_position_t position;
    slice_t value;
};

record_log_cursor_t *record_log_cursor_new(const record_log_view_t *view,
                                           const record_log_end_t *end)
{
    record_log_cursor_t *self = xcalloc(1, sizeof *self);
    self->view = view;
    self->last = end->last;
    self->sees_change = end->frame >= view->set->changed;
    return self;
}

void record_log_cursor_destroy(record_log_cursor_t **self_p)
{
    if (*self_p) {
        record_scan_deinit(&(*self_p)->scan);
    }
    free(*self_p);
    *self_p = NULL;
}

void record_log_cursor_tolerate_damage(record_log_cursor_t *self)
{
    self->tolerates_damage = true;
}

void record_log_cursor_scan(record_log_cursor_t *self)
{
    self->scans = true;
}

static const record_item_t *item_of(const record_log_cursor_t *self)
{
    return &self->view->set->items[self->item];
}

static void fail(record_log_cursor_t *self)
{
    self->valid = false;
    self->error = damaged(self->view, item_of(self)->file);
}

static bool is_deleted(const record_log_cursor_t *self)
{
    const record_item_t *item = item_of(self);
    return record_dead_has(self->sees_change ? item->now : item->before, self->slot);
}

static void enter_file(record_log_cursor_t *self, size_t item)
{
    self->item = item;
    self->extent = record_file_extent(item_of(self)->file);
}

/* Moves into an existing group. Returns false if it is damaged. */
static bool enter_group(record_log_cursor_t *self, uint64_t group)
{
    self->slot.group = group;
    self->rows = record_file_rows(item_of(self)->file, self->extent, group);
    if (self->rows == 0) {
        fail(self);
    }
    return self->rows > 0;
}

/* Loads the row in the current slot. */
static void load_row(record_log_cursor_t *self, bool scans)
{
    const record_file_t *file = item_of(self)->file;
    int rc = scans ? record_scan_row(&self->scan, file, self->extent, self->slot, &self->position,
                                     &self->value)
                   : record_file_row(file, self->slot, &self->position, &self->value);
    if (rc != 0) {
        if (!self->tolerates_damage) {
            fail(self);
            return;
        }
        self->position = record_file_position(file, self->slot);
        self->value = slice(NULL, 0);
        if (!file->trailer) {
            atomic_store(&self->view->log->damaged_file, file->first_frame);
        }
    }
    self->valid = record_position_compare(self->position, self->last) <= 0;
}

/* Advances to the first live row at or after the current slot, across groups and files. The slot may be one past the
 * end of its group. */
static void find_live_forward(record_log_cursor_t *self, bool scans)
{
    self->valid = false;
    for (;;) {
        if (self->slot.group < self->extent.groups && self->slot.row < self->rows) {
            if (!is_deleted(self)) {
                load_row(self, scans);
                return;
            }
            self->slot.row++;
            continue;
        }
        uint64_t group = self->slot.group + 1;
        if (group >= self->extent.groups) {
            do {
                if (self->item + 1 >= self->view->set->count) {
                    return;
                }
                enter_file(self, self->item + 1);
            } while (self->extent.groups == 0);
            group = 0;
        }
        self->slot.row = 0;
        if (!enter_group(self, group)) {
            return;
        }
    }
}

/* Moves to the last live row before the current slot. */
static void find_live_backward(record_log_cursor_t *self)
{
    self->valid = false;
    for (;;) {
        if (self->slot.row > 0) {
            self->slot.row--;
            if (!is_deleted(self)) {
                load_row(self, false);
                return;
            }
            continue;
        }
        uint64_t group = self->slot.group;
        while (group == 0) {
            if (self->item == 0) {
                return;
            }
            enter_file(self, self->item - 1);
            group = self->extent.groups;
        }
        if (!enter_group(self, group - 1)) {
            return;
        }
        self->slot.row = self->rows;
    }
}

/* Sets the slot to the first row at or after `at`, which may be past the end. Returns false if the index is damaged or
 * there is no file. */
static bool find(record_log_cursor_t *self, record_position_t at)
{
    const record_set_t *set = self->view->set;
    self->valid = false;
    self->error = 0;
    if (set->count == 0) {
        return false;
    }
    const record_item_t *item = record_set_find(set, at);
    enter_file(self, item ? (size_t)(item - set->items) : 0);
    if (record_file_seek(item_of(self)->file, self->extent, at, &self->slot) == KV_ECORRUPT) {
        fail(self);
        return false;
    }
    self->rows = 0;
    return self->slot.group >= self->extent.groups || enter_group(self, self->slot.group);
}

void record_log_cursor_seek(record_log_cursor_t *self, record_position_t at)
{
    if (find(self, at)) {
        find_live_forward(self, false);
    }
}

void record_log_cursor_last(record_log_cursor_t *self)
{
    if (find(self, record_position_next(self->last))) {
        find_live_backward(self);
    }
}

void record_log_cursor_next(record_log_cursor_t *self)
{
    assert(self->valid);
    self->slot.row++;
    find_live_forward(self, self->scans);
}

void record_log_cursor_prev(record_log_cursor_t *self)
{
    assert(self->valid);
    find_live_backward(self);
}

bool record_log_cursor_valid(const record_log_cursor_t *self)
{
    return self->valid;
}

record_position_t record_log_cursor_position(const record_log_cursor_t *self)
{
    assert(self->valid);
    return self->position;
}

slice_t record_log_cursor_value(const record_log_cursor_t *self)
{
    assert(self->valid);
    return self->value;
}

int record_log_cursor_error(const record_log_cursor_t *self)
{
    return self->error;
}
