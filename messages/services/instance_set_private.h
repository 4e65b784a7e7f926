/* instance_set_private: what messages/services/instance_replay.c needs from the inside of an instance set. Pure. */
#pragma once

#include "messages/services/instance_list.h"

struct instance_set {
    const layout_t *layout; /* NULL under /services/ */
    instance_list_t present;
    instance_list_t
        missing; /* includes dropped suspects, which are kept only to recognize their return */
    instance_list_t expired; /* expired in the current revision */
    size_t ready_n;
    size_t suspects_n;
    int64_t expiry_revision;    /* no suspect expired after this revision */
    int64_t successor_revision; /* instances that expired before this revision have a successor */
    uint64_t successor_ms;      /* when the newest successor became ready; 0 if unknown */
    uint64_t now_ms;
    uint64_t end_ms; /* when the next suspect is dropped; UINT64_MAX if never */
    instance_set_change_t *changes;
    size_t first_change;
    size_t changes_n;
    size_t changes_capacity;
};

/* Stores `instance` under this name and takes its reference; NULL only removes. Queues no change. Returns the previous
 * instance, which the caller releases, or NULL. */
shared_t *instance_set_replace(instance_set_t *self, slice_t name, shared_t *instance,
                               uint64_t time_ms);
/* Copies the suspects and recent expiries that a replay has found in the set `replay`. */
void instance_set_merge_replay(instance_set_t *self, const instance_set_t *replay);
