/* client_denial: why the server refuses a request that the library retries, and whether for good. Pure; embedded.
 *
 * A refusal is final once it is repeated. A single one may be due to an expired token, or to a concurrent change of the
 * users. */
#pragma once

#include "client/native/calls/client_calls.h"
#include "client/native/connection/client_session.h"

typedef struct {
    char text[CLIENT_REFUSAL_BYTES]; /* "" unless the last attempt was refused */
    grpc_code_t code; /* of the last attempt if that refusal may be final, otherwise GRPC_OK */
    uint64_t
        final_us; /* when that attempt ended, if the one before it was refused too; otherwise 0 */
} client_denial_t;

/* Records the outcome of an attempt. */
void client_denial_note(client_denial_t *self, const client_call_t *call,
                        const client_session_t *session, uint64_t now_us);
