/* client_learned: the endpoints that a cluster has reported with Native/Endpoints. Pure; part of client_failover. */
#pragma once

#include "base/slice.h"
#include "messages/limits.h"

enum { CLIENT_LEARNED_URL_BYTES = 256 };

typedef struct {
    uint64_t id;
    char *name;
    char *url;
    bool is_active;                             /* the reporting member can reach it */
    bool is_tried;                              /* in the current fallback period */
    unsigned failures;                          /* connections to it that failed or ended */
    bool is_dialed;                             /* since the last session */
    uint64_t found_cluster_id, found_member_id; /* what answered its latest such dial, or zeros */
} client_learned_member_t;

/* Zero-initialized is empty. */
typedef struct {
    client_learned_member_t members[LIMIT_MEMBERS];
    size_t n;
} client_learned_t;

/* Leaves the list empty. */
void client_learned_clear(client_learned_t *self);
/* Replaces the list with that of an EndpointsResponse, without the entries whose URL is not tcp://HOST:PORT. Returns
 * false and keeps the list if the response is malformed. */
bool client_learned_update(client_learned_t *self, slice_t response);
/* Returns NULL if the member is not listed. */
client_learned_member_t *client_learned_find(client_learned_t *self, uint64_t id);
