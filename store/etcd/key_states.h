/* key_states: maps each key of a history to the number of its last row, using about 64 bytes per key. Keys are
 * borrowed. Pure; one owner. */
#pragma once

#include "base/containers/table.h"

/* Zero-initialised is empty. */
typedef struct {
    table_t table;
    size_t live; /* keys whose last row is not a tombstone */
} key_states_t;

void key_states_deinit(key_states_t *self);
/* Records the key's last row. Pass 0 for a tombstone. */
void key_states_set(key_states_t *self, slice_t key, uint64_t row);
/* Returns 0 if the key is deleted or unknown. */
uint64_t key_states_row(const key_states_t *self, slice_t key);
