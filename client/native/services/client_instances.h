/* client_instances: maintains the instance set of one service from a watch cache. Pure; one per discovery, owned by the
 * client's thread.
 *
 * A snapshot lists the current instances, but not those removed recently. This module fetches the removals after each
 * snapshot, so that a client that starts during an incident has the same suspects as every other client.
 *
 * Suspects expire by cluster time, which is estimated as the latest timestamp received plus the monotonic time since.
 * The client's wall clock is not used.
 *
 * Services are built from ordinary keys and leases. client_registration.h keeps an instance's key under a lease, so
 * that it disappears if the program dies. client_filter.h selects among the instances found here, and client_shards.h
 * divides work between them. */
#pragma once

#include "client/native/cache/client_cache_changes.h"
#include "client/native/connection/client_session.h"
#include "messages/services/instance_set.h"
#include "messages/services/layout_map.h"
#include "messages/services/skipped_keys.h"

typedef struct client_instances client_instances_t;

/* `prefix` is "/services/NAME/". */
client_instances_t *client_instances_new(slice_t prefix);
/* For quoralctl: tracks the named services in a cache of a mapped prefix, with one instance set for each of their
 * folders (messages/services/layout_map.h). The names must outlive the result. */
client_instances_t *client_instances_new_with_layout(const layout_mapping_t *mapping,
                                                     const char *const *services, size_t n);
void client_instances_destroy(client_instances_t **self_p, client_session_t *session,
                              uint64_t now_us);

/* Applies the changes of the cache's next revision. */
void client_instances_change(client_instances_t *self, const client_cache_changes_t *changes,
                             uint64_t now_us);
/* Sends a pending request for removals and expires suspects. Suspects are kept while the cache is stale, because they
 * are better than no instances. */
void client_instances_step(client_instances_t *self, client_session_t *session, bool is_stale,
                           uint64_t now_us);
uint64_t client_instances_deadline(const client_instances_t *self, bool is_stale, uint64_t now_us);

typedef struct {
    char *key;      /* ends with a slash */
    size_t service; /* index of its service's name */
    instance_set_t *set;
} client_folder_t;

/* Returns folder `i`, or NULL if there is none. It is valid until the next change or step. */
const client_folder_t *client_instances_folder(const client_instances_t *self, size_t i);
/* Returns the instance set of /services/NAME/ with its pending changes. It belongs to `self`. */
instance_set_t *client_instances_set(client_instances_t *self);
/* Returns the invalid keys under /services/NAME/. A mapped prefix has none, because it may hold other data too. */
skipped_keys_t *client_instances_skipped(client_instances_t *self);
int64_t client_instances_revision(const client_instances_t *self);
/* Returns true once the recent removals have been fetched, or the member cannot provide them. */
bool client_instances_is_complete(const client_instances_t *self);
