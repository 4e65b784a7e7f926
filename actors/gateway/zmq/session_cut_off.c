/* Decides whether a member that is cut off may send a session's client away.
 *
 * A library that gets "no leader" leaves the member, although the others may be down. It could not log in again without
 * a quorum, could not renew leases while it dials, and would give up its other writes.
 * Such a client stays until it notices the missing leader itself, through a timeout or a stream that ends. */
#include "actors/gateway/zmq/sessions_private.h"

enum {
    /* A client that has stayed has nowhere to go. */
    STAY_US = 10000000,
    /* Writes that arrive within this time were sent before the refusal arrived. Libraries resend after 250 ms. */
    IN_TRANSIT_US = 200000
};

static bool has_other_calls(const sessions_t *self, const session_call_t *call)
{
    size_t at = 0;
    void *known = NULL;
    while ((known = id_map_next(&call->session->calls, &at))) {
        const session_call_t *other = &self->slots[(uintptr_t)known - 1];
        if (other != call && other->method != METHOD_NATIVE_ENDPOINTS) {
            return true;
        }
    }
    return call->session->upload.id != 0;
}

bool sessions_send_away(sessions_t *self, uint64_t id, uint64_t now_us)
{
    const session_call_t *call = session_call_find(self, id);
    session_t *session = call ? call->session : NULL;
    if (!session || session->is_abandoned || session->token || session->has_leases ||
        (session->sent_away_us && now_us < session->sent_away_us + STAY_US) ||
        has_other_calls(self, call)) {
        return false;
    }
    session->sent_away_us = now_us;
    return true;
}

unsigned session_call_flags(const sessions_t *self, const session_t *session)
{
    bool follows = session->sent_away_us && self->now_us < session->sent_away_us + IN_TRANSIT_US;
    return CALL_FAILS_OVER | (session->retries ? CALL_RETRIES : 0) |
           (follows ? CALL_FOLLOWS_REFUSAL : 0);
}
