/* native_pace: limits how many bytes a sender has in flight, so that an urgent message does not queue for long behind
 * bulk data in socket buffers (docs/reference/protocol.md, "Large messages and slow links"). Pure; embedded, one owner.
 *
 * The limit is what the receiver has confirmed in the last 250 to 500 ms. On a slow link, that bounds the queueing
 * delay to about half a second. On a fast link, the limit doubles with each round trip.
 *
 * The gateway and libquoral both use this folder, so the two ends of the ZeroMQ protocol share one implementation:
 * native_frame.h for requests and responses, and native_event.h for publications. */
#pragma once

#include "messages/zmq/native_frame.h"

enum {
    NATIVE_PACE_PERIOD_US = 250000,
    NATIVE_PACE_BYTES_MIN = 4 * NATIVE_PART_BYTES,
    /* Bounds the backlog of a receiver that suddenly slows down. Linux's TCP has the same default limit. */
    NATIVE_PACE_BYTES_MAX = 4 << 20
};

typedef struct {
    uint64_t since_us;          /* start of the current period */
    uint64_t current, previous; /* bytes confirmed in this period and in the one before */
} native_pace_t;                /* zero-initialised is ready */

static inline void native_pace_advance(native_pace_t *self, uint64_t now_us)
{
    if (now_us >= self->since_us + NATIVE_PACE_PERIOD_US) {
        bool is_adjacent = now_us < self->since_us + 2 * (uint64_t)NATIVE_PACE_PERIOD_US;
        *self = (native_pace_t){.since_us = now_us, .previous = is_adjacent ? self->current : 0};
    }
}

static inline void native_pace_confirm(native_pace_t *self, uint64_t bytes, uint64_t now_us)
{
    native_pace_advance(self, now_us);
    self->current += bytes;
}

/* Whether another message may be sent while `in_flight` bytes are unconfirmed. */
static inline bool native_pace_allows(native_pace_t *self, uint64_t in_flight, uint64_t now_us)
{
    native_pace_advance(self, now_us);
    return in_flight < NATIVE_PACE_BYTES_MIN ||
           (in_flight < NATIVE_PACE_BYTES_MAX && in_flight < self->current + self->previous);
}
