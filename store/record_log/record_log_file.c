#include "store/record_log/record_log_file.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/damage.h"

enum { CHUNK_GROUPS = 1024, UNIT = 8, ROWS_BITS = 3 /* of `published` */ };

/* ---- the index ---- */

static const record_group_t *group_at(const record_file_t *self, uint64_t i)
{
    return self->trailer ? &self->groups[i] : &self->chunks[i / CHUNK_GROUPS][i % CHUNK_GROUPS];
}

static record_position_t group_start(const record_group_t *group)
{
    return (record_position_t){group->main, group->sub};
}

/* The position of the next row. */
static record_position_t next_position(record_position_t at, uint16_t step)
{
    return step & RECORD_STEP_MAIN ? (record_position_t){at.main + 1, 0}
                                   : (record_position_t){at.main, at.sub + 1};
}

static unsigned count_rows(const record_group_t *group)
{
    unsigned rows = 1;
    while (rows < RECORD_GROUP_ROWS && group->step[rows - 1]) {
        rows++;
    }
    return rows;
}

record_extent_t record_file_extent(const record_file_t *self)
{
    if (self->trailer) {
        uint64_t groups = self->trailer->groups;
        return (record_extent_t){groups, groups ? count_rows(&self->groups[groups - 1]) : 0};
    }
    uint64_t published = atomic_load_explicit(&self->published, memory_order_acquire);
    return (record_extent_t){published >> ROWS_BITS, published & ((1u << ROWS_BITS) - 1)};
}

static unsigned rows_in(const record_file_t *self, record_extent_t extent, uint64_t group)
{
    return group + 1 == extent.groups ? extent.last_rows : count_rows(group_at(self, group));
}

unsigned record_file_rows(const record_file_t *self, record_extent_t extent, uint64_t group)
{
    bool is_damaged = self->trailer && !record_group_is_intact(&self->groups[group]);
    return is_damaged ? 0 : rows_in(self, extent, group);
}

static bool starts_after(const record_file_t *self, uint64_t group, record_position_t at)
{
    return record_position_compare(group_start(group_at(self, group)), at) > 0;
}

/* Estimates the group by interpolation. */
static uint64_t guess(const record_file_t *self, uint64_t groups, record_position_t at)
{
    uint64_t first = self->first.main;
    uint64_t last = group_at(self, groups - 1)->main;
    if (at.main >= last || at.main <= first) {
        return at.main <= first ? 0 : groups - 1;
    }
    double part = (double)(at.main - first) / (double)(last - first);
    uint64_t group = (uint64_t)(part * (double)(groups - 1));
    return group < groups ? group : groups - 1;
}

/* Returns the last group that starts at or before `at`, or the first group if there is none. It gallops outwards from
 * the estimate, and then bisects. */
static uint64_t find_group(const record_file_t *self, uint64_t groups, record_position_t at)
{
    uint64_t low = guess(self, groups, at); /* starts at or before `at`, or is the first */
    uint64_t high = groups;                 /* starts after `at`, or is the end */
    uint64_t step = 1;
    if (starts_after(self, low, at)) {
        do {
            high = low;
            low = low > step ? low - step : 0;
            step *= 2;
        } while (low > 0 && starts_after(self, low, at));
    } else {
        while (groups - low > step && !starts_after(self, low + step, at)) {
            low += step;
            step *= 2;
        }
        high = groups - low > step ? low + step : groups;
    }
    while (high - low > 1) {
        uint64_t middle = low + (high - low) / 2;
        if (starts_after(self, middle, at)) {
            high = middle;
        } else {
            low = middle;
        }
    }
    return low;
}

/* Returns the group's first row at or after `at`, or `rows` if there is none. */
static unsigned find_row(const record_group_t *group, unsigned rows, record_position_t at,
                         bool *is_exact)
{
    record_position_t here = group_start(group);
    unsigned row = 0;
    int order = record_position_compare(here, at);
    while (order < 0 && ++row < rows) {
        here = next_position(here, group->step[row - 1]);
        order = record_position_compare(here, at);
    }
    *is_exact = order == 0;
    return row;
}

