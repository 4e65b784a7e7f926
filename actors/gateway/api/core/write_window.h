/* write_window: limits the proposals that a gateway has between PROPOSE and RESULT. Pure; embedded in the request core.
 *
 * The log and the applier work in order, so a write waits for everything that any gateway has proposed before it. The
 * window keeps that queue short and leaves the backlog in the gateways, where clients take turns. It is sized like a
 * delay-based congestion window: the measured rate of results times a target latency. docs/internals/design.md has the
 * reasoning.
 *
 * A member's gRPC gateways share one window. Each tracks its own proposals, and counts the others' against the size. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "actors/gateway/api/siblings.h"

enum {
    WINDOW_BYTES_MIN = 256 << 10,
    WINDOW_BYTES_MAX = 32 << 20,
    /* Added to each proposal's size, because applying an entry takes about as long as writing this many bytes. */
    WINDOW_ENTRY_BYTES = 256,
    /* The speed of a typical member, which converts between time and cost. */
    WINDOW_BYTES_PER_US = 100,
    /* Extra room for small proposals of clients that have nothing in flight. */
    WINDOW_EXPRESS_BYTES = 64 << 10,
    /* A forwarded proposal can be lost without notice, so it stops counting after this time. The applier's lag is
     * added, or else a busy applier would get another window of proposals each time. */
    WINDOW_EXPIRY_US = 2000000
};

typedef struct {
    uint64_t request_id;
    uint64_t sent_us;
    uint64_t delivered, applied; /* the window's counters when it was sent */
    uint32_t cost;               /* 0 = it no longer counts */
    bool is_express;
} window_flight_t;

typedef struct {
    window_control_t *control; /* own_control, or the member's */
    size_t size_max;
    uint64_t lag_us; /* how long the applier's oldest entry has waited; set by the owner */
    size_t used, express_used;
    window_flight_t *flights; /* a ring, indexed by flight number */
    size_t capacity;          /* a power of two */
    uint64_t oldest, next;    /* flight numbers, which start at 1 */
    uint64_t delivered;       /* the cost of all proposals that have had a result */
    uint64_t applied; /* the cost of all entries that the member has applied, from any gateway */

    /* A round ends with the result of a proposal that was sent during it. */
    uint64_t round_from;
    uint64_t round_us, round_delivered; /* the time and `delivered` at its start */
    size_t round_others;                /* the same for the other gateways */
    window_flight_t sample;             /* the last such proposal; cost 0 = none yet */
    uint64_t sample_us;                 /* its latency */
    size_t largest;                     /* the highest cost in this round */
    bool was_full;

    size_t burst;          /* the cost of the proposals in the current burst */
    uint64_t burst_end_us; /* when the next burst may start */

    unsigned busy_rounds; /* since the last estimate of the base latency, or the last probe */
    unsigned probes_seen; /* of control->probes */
    uint64_t probe;       /* the flight that measures the base latency; 0 = not sent yet */

    bool must_yield; /* set by the caller: only express proposals may be sent */
    tally_t used_tally, delivered_tally;
    window_control_t own_control;
} write_window_t;

/* The window must not be moved afterward. */
void write_window_init(write_window_t *self);
/* Makes this the gateway's part of the member's window. Call it before any gateway runs. */
void write_window_share(write_window_t *self, siblings_t *siblings);
void write_window_deinit(write_window_t *self);

/* Returns true if there is room for a proposal after others that cost `pending` in total. */
bool write_window_has_room(const write_window_t *self, size_t pending);
/* Returns true if a proposal may be sent now. `is_express` says that its client has nothing in flight. */
bool write_window_admits(write_window_t *self, size_t cost, bool is_express);
/* Keeps the other gateways from taking the room for proposals that cost `pending` and will be sent in this turn. */
void write_window_reserve(write_window_t *self, size_t pending);
/* Returns the proposal's flight number. */
uint64_t write_window_send(write_window_t *self, uint64_t request_id, size_t cost, uint64_t now_us);
/* Handles a result. `flight` is 0 if the call has ended; its proposal has still been using the window. */
void write_window_deliver(write_window_t *self, uint64_t flight, uint64_t request_id,
                          uint64_t now_us);
/* Releases a proposal that will have no result. */
void write_window_forget(write_window_t *self, uint64_t flight);
/* Releases all proposals. */
void write_window_clear(write_window_t *self);
/* Tells the other gateways exactly what is in flight. Call it at the end of each turn if the window is shared. */
void write_window_publish(write_window_t *self);
/* Limits the size to what voters with a budget of `memory_bytes` can hold. */
void write_window_limit(write_window_t *self, size_t memory_bytes);
/* Halves the window. */
void write_window_shrink(write_window_t *self);
/* Notes the member's applied index, and the bytes of all entries that it has applied. */
void write_window_note_applied(write_window_t *self, uint64_t index, uint64_t bytes);
/* Expires old proposals and adjusts the size. Call it once per turn, after the results and before sending. */
void write_window_update(write_window_t *self, uint64_t now_us);
/* Returns when a full window may have room even without a result, or DEADLINE_NONE. */
uint64_t write_window_deadline(const write_window_t *self);
