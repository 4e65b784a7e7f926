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
    /* A client with less than this behind its oldest request is not flooding, and is paused only to avoid refusals. */
    MODEST_BYTES = 256 << 10,
    /* The limit for a client that does not read its responses. Its connection may have been paused before. */
    UNREAD_BYTES = 2 * LIMIT_NATIVE_WAITING_BYTES
};

const size_t *sessions_waiting_bytes(const sessions_t *self)
{
    return &self->waiting_total;
}

static bool upload_waits(const session_t *session)
{
    return session->upload.id && !session->upload.is_admitted;
}

/* The size of an upload is unknown, so each counts as the largest request. The first one may go beyond what a flood of
 * whole requests keeps waiting. */
void session_uploads_advance(sessions_t *self)
{
    size_t largest = self->cfg.message_bytes_max;
    for (const uint64_t *number = NULL; (number = fifo_front(&self->uploads));
         fifo_pop(&self->uploads)) {
        session_t *session = id_map_get(&self->by_number, *number);
        if (session && upload_waits(session)) {
            size_t held = self->admitted_uploads * largest +
                          self->waiting_total / (self->admitted_uploads ? 2 : 4);
            if (memory_admits(self->cfg.memory, held, largest)) {
                self->uploads_advanced_us = self->now_us;
            } else if (self->now_us < self->uploads_advanced_us + ZMTP_MEMORY_WAIT_US) {
                return;
            }
            session->upload.is_admitted = true;
            self->admitted_uploads++;
            session_update_pressure(self, session);
        }
        if (session) {
            session->is_in_uploads = false;
        }
    }
}

void session_queue_upload(sessions_t *self, session_t *session)
{
    if (self->uploads.count == 0) {
        self->uploads_advanced_us = self->now_us;
    }
    if (!session->is_in_uploads) {
        session->is_in_uploads = true;
        *(uint64_t *)fifo_push(&self->uploads) = session->number;
    }
    session_uploads_advance(self);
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

/* All waiting requests count as one client of the budget, which leaves the request core the memory to execute them.
 * Flooding clients are paused first. A modest client with leases is not, because its renewals would wait too. */
static bool should_pause(const sessions_t *self, const session_t *session)
{
    const session_request_t *oldest = fifo_front(&session->waiting);
    if (!oldest && !upload_waits(session)) {
        return false;
    }
    bool is_modest = !oldest || session->waiting_bytes - bytes_len(oldest->body) < MODEST_BYTES;
    bool is_exempt = session->waiting_bytes + session->upload.bytes < MEMORY_LIGHT_BYTES / 8 ||
                     (is_modest && session->has_leases);
    size_t held = (self->waiting_total + self->upload_total) * (is_modest ? 1 : 4);
    return (session->waiting_bytes >= LIMIT_NATIVE_WAITING_BYTES ||
            session->waiting.count >= LIMIT_NATIVE_WAITING / 2 ||
            (!is_exempt && !memory_admits(self->cfg.memory, held, 0))) &&
           may_pause(self, session);
}

/* Requests that back pressure cannot stop are refused, first those of clients that flood or do not read. */
static bool lacks_memory(const sessions_t *self, const session_t *session, size_t bytes)
{
    const session_request_t *oldest = fifo_front(&session->waiting);
    size_t behind = oldest ? session->waiting_bytes - bytes_len(oldest->body) : 0;
    if (behind + bytes < MEMORY_LIGHT_BYTES / 8) {
        return false;
    }
    if (may_pause(self, session) || session->waiting_bytes + bytes <= MEMORY_LIGHT_BYTES) {
        return memory_is_exhausted(self->cfg.memory);
    }
    bool is_modest = session->waiting_bytes < MODEST_BYTES && session_has_window(self, session);
    return !memory_admits(self->cfg.memory, self->waiting_total / (is_modest ? 4 : 1), bytes);
}

static bool delays_pongs(const session_t *session)
{
    return session->waiting_bytes >= DELAY_PONGS_BYTES || upload_waits(session);
}

void session_update_pressure(sessions_t *self, session_t *session)
{
    for (; session->pongs_owed && !delays_pongs(session); session->pongs_owed--) {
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
    if (!session->accepts_parts || !delays_pongs(session) ||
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
    bool is_unaffordable = lacks_memory(self, session, bytes);
    if (session->waiting.count >= LIMIT_NATIVE_WAITING ||
        (is_unread && session->waiting_bytes >= UNREAD_BYTES) || is_unaffordable) {
        metrics_add(self->metrics, METRIC_MEMORY_REFUSALS, is_unaffordable);
        return is_unread
                   ? "quoral: too many requests are queued because the client is not reading its "
                     "responses"
                   : "quoral: too many requests are queued because the client sends them faster "
                     "than they are executed";
    }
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
    return request;
}

void session_release(sessions_t *self, session_t *session)
{
    if (session->waiting.count == 0 && !session->is_paused) {
        return;
    }
    while (session->waiting.count && session_admits(self, session, fifo_front(&session->waiting))) {
        session_request_t request = take_waiting(self, session);
        session_deliver(self, &request);
        if (session->is_abandoned) { /* it must not time out while it makes progress */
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