/* Verifies a miss. A damaged index could have misled the search, so the groups on both sides of `at` must be intact. */
static bool proves_absence(const record_file_t *self, record_extent_t extent, uint64_t group,
                           record_position_t at)
{
    if (!self->trailer) {
        return true;
    }
    return record_group_is_intact(&self->groups[group]) && !starts_after(self, group, at) &&
           (group + 1 == extent.groups || (record_group_is_intact(&self->groups[group + 1]) &&
                                           starts_after(self, group + 1, at)));
}

int record_file_seek(const record_file_t *self, record_extent_t extent, record_position_t at,
                     record_slot_t *slot)
{
    *slot = (record_slot_t){0, 0};
    if (extent.groups == 0 || record_position_compare(at, self->first) < 0) {
        return KV_ABSENT;
    }
    uint64_t group = find_group(self, extent.groups, at);
    unsigned rows = rows_in(self, extent, group);
    bool is_exact;
    unsigned row = find_row(group_at(self, group), rows, at, &is_exact);
    *slot = row < rows ? (record_slot_t){group, row} : (record_slot_t){group + 1, 0};
    if (is_exact) {
        return 0;
    }
    return proves_absence(self, extent, group, at) ? KV_ABSENT : KV_ECORRUPT;
}

/* ---- rows ---- */

record_position_t record_file_position(const record_file_t *self, record_slot_t slot)
{
    const record_group_t *group = group_at(self, slot.group);
    record_position_t at = group_start(group);
    for (unsigned i = 0; i < slot.row; i++) {
        at = next_position(at, group->step[i]);
    }
    return at;
}

static uint64_t row_units(const record_group_t *group, unsigned row)
{
    return group->units + (row ? group->step[row - 1] & RECORD_STEP_UNITS : 0u);
}

uint64_t record_file_row_offset(const record_file_t *self, record_slot_t slot)
{
    return row_units(group_at(self, slot.group), slot.row) * UNIT;
}

uint64_t record_file_rows_end(const record_file_t *self)
{
    return self->trailer ? self->trailer->body_bytes
                         : atomic_load_explicit(&self->end, memory_order_relaxed);
}

uint64_t record_file_row_span(const record_file_t *self, record_extent_t extent, record_slot_t slot)
{
    uint64_t start = record_file_row_offset(self, slot);
    uint64_t end = record_file_rows_end(self);
    if (slot.row + 1 < rows_in(self, extent, slot.group)) {
        end = row_units(group_at(self, slot.group), slot.row + 1) * UNIT;
    } else if (slot.group + 1 < extent.groups) {
        end = row_units(group_at(self, slot.group + 1), 0) * UNIT;
    }
    return end > start ? end - start : 0;
}

int record_file_row(const record_file_t *self, record_slot_t slot, record_position_t *at,
                    slice_t *value)
{
    record_position_t expected = record_file_position(self, slot);
    uint64_t offset = record_file_row_offset(self, slot);
    bool is_intact = record_row_read(self->data, offset, record_file_rows_end(self), at, value) &&
                     record_position_compare(*at, expected) == 0;
    return is_intact ? 0 : KV_ECORRUPT;
}

int record_file_get(const record_file_t *self, record_position_t at, slice_t *value)
{
    record_slot_t slot;
    record_position_t found;
    int rc = record_file_seek(self, record_file_extent(self), at, &slot);
    rc = rc ? rc : record_file_row(self, slot, &found, value);
    return rc == 0 && record_position_compare(found, at) != 0 ? KV_ECORRUPT : rc;
}

void record_file_prefetch_index(const record_file_t *self, record_position_t at)
{
    uint64_t groups = record_file_extent(self).groups;
    if (groups > 0) {
        uint64_t group = guess(self, groups, at);
        __builtin_prefetch(group_at(self, group));
        __builtin_prefetch(group_at(self, group + 1 < groups ? group + 1 : group));
    }
}

slice_t record_file_row_bytes(const record_file_t *self, record_position_t at)
{
    record_extent_t extent = record_file_extent(self);
    record_slot_t slot;
    if (record_file_seek(self, extent, at, &slot) != 0) {
        return slice(NULL, 0);
    }
    uint64_t offset = record_file_row_offset(self, slot);
    uint64_t span = record_file_row_span(self, extent, slot);
    return offset + span <= self->mapped ? slice(self->data + offset, (size_t)span)
                                         : slice(NULL, 0);
}

