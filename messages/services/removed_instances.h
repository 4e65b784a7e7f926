/* removed_instances: collects recently removed instances from the history, for instance_set_replay_removals. It copies
 * the strings, which the history only lends. Pure; one owner. */
#pragma once

#include "messages/services/instance_set.h"

/* Zero-initialised is empty and ready. */
typedef struct {
    removed_instance_t *items; /* access these through removed_instances_items */
    size_t n, capacity;
    buf_t texts;
} removed_instances_t;

/* Copies the name, the key and the value. */
void removed_instances_add(removed_instances_t *self, const removed_instance_t *removed);
/* Returns the `n` items. They are valid until the next call of another function here. */
removed_instance_t *removed_instances_items(removed_instances_t *self);
/* Frees the items and leaves an empty, reusable list. */
void removed_instances_deinit(removed_instances_t *self);
