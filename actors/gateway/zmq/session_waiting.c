/* Requests that wait in front of the request core, and the back pressure that keeps their number bounded.
 *
 * Requests wait while the session's window is full, or while its client is over its share in the request core. A client
 * that paces its requests is then slowed by delaying its PONGs, so its lease renewals still arrive at once. Any other
 * client is slowed by not reading its connection. Requests are refused only if neither is possible. */
#include "actors/gateway/zmq/sessions_private.h"

#include "messages/limits.h"

enum {
    /* Enough to keep the request core busy until a paced client has received its PONGs. */
    DELAY_PONGS_BYTES = 1 << 20,
    /* Above this total, a connection is paused at an equal share, which may be below LIMIT_NATIVE_WAITING_BYTES. */
    PAUSE_TOTAL_BYTES = 32 << 20,
    /* A client with less than this behind its oldest request is not flooding, and is paused only to avoid refusals. */
    MODEST_BYTES = 256 << 10,
    PAUSE_MODEST_TOTAL_BYTES = LIMIT_NATIVE_WAITING_TOTAL_BYTES / 2,
    /* The limit for a client that does not read its responses. Its connection may have been paused before. */
    UNREAD_BYTES = 2 * LIMIT_NATIVE_WAITING_BYTES,
    /* Above this total, a client with more than an equal share is refused if its connection cannot be paused. */
    REFUSE_TOTAL_BYTES = 96 << 20
};

/* `bytes`: of a request that is to be added. */
static bool exceeds_share(const sessions_t *self, const session_t *session, size_t bytes,
                          size_t total_max)
{
    return self->waiting_total + bytes > total_max &&
           session->waiting_bytes + bytes > total_max / (self->waiting_sessions + 1);
}

/* Acknowledgements arrive on the same connection, so it must stay readable while responses wait for them. Otherwise
 * it could stay paused forever, because the held requests may be waiting for those responses. */
static bool may_pause(const sessions_t *self, const session_t *session)
{
    bool awaits_pace =
        session->accepts_parts && session->sent - session->acknowledged >= NATIVE_PACE_BYTES_MIN;
    return self->transport.pause && !awaits_pace && session->unreported.count == 0 &&
           !session_awaits_acknowledgement(self, session);
}

static bool should_pause(const sessions_t *self, const session_t *session)
{
    const session_request_t *oldest = fifo_front(&session->waiting);
    if (!oldest) {
        return false;
    }
    bool is_modest = session->waiting_bytes - bytes_len(oldest->body) < MODEST_BYTES;
    size_t total_max = is_modest ? PAUSE_MODEST_TOTAL_BYTES : PAUSE_TOTAL_BYTES;
    return (session->waiting_bytes >= LIMIT_NATIVE_WAITING_BYTES ||
            session->waiting.count >= LIMIT_NATIVE_WAITING / 2 ||
            exceeds_share(self, session, 0, total_max)) &&
           may_pause(self, session);
}

void session_update_pressure(sessions_t *self, session_t *session)
{
    for (; session->pongs_owed && session->waiting_bytes < DELAY_PONGS_BYTES;
         session->pongs_owed--) {
        session_control(self, session, &(native_header_t){.command = NATIVE_PONG}, NULL);
    }
    const sessions_transport_t *transport = &self->transport;
    if (session->is_paused != should_pause(self, session)) {
        session->is_paused = !session->is_paused;
        session->heard_us = self->now_us;
        transport->pause(transport->context, bytes_slice(session->route), session->is_paused);
    }
}

/* A PING in place of the PONG shows the client that the member is alive, without letting it send more. */
void session_on_ping(sessions_t *self, session_t *session)
{
    if (!session->accepts_parts || session->waiting_bytes < DELAY_PONGS_BYTES ||
        session->pongs_owed >= LIMIT_NATIVE_ON_THE_WAY) {
        session_control(self, session, &(native_header_t){.command = NATIVE_PONG}, NULL);
        return;
    }
    session->pongs_owed++;
    if (self->now_us >= session->asked_us + session->heartbeat_us / 2) {
        session->asked_us = self->now_us;
        session_control(self, session, &(native_header_t){.command = NATIVE_PING}, NULL);
    }
}

const char *session_wait(sessions_t *self, session_t *session, const session_request_t *request)
{
    size_t bytes = bytes_len(request->body);
    bool is_unread = session_awaits_acknowledgement(self, session);
    size_t total_max =
        may_pause(self, session) ? LIMIT_NATIVE_WAITING_TOTAL_BYTES : REFUSE_TOTAL_BYTES;
    if (session->waiting.count >= LIMIT_NATIVE_WAITING ||
        (is_unread && session->waiting_bytes >= UNREAD_BYTES) ||
        exceeds_share(self, session, bytes, total_max)) {
        return is_unread
                   ? "quoral: too many requests are queued because the client is not reading its "
                     "responses"
                   : "quoral: too many requests are queued because the client sends them faster "
                     "than they are executed";
    }
    self->waiting_sessions += session->waiting.count == 0;
    *(session_request_t *)fifo_push(&session->waiting) = *request;
    session_call_find(self, request->call)->waiting++;
    session->waiting_bytes += bytes;
    self->waiting_total += bytes;
    self->waiting_count++;
    session_update_pressure(self, session);
    return NULL;
}

static session_request_t take_waiting(sessions_t *self, session_t *session)
{
    session_request_t request = *(session_request_t *)fifo_front(&session->waiting);
    fifo_pop(&session->waiting);
    session_call_t *call = session_call_find(self, request.call);
    if (call) {
        call->waiting--;
    }
    size_t bytes = bytes_len(request.body);
    session->waiting_bytes -= bytes;
    self->waiting_total -= bytes;
    self->waiting_count--;
    self->waiting_sessions -= session->waiting.count == 0;
    return request;
}

void session_release(sessions_t *self, session_t *session)
{
    if (session->waiting.count == 0) {
        return;
    }
    while (session->waiting.count && session_admits(self, session, fifo_front(&session->waiting))) {
        session_request_t request = take_waiting(self, session);
        session_deliver(self, &request);
        if (session->state ==
            SESSION_ABANDONED) { /* it must not time out while it makes progress */
            session->heard_us = self->now_us;
        }
    }
    session_update_pressure(self, session);
}

/* sessions_output releases the requests, because the request core must not be called from its sink. */
void sessions_resume(sessions_t *self, uint64_t connection)
{
    session_t *session = id_map_get(&self->by_number, connection);
    if (session) {
        session_mark_dirty(self, session);
    }
}

void session_drop_waiting(sessions_t *self, session_t *session)
{
    while (session->waiting.count) {
        session_request_t request = take_waiting(self, session);
        bytes_unref(&request.body);
    }
    session->pongs_owed = 0;
    session_update_pressure(self, session);
}