int record_file_get_prefetched(const record_file_t *self, uint64_t offset, record_position_t at,
                               slice_t *value)
{
    record_position_t found;
    bool is_intact =
        record_row_read(self->data, offset, record_file_rows_end(self), &found, value) &&
        record_position_compare(found, at) == 0;
    return is_intact ? 0 : KV_ECORRUPT;
}

slice_t record_file_peek(const record_file_t *self, uint64_t offset)
{
    uint64_t end = record_file_rows_end(self);
    if (offset > end || end - offset < RECORD_ROW_HEADER) {
        return slice(NULL, 0);
    }
    const record_row_t *row = (const void *)(self->data + offset);
    return slice(row->value, row->len <= end - offset - RECORD_ROW_HEADER ? row->len : 0);
}

/* ---- lifecycle ---- */

/* On failure, returns NULL and sets *rc and *error. */
static record_file_t *map_file(io_t *io, io_file_t *file, const char *path, uint64_t len, int *rc,
                               char **error)
{
    const uint8_t *data;
    *rc = io_map(io, file, len, &data);
    if (*rc < 0) {
        io_error(error, *rc, "mapping %s into memory", path);
        return NULL;
    }
    record_file_t *self = xcalloc(1, sizeof *self);
    self->io = io;
    self->path = xstrdup(path);
    self->data = data;
    self->mapped = len;
    atomic_init(&self->references, 1);
    return self;
}

static uint64_t chunk_count(const record_file_t *self)
{
    return self->mapped / (uint64_t)record_row_bytes(0) / CHUNK_GROUPS + 1;
}

int record_file_growing(record_file_t **self_p, io_t *io, io_file_t *file, const char *path,
                        uint64_t first_frame, uint64_t capacity, char **error)
{
    int rc;
    record_file_t *self = map_file(io, file, path, capacity, &rc, error);
    if (self) {
        self->first_frame = first_frame;
        self->chunks = xcalloc((size_t)chunk_count(self), sizeof *self->chunks);
        atomic_init(&self->end, sizeof(record_file_header_t));
    }
    *self_p = self;
    return rc;
}

int record_file_finished(record_file_t **self_p, io_t *io, io_file_t *file, const char *path,
                         char **error)
{
    uint64_t bytes;
    *self_p = NULL;
    int rc = io_size(io, file, &bytes);
    if (rc < 0) {
        return io_error(error, rc, "getting the size of %s", path);
    }
    if (bytes == 0) {
        return 0;
    }
    record_file_t *self = map_file(io, file, path, bytes, &rc, error);
    if (!self) {
        return rc;
    }
    /* Otherwise a startup with a cold cache would read a whole read-ahead window of every file. */
    uint64_t tail = bytes < sizeof(record_trailer_t) ? bytes : sizeof(record_trailer_t);
    io_read_ahead(io, slice(self->data + bytes - tail, (size_t)tail));
    const record_trailer_t *trailer = record_trailer_find(slice(self->data, (size_t)bytes));
    if (!trailer) {
        record_file_unref(&self);
        return 0;
    }
    *self_p = self;
    self->trailer = trailer;
    self->groups = (const void *)(self->data + trailer->body_bytes);
    self->first_frame = trailer->first_frame;
    self->last_frame = trailer->last_frame;
    self->first = (record_position_t){trailer->first_main, trailer->first_sub};
    self->last = (record_position_t){trailer->last_main, trailer->last_sub};
    self->rows = trailer->rows;
    self->row_bytes = trailer->row_bytes;
    self->list_bytes = trailer->list_bytes;
    self->deletions = trailer->deletions;
    self->file_bytes = bytes;
    return 0;
}

record_file_t *record_file_ref(record_file_t *self)
{
    atomic_fetch_add_explicit(&self->references, 1, memory_order_relaxed);
    return self;
}

