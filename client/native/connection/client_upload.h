/* client_upload: splits large requests into PART messages and paces what a session sends, so that lease renewals and
 * heartbeats never queue behind much data (docs/reference/protocol.md, "Large messages and slow links"). Pure; embedded
 * in client_session.
 *
 * The member does not acknowledge requests. The client sends a PING after each NATIVE_PART_BYTES instead, and the PONG
 * confirms that they have arrived. */
#pragma once

#include "client/native/calls/client_call.h"
#include "messages/zmq/native_pace.h"

typedef struct {
    uint64_t call; /* id of the call that is being sent in parts; 0: none */
    size_t offset; /* bytes of its request that have been sent */
    native_pace_t pace;
    uint64_t unpinged;    /* bytes sent since the last PING */
    uint64_t unconfirmed; /* bytes sent before PINGs that have no PONG yet */
    uint64_t pings;       /* how many such PINGs there are */
} client_upload_t;        /* zero-initialised is a new session */

/* Returns the next piece of the call's request. *is_last: it goes into the CALL itself, and not into a PART. */
slice_t client_upload_next(client_upload_t *self, const client_call_t *call, bool *is_last);
bool client_upload_has_credit(client_upload_t *self, uint64_t now_us);
bool client_upload_needs_ping(const client_upload_t *self);
/* Call these for every PING that is sent and every PONG that arrives. */
void client_upload_pinged(client_upload_t *self);
void client_upload_ponged(client_upload_t *self, uint64_t now_us);
