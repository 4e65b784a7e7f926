/* siblings: the counters through which a member's gRPC gateways share its limits (docs/internals/design.md, "Several
 * gRPC gateways"). Pure. The member owns one zeroed instance if it has more than one such gateway, and none otherwise.
 *
 * Everything here is an atomic number that guards no other memory, so no gateway ever waits for another. */
#pragma once

#include <stdint.h>

#include "base/tally.h"
#include "messages/limits.h"

enum {
    SIBLING_SHARES = 8, /* at least API_SHARE_COUNT */
    /* Users are counted by a hash of their name. Two that share a slot both look as heavy as their sum. */
    SIBLING_USER_SLOTS = 1024
};

/* The totals of a member, or of one user. */
typedef struct {
    _Atomic size_t shares[SIBLING_SHARES]; /* by api_share_t */
    _Atomic size_t buffer_bytes;           /* core/read_memory.h */
} sibling_usage_t;

typedef struct {
    sibling_usage_t member;
    sibling_usage_t users[SIBLING_USER_SLOTS];

    _Atomic size_t backlogged_connections;              /* core/clients.h */
    _Atomic size_t write_weights;                       /* core/api_siblings.c */
    _Atomic uint64_t base_latencies_us[LIMIT_GATEWAYS]; /* of those with queued writes; else 0 */
    _Atomic size_t proposed_bytes; /* core/api_write.c; only grows, and may wrap around */

    _Atomic size_t bulk_bytes, bulk_waiters; /* core/read_memory.h */
    _Atomic uint64_t last_bulk_ticket;
    _Atomic uint64_t oldest_bulk_tickets[LIMIT_GATEWAYS]; /* 0 = it holds no bulk memory */
    _Atomic size_t oldest_bulk_bytes[LIMIT_GATEWAYS];

    _Atomic size_t watch_requests, watch_request_bytes; /* watch/watch_queue.h */
    _Atomic size_t exports;                             /* snapshots that are being sent */
    _Atomic size_t spare_directory_bytes;               /* discovery/directory_feed.h */

    _Atomic size_t open_calls;                              /* grpc/calls.c */
    _Atomic size_t charged_bytes, granted_bytes, receivers; /* grpc/intake.c */
} siblings_t;

static inline sibling_usage_t *siblings_user(siblings_t *self, uint64_t name_hash)
{
    return &self->users[name_hash % SIBLING_USER_SLOTS];
}