void record_file_unref(record_file_t **self_p)
{
    record_file_t *self = *self_p;
    *self_p = NULL;
    if (!self || atomic_fetch_sub_explicit(&self->references, 1, memory_order_acq_rel) > 1) {
        return;
    }
    for (uint64_t i = 0; self->chunks && i < chunk_count(self) && self->chunks[i]; i++) {
        free(self->chunks[i]);
    }
    free(self->chunks);
    io_unmap(self->io, self->data, self->mapped);
    if (self->pinned_files) {
        atomic_fetch_sub(self->pinned_files, 1);
    }
    record_file_unref(&self->finished);
    free(self->path);
    free(self);
}

/* ---- growing ---- */

static record_group_t *new_group(record_file_t *self, uint64_t i, record_position_t at,
                                 uint64_t offset)
{
    record_group_t **chunk = &self->chunks[i / CHUNK_GROUPS];
    if (!*chunk) {
        *chunk = xcalloc(CHUNK_GROUPS, sizeof **chunk);
    }
    record_group_t *group = &(*chunk)[i % CHUNK_GROUPS];
    *group = (record_group_t){.main = at.main, .sub = at.sub, .units = (uint32_t)(offset / UNIT)};
    return group;
}

void record_file_add(record_file_t *self, const uint8_t *rows, uint32_t count, uint64_t offset,
                     uint64_t end)
{
    assert(!self->trailer); /* a finished file never changes */
    record_extent_t extent = record_file_extent(self);
    record_group_t *group =
        extent.groups
            ? &self->chunks[(extent.groups - 1) / CHUNK_GROUPS][(extent.groups - 1) % CHUNK_GROUPS]
            : NULL;
    atomic_store_explicit(&self->end, end, memory_order_relaxed);
    for (uint32_t i = 0; i < count; i++) {
        const record_row_t *row = (const void *)rows;
        record_position_t at = {row->main, row->sub};
        if (group && record_group_add(group, extent.last_rows, self->last, at, offset)) {
            extent.last_rows++;
        } else {
            group = new_group(self, extent.groups++, at, offset);
            extent.last_rows = 1;
        }
        if (self->rows == 0) {
            self->first = at;
        }
        uint64_t bytes = record_row_bytes(row->len);
        self->last = at;
        self->rows++;
        self->row_bytes += bytes;
        offset += bytes;
        rows += bytes;
    }
    atomic_store_explicit(&self->published, extent.groups << ROWS_BITS | extent.last_rows,
                          memory_order_release);
}

/* The index is aligned to the size of a group, so that no group straddles two cache lines. */
int record_file_finish(record_file_t *self, io_file_t *file, uint64_t last_frame, char **error)
{
    assert(!self->trailer);
    uint64_t groups = record_file_extent(self).groups;
    uint64_t end = atomic_load_explicit(&self->end, memory_order_relaxed);
    uint64_t at =
        (end + sizeof(record_group_t) - 1) / sizeof(record_group_t) * sizeof(record_group_t);
    record_trailer_t trailer = {
        .first_frame = self->first_frame,
        .last_frame = last_frame,
        .first_main = self->first.main,
        .last_main = self->last.main,
        .first_sub = self->first.sub,
        .last_sub = self->last.sub,
        .body_bytes = at,
        .groups = groups,
        .rows = self->rows,
        .row_bytes = self->row_bytes,
        .list_bytes = self->list_bytes,
        .deletions = self->deletions,
    };
    int rc = 0;
    for (uint64_t i = 0; i < groups && rc == 0; i += CHUNK_GROUPS) {
        record_group_t *chunk = self->chunks[i / CHUNK_GROUPS];
        uint64_t count = groups - i < CHUNK_GROUPS ? groups - i : CHUNK_GROUPS;
        for (uint64_t j = 0; j < count; j++) {
            record_group_seal(&chunk[j]); /* readers of a growing file ignore the CRC */
        }
        size_t bytes = (size_t)count * sizeof *chunk;
        rc = io_write(self->io, file, slice(chunk, bytes), at);
        at += bytes;
    }
    record_trailer_seal(&trailer);
    rc = rc ? rc : io_write(self->io, file, slice(&trailer, sizeof trailer), at);
    return rc < 0 ? io_error(error, rc, "finishing %s", self->path) : 0;
}
