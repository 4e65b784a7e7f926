/* siblings: the counters through which a member's gRPC gateways share its limits (docs/internals/design.md, "Several
 * gRPC gateways"). Pure. The member owns one zeroed instance if it has more than one such gateway, and none otherwise.
 *
 * Everything here is an atomic number that guards no other memory, so no gateway ever waits for another. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/memory/tally.h"
#include "messages/limits.h"

/* Users are counted by a hash of their name. Two that share a slot both look as heavy as their sum. */
enum { SIBLING_USER_SLOTS = 1024 };

/* The size of a write window, and the measurements behind it (core/write_window.h). Any gateway may adjust them. If two
 * do so at once, one adjustment is lost, and the next round makes up for it. */
typedef struct {
    _Atomic size_t size;
    _Atomic uint64_t base_us;             /* the latency of a small write on an idle cluster */
    _Atomic uint64_t quiet_us[2];         /* the previous estimates of it */
    _Atomic unsigned probe_rounds;        /* after which the next probe is due */
    _Atomic unsigned probes;              /* started so far */
    _Atomic uint64_t overloaded_until_us; /* refusals before this time do not shrink it again */
    _Atomic bool has_base;
    _Atomic bool is_probing; /* the pipeline is being drained to measure base_us */
} window_control_t;

typedef struct {
    _Atomic size_t queued_bytes, user_queued_bytes[SIBLING_USER_SLOTS]; /* core/clients.h */

    window_control_t window;
    _Atomic size_t window_used, window_delivered; /* the latter only grows, and may wrap around */

    _Atomic size_t write_weights;                  /* core/api_siblings.c */
    _Atomic uint64_t write_clocks[LIMIT_GATEWAYS]; /* 0 = it has no queued writes */
    _Atomic uint64_t write_clock;                  /* the member's */

    _Atomic size_t backlogged_connections; /* core/clients.h */
    _Atomic size_t proposed_bytes;         /* core/api_write.c; only grows, and may wrap around */

    _Atomic size_t bulk_waiters; /* core/read_memory.h */
    _Atomic uint64_t last_bulk_ticket;
    _Atomic uint64_t oldest_bulk_tickets[LIMIT_GATEWAYS]; /* 0 = it holds no bulk memory */

    _Atomic size_t exports;               /* snapshots that are being sent */
    _Atomic size_t spare_directory_bytes; /* discovery/directory_feed.h */
} siblings_t;
