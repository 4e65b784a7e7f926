/* layout: reads the values that other frameworks register for their services (docs/guides/discovery.md). Each layout
 * is one reader in one table. messages/services/layout_map.h says which keys have which layout. Pure. */
#pragma once

#include "messages/services/instance.h"

typedef struct {
    const char *name;
    /* Returns 0, or 1 if the value is not an instance in this layout. The instance owns its strings, which are valid
     * UTF-8, and its state is always INSTANCE_READY. */
    int (*read)(slice_t value, instance_t *instance);
    /* The framework deregisters by deleting the key, so a delete means "left" and not "removed by hand". */
    bool leaves_by_delete;
} layout_t;

/* Iterates over the table. Returns NULL after the last layout. */
const layout_t *layout_at(size_t i);
/* Returns NULL if no layout has this name. */
const layout_t *layout_find(slice_t name);
/* The names in the table, for messages and help texts. */
#define LAYOUT_NAMES "endpoints, go-zero or kratos"
