/* layout_map: the setting that maps key prefixes to layouts, and the rules that turn a key into the names of a service
 * and an instance. Members and tools both use it, so that they agree. Pure; embedded in its owner.
 *
 *     /service-layouts/<prefix> = <layout>
 *
 * A key is split at its last slash into a *folder* and the instance's name. The service's name is the part of the
 * folder after the prefix, with dots for slashes. If the folder is the prefix itself, it is the prefix's last part.
 *
 *     prefix            key                        service    instance
 *     /microservices/   /microservices/user/a1     user       a1
 *     user.rpc/         user.rpc/7587              user.rpc   7587
 *     apps/             apps/shop/cart/10.0.0.7:9  shop.cart  10.0.0.7:9
 *
 * Each folder has an instance set of its own (instance_set_new_with_layout), so suspects never depend on the order of
 * changes in different watches. A service is the union of the folders that have its name. If two of them have an
 * instance of the same name, only the first is listed: /services/NAME/ comes first, and the others follow in key
 * order. */
#pragma once

#include "messages/services/layout.h"

#define LAYOUT_MAP_PREFIX "/service-layouts/"

enum { LAYOUT_NAME_BYTES_MAX = 255 }; /* of a prefix, a service's name or an instance's name */

typedef struct {
    char *prefix;
    const layout_t *layout;
} layout_mapping_t;

/* Zero-initialized is empty and ready. */
typedef struct {
    layout_mapping_t *items; /* sorted by prefix; no prefix starts with another */
    size_t n, capacity;
} layout_map_t;

/* Adds one entry of the setting; `prefix` is its key after LAYOUT_MAP_PREFIX. Returns NULL, or a static text that says
 * why the entry has no effect. Add the stored entries in key order: then, of two overlapping prefixes, the shorter one
 * wins. To validate a new entry, add it after the stored ones. */
const char *layout_map_add(layout_map_t *self, slice_t prefix, slice_t layout);
/* Returns the mapping whose prefix the key starts with, or NULL. */
const layout_mapping_t *layout_map_find(const layout_map_t *self, slice_t key);
/* Frees the mappings and leaves an empty, reusable map. */
void layout_map_deinit(layout_map_t *self);

typedef struct {
    /* Both satisfy instance_is_name. Bytes that such names cannot have, and percent signs, are written as %XX. */
    char service[LAYOUT_NAME_BYTES_MAX + 1];
    char instance[LAYOUT_NAME_BYTES_MAX + 1];
    slice_t folder; /* points into the key; ends with a slash, and has no zero byte */
} layout_names_t;

/* Returns false if the key is not under the prefix, or if one of the names would be empty or too long. */
bool layout_names_read(const char *prefix, slice_t key, layout_names_t *names);
