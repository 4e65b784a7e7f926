/* service_history: the newest changes of each folder of instance keys, such as /services/resize/. It remembers a folder
 * after its last instance was removed, which keeps lost services visible. Pure; owned by a directory.
 *
 * A new history is *loading*: it takes the current instances and the recently removed ones in any order, and
 * service_history_start reconstructs their changes. That finds every registration and removal, but only the last change
 * in between, and only removals have a time. */
#pragma once

#include "base/containers/heap.h"
#include "messages/services/instance_set.h"
#include "messages/services/layout_map.h"

enum { SERVICE_CRASH_LOOP_MIN = 3 };

typedef struct service_history service_history_t;

typedef enum {
    CHANGE_EVENT_REGISTERED,
    CHANGE_EVENT_READY, /* these three are changes of the state */
    CHANGE_EVENT_UNREADY,
    CHANGE_EVENT_DRAINING,
    CHANGE_EVENT_UPDATED, /* a new address, weight or metadata; after loading, any write of a ready instance */
    CHANGE_EVENT_LEFT, /* this and the following are removals */
    CHANGE_EVENT_DRAINED,
    CHANGE_EVENT_EXPIRED,
    CHANGE_EVENT_DELETED,
    CHANGE_EVENT_REMOVED, /* the cause was not recorded */
} change_event_t;

typedef struct {
    change_event_t event;
    bool is_crash; /* a removal after the program has failed, or an expiry outside a drain */
    int64_t revision;
    int64_t create_revision; /* of the instance's key */
    uint64_t time_ms;        /* 0 if unknown */
    /* For a registration, when it happened; 0 if that is unknown, or once it has replaced an expired instance. For an
     * expiry, the earliest time at which the instance can have crashed. */
    uint64_t restart_ms;
    uint64_t started_ms;      /* of a worker, by its own clock; otherwise 0 */
    const char *address;      /* at most 255 bytes of it */
    const char *health_error; /* for a removal, how the program has failed; otherwise "" */
    char instance[];
} service_change_t;

typedef struct {
    char *service;
    char *folder;               /* ends with a slash */
    char *mapped_prefix;        /* NULL under /services/ */
    const layout_t *layout;     /* likewise */
    service_change_t **changes; /* oldest first; never empty after loading */
    size_t changes_n, changes_capacity;
    heap_t loaded;  /* while the history is loading: changes that are not in `changes` yet */
    size_t keys;    /* instances that have a key now */
    size_t expired; /* read this with service_history_expired */
    uint64_t expired_ms;
    /* The latest crashes are kept apart from `changes`, which a busy service fills within seconds. */
    uint64_t crashes_ms[SERVICE_CRASH_LOOP_MIN]; /* oldest first; 0 if there were fewer */
    service_change_t *last_crash;                /* a copy, or NULL */
    uint64_t outage_ms, outage_ttl_ms; /* the last renewal and TTL of the last expiry among them */
} service_record_t;

typedef struct {
    const char *service;
    slice_t folder;
    const layout_mapping_t *mapping; /* NULL under /services/ */
} service_folder_t;

/* When the changes use more than `bytes_max`, each folder drops the older half of its own. A folder's newest change is
 * always kept, and is not counted. */
service_history_t *service_history_new(size_t bytes_max);
void service_history_destroy(service_history_t **self_p);

/* Records a write of a key. `before` and `after` are NULL if the key is not an instance, and a suspect has no key.
 * `removal` matters only if `after` is NULL. */
void service_history_add(service_history_t *self, const service_folder_t *folder,
                         const service_instance_t *before, const service_instance_t *after,
                         int64_t revision, removal_t removal, uint64_t time_ms);
/* Adds an instance that was removed before the history was loaded. */
void service_history_add_removed(service_history_t *self, const service_folder_t *folder,
                                 const removed_instance_t *removed);
/* These two end the loading in slices, at one unit of *budget per change, and return true when they are done. The first
 * is optional. It is for a folder that will get no more changes, and frees those that are not kept. */
bool service_history_start_folder(service_history_t *self, const service_folder_t *folder,
                                  size_t *budget);
bool service_history_start_some(service_history_t *self, size_t *budget);
/* Ends the loading at once, if it has not ended yet. */
void service_history_start(service_history_t *self);
/* Replaces the records of the folders under a mapping, or under /services/, with those of `other`, which has been
 * started and is left empty. If `other` is NULL, they are only removed. */
void service_history_replace(service_history_t *self, const layout_mapping_t *mapping,
                             service_history_t *other);

/* The records are sorted by service and then by folder. */
size_t service_history_size(const service_history_t *self);
const service_record_t *service_history_at(const service_history_t *self, size_t i);
/* Returns the index of the first record whose service does not sort before `service`. */
size_t service_history_lower_bound(const service_history_t *self, const char *service);

/* Returns whether the folder has keys, or lost its last one within LIMIT_SERVICE_LOST_MS. */
bool service_history_is_recent(const service_record_t *record, uint64_t now_ms);
/* Returns how many instances have expired without being replaced by a new registration. The count returns to 0
 * LIMIT_SERVICE_EXPIRED_MS after the last expiry. */
size_t service_history_expired(const service_record_t *record, uint64_t now_ms);
/* Returns the latest crash if there were SERVICE_CRASH_LOOP_MIN within LIMIT_SERVICE_EXPIRED_MS, or else NULL.
 * Instances that expire together count as one crash. */
const service_change_t *service_history_crash_loop(const service_record_t *record, uint64_t now_ms);
const char *change_event_name(change_event_t event);
