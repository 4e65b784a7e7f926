#include "actors/gateway/zmq/sessions_private.h"

/* Another client may take over the route, and must inherit neither the responses nor the user of this session. */
static void forget_route(sessions_t *self, session_t *session)
{
    slice_t no_route = slice("", 0);
    table_remove(&self->by_route, session->route_hash, session);
    self->last_found = NULL;
    bytes_unref(&session->route);
    session->route = bytes_new(no_route.data, no_route.len);
    session->route_hash = hash_slice(no_route);
    table_add(&self->by_route, session->route_hash, session);
}

void session_advance_abandoned(sessions_t *self, session_t *session)
{
    session_clear_dirty(self, session);
    session_drop_calls(self, session, true);
    if (session->calls.count == 0) {
        metrics_add(self->metrics, METRIC_NATIVE_LOST, 1);
        self->touched = true; /* the next tick updates the gauges */
        session_end(self, session);
    } else {
        session_take_all(self, session);
    }
}

void sessions_left(sessions_t *self, slice_t route)
{
    session_t *session = session_find(self, route);
    if (session) {
        session->is_abandoned = true;
        forget_route(self, session);
        session_advance_abandoned(self, session);
    }
}

bool sessions_is_abandoned(const sessions_t *self, uint64_t id)
{
    const session_call_t *call = session_call_find(self, id);
    const sessions_transport_t *transport = &self->transport;
    return !call || call->session->is_abandoned ||
           (transport->has_hung_up &&
            transport->has_hung_up(transport->context, bytes_slice(call->session->route)));
}

/* A library that gets "no leader" leaves the member, although the others may be down. It could not log in again without
 * a quorum, could not renew leases while it dials, and would give up the other writes that it cannot recall. */
bool sessions_may_leave(const sessions_t *self, uint64_t id)
{
    const session_call_t *call = session_call_find(self, id);
    const session_t *session = call ? call->session : NULL;
    if (!session || session->is_abandoned || session->token || session->has_leases) {
        return false;
    }
    size_t at = 0;
    void *known = NULL;
    while (!session->recalls && (known = id_map_next(&session->calls, &at))) {
        const session_call_t *other = &self->slots[(uintptr_t)known - 1];
        if (other != call && other->method != METHOD_NATIVE_ENDPOINTS) {
            return false;
        }
    }
    return session->upload.id == 0;
}

static bool is_queued_write(const session_call_t *call)
{
    return !call->begun && (call->method == METHOD_PUT || call->method == METHOD_DELETE_RANGE ||
                            call->method == METHOD_TXN);
}

static void return_write(sessions_t *self, uint64_t id)
{
    session_end_call(self, id, api_error_code(API_NOT_SENT), api_error_text(API_NOT_SENT));
}

/* All writes return in one step, so that a leader cannot be elected between an earlier and a later one. That includes
 * the ordered ones that still wait in front of the request core. */
void session_on_recall(sessions_t *self, session_t *session)
{
    if (!session->recalls) {
        session_refuse(self, session, 0, NATIVE_BAD_COMMAND);
        return;
    }
    bool is_leaderless = api_status(self->api).leader == 0;
    size_t at = 0;
    void *known = NULL;
    while (is_leaderless && (known = id_map_next(&session->calls, &at))) {
        const session_call_t *call = &self->slots[(uintptr_t)known - 1];
        uint64_t id = session_call_id(self, call);
        if (call->begun) {
            self->touched = true;
            api_call_recall(self->api, id);
        } else if (is_queued_write(call)) {
            return_write(self, id);
        }
        if (!session_call_find(self, id)) {
            id_map_again(&at);
        }
    }
}

uint64_t session_return_due_us(const sessions_t *self, const session_call_t *call)
{
    bool may_return = call->session->recalls && is_queued_write(call) &&
                      call->deadline_us != DEADLINE_NONE && api_status(self->api).leader == 0;
    return may_return ? call->deadline_us - earlier(call->deadline_us, API_UNSENT_NOTICE_US)
                      : DEADLINE_NONE;
}

uint64_t session_return_due_writes(sessions_t *self, session_t *session)
{
    bool may_have_any = session->waiting.count && api_status(self->api).leader == 0;
    uint64_t next_us = DEADLINE_NONE;
    size_t at = 0;
    void *known = NULL;
    while (may_have_any && (known = id_map_next(&session->calls, &at))) {
        const session_call_t *call = &self->slots[(uintptr_t)known - 1];
        uint64_t due_us = session_return_due_us(self, call);
        if (due_us <= self->now_us) {
            return_write(self, session_call_id(self, call));
            id_map_again(&at);
        } else {
            next_us = earlier(next_us, due_us);
        }
    }
    return next_us;
}

void sessions_drop(sessions_t *self, slice_t route)
{
    session_t *session = session_find(self, route);
    if (session) {
        self->touched = true; /* the next tick updates the gauges */
        session_end(self, session);
    }
}

void sessions_disconnect_all(const sessions_t *self, bool only_with_leases)
{
    for (size_t i = 0; self->transport.close && i < self->count; i++) {
        if (!only_with_leases || self->list[i]->has_leases) {
            self->transport.close(self->transport.context, bytes_slice(self->list[i]->route));
        }
    }
}
