/* client_fleet: the instances of a service, as a client that follows them with a cache knows them. Pure; one instance
 * per discovery, owned by the client's thread.
 *
 * A snapshot says who is there, and not who has gone lately. So after each snapshot the member is asked for that: then
 * a client that starts in the middle of an incident has the same suspects as all others.
 *
 * When a suspicion ends is a matter of the cluster's time. Here that is the latest time of any revision, and what has
 * passed since by the client's own monotonic clock: whatever time of day it believes in does not matter. */
#pragma once

#include "client/native/client_cache_changes.h"
#include "client/native/client_session.h"
#include "messages/fleet.h"

typedef struct client_fleet client_fleet_t;

/* "/services/NAME/" */
client_fleet_t *client_fleet_new(slice_t prefix);
void client_fleet_destroy(client_fleet_t **self_p, client_session_t *session, uint64_t now_us);

/* The cache has come to the next revision. */
void client_fleet_change(client_fleet_t *self, const client_cache_changes_t *changes,
                         uint64_t now_us);
/* Time has passed. While the cache is stale nobody is given up: what there is, is better than nothing. */
void client_fleet_step(client_fleet_t *self, client_session_t *session, bool is_stale,
                       uint64_t now_us);
uint64_t client_fleet_deadline(const client_fleet_t *self, bool is_stale, uint64_t now_us);

/* Who is there, and what has changed. */
fleet_t *client_fleet_list(client_fleet_t *self);
int64_t client_fleet_revision(const client_fleet_t *self);
/* Those who had gone before are known, or nobody can tell. */
bool client_fleet_is_whole(const client_fleet_t *self);
