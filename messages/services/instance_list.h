/* instance_list: an array of service instances, sorted by name. Private to the instance set. Pure; one owner. */
#pragma once

#include "messages/services/instance_set.h"

typedef struct {
    shared_t *instance;
    int64_t revision;    /* the revision in which it expired, or 0 */
    uint64_t expired_ms; /* the time of the expiry */
    uint64_t forget_ms;  /* until then, it counts towards a mass expiry */
    bool is_back;        /* it registered again after an expiry, so it is not a successor */
} instance_entry_t;

typedef struct {
    instance_entry_t *items;
    size_t n;
    size_t capacity; /* counted from `items` */
    size_t skipped;  /* free entries of the allocation before `items` */
} instance_list_t;

static inline const service_instance_t *instance_of(const instance_entry_t *entry)
{
    return shared_object(entry->instance);
}

/* Returns the index of the name, or the index at which to insert it. */
size_t instance_list_find(const instance_list_t *list, slice_t name, bool *found);
/* Takes the entry's reference. The name must not be in the list yet. */
void instance_list_add(instance_list_t *list, instance_entry_t entry);
/* Removes an entry and passes its reference to the caller. The result's instance is NULL if the name is not listed. */
instance_entry_t instance_list_take(instance_list_t *list, slice_t name);
void instance_list_deinit(instance_list_t *list);
