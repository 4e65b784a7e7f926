#include "base/containers/row_map.h"

#include <stdlib.h>

#include "base/xalloc.h"

void row_map_deinit(row_map_t *self)
{
    size_t cursor = 0;
    for (map_row_t *row; (row = table_each(&self->table, &cursor));) {
        free(row);
    }
    table_deinit(&self->table);
}

map_row_t *row_map_find(const row_map_t *self, slice_t key)
{
    uint64_t hash = hash_slice(key);
    size_t cursor = 0;
    map_row_t *row = NULL;
    while ((row = table_next(&self->table, hash, &cursor)) && !slice_equal(row->key, key)) {
    }
    return row;
}

static slice_t copy_to(uint8_t *to, slice_t from)
{
    return slice(from.len ? memcpy(to, from.data, from.len) : to, from.len);
}

void row_map_put(row_map_t *self, slice_t key, slice_t value)
{
    map_row_t *row = xmalloc(sizeof *row + key.len + value.len);
    row->key = copy_to((uint8_t *)(row + 1), key);
    row->value = copy_to((uint8_t *)(row + 1) + key.len, value);
    row_map_remove(self, row->key);
    table_add(&self->table, hash_slice(row->key), row);
}

void row_map_remove(row_map_t *self, slice_t key)
{
    map_row_t *row = row_map_find(self, key);
    if (row) {
        table_remove(&self->table, hash_slice(key), row);
        free(row);
    }
}

static int compare(const void *a, const void *b)
{
    return slice_compare(((const map_row_t *)a)->key, ((const map_row_t *)b)->key);
}

map_row_t *row_map_sorted(const row_map_t *self, slice_t prefix, size_t *count)
{
    map_row_t *rows = xcalloc(self->table.count + 1, sizeof *rows);
    size_t cursor = 0;
    *count = 0;
    for (const map_row_t *row; (row = table_each(&self->table, &cursor));) {
        if (slice_starts_with(row->key, prefix)) {
            rows[(*count)++] = *row;
        }
    }
    qsort(rows, *count, sizeof *rows, compare);
    return rows;
}
