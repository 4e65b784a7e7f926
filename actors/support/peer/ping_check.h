/* ping_check: detects that the connection to a member has stopped delivering, although frames from that member still
 * arrive. Pure; embedded in its link.
 *
 * A late PONG does not prove that, for two reasons:
 * - The PONG may be queued behind the member's own large frames. Its PINGs use the same queue, so the check fails only
 *   if several of them have arrived without a PONG in between.
 * - Our PING may be queued behind our own large frames. So the timeout grows with the bytes sent before it. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

typedef struct {
    bool is_waiting;      /* for the answer to a PING */
    uint64_t sent_us;     /* of that PING */
    uint64_t bytes_ahead; /* sent before it, and not known to have arrived */
    uint64_t bytes_after; /* sent since */
    unsigned pings;       /* received since the last PONG */
    unsigned slowdown;    /* how often the assumed transfer rate has been halved */
} ping_check_t;           /* zero-initialized is ready for use */

/* The connection was closed: PINGs that were sent earlier no longer count. */
void ping_check_restart(ping_check_t *self);
void ping_check_count_bytes(ping_check_t *self, size_t bytes);
/* A PING is sent to the member. */
void ping_check_on_sent(ping_check_t *self, uint64_t now_us);
/* A PING has arrived from the member. */
void ping_check_on_ping(ping_check_t *self);
/* A PONG has arrived for the PING of `sent_us`. Returns true if that is the awaited PING or a later one. */
bool ping_check_on_pong(ping_check_t *self, uint64_t sent_us);
/* Returns true if the connection should be replaced. If large frames were in flight, the link may be slower than
 * assumed, so later checks allow twice as much time per byte. */
bool ping_check_has_failed(ping_check_t *self, uint64_t timeout_us, uint64_t now_us);
