/* client_expiry: attaches expiring keys to shared leases. Pure; embedded in client_session. Keep it equal to the Python
 * package's _expiry.py.
 *
 * A key gets its lease when its call is next to be sent, so that waiting for a connection does not use up its TTL. If
 * no lease fits, one is granted with some slack. Later writes wait for it, to keep their order; reads do not. These
 * leases have a fixed deadline where the server supports that, and are never renewed or revoked. A lease fits if:
 *
 *   1. it certainly lasts for the key's TTL from the start of the call, however slow its grant was;
 *   2. it ends between a quarter of the slack, which is left for the write itself, and all of it after the key is due;
 *   3. its own TTL is close to the key's, because an election restarts that TTL on other servers.
 *
 * All leases are forgotten with each new session or login, which may have another history or user. They are also
 * forgotten when one is gone, or when a call is denied, because the user may have lost access to another key of its
 * lease. Such a call had no effect, and is resent once. An asynchronous one fails instead if a later write has
 * succeeded, because it could undo that write. */
#pragma once

#include "client/native/connection/client_session.h"

enum { CLIENT_EXPIRY_LEASES_MAX = 512 }; /* enough for a mix of all TTLs up to a day */

typedef struct {
    uint64_t id;
    int64_t ttl_s;
    uint64_t requested_us; /* its TTL began between these two times */
    uint64_t granted_us;
} client_shared_lease_t;

typedef struct {
    client_shared_lease_t leases[CLIENT_EXPIRY_LEASES_MAX]; /* newest first */
    size_t leases_n;
    uint64_t epoch;      /* rises when the leases are forgotten */
    uint64_t generation; /* the session's, as last seen */
    uint64_t next_denial_us;
    client_call_t grant;
    client_shared_lease_t requested;
    uint64_t requester; /* the number of the call that needs it */
} client_expiry_t;

void client_expiry_forget(client_session_t *session);
/* Returns whether the next call, which has expiring keys, can be sent. Otherwise it has failed, or is still waiting. */
bool client_expiry_prepare(client_session_t *session, client_call_t *call, uint64_t now_us);
/* Queues a call that was refused with `text` again if its lease may be the cause, and returns whether it did. */
bool client_expiry_retry(client_session_t *session, client_call_t *call, slice_t text,
                         uint64_t now_us);
