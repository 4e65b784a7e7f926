/* row_map: a hash map from byte strings to byte strings, which copies both. Pure; embedded, one owner. */
#pragma once

#include "base/containers/table.h"

typedef struct {
    slice_t key, value;
} map_row_t;

typedef struct {
    table_t table; /* of map_row_t */
} row_map_t;       /* zero-initialised is empty */

void row_map_deinit(row_map_t *self);
/* Returns the row, which is valid until its key is put or removed, or NULL. */
map_row_t *row_map_find(const row_map_t *self, slice_t key);
void row_map_put(row_map_t *self, slice_t key, slice_t value);
void row_map_remove(row_map_t *self, slice_t key);
/* Returns the rows under a prefix in key order. The caller frees the array, whose slices point into the map. */
map_row_t *row_map_sorted(const row_map_t *self, slice_t prefix, size_t *count);
