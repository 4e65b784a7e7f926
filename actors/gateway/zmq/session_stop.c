/* Sends ZeroMQ clients away when the member stops (docs/reference/protocol.md, "When a member stops").
 *
 * If the server closes a connection, a write may be on its way, and its client cannot tell that it had no effect. So a
 * client gets some time to leave first. After that, its new calls are refused, and its connection is closed behind the
 * last response. The request core bounds the whole wait (api/core/api_stop.c). */
#include "actors/gateway/zmq/sessions_private.h"

enum {
    NOTIFIED_US = 1000000,  /* for a client that has promised to leave; covers a long round trip */
    UNNOTIFIED_US = 200000, /* for the others, which may react to the end of a stream */
    IDLE_US = 1000000 /* without a call for this long, such a client does not delay the stop */
};

void sessions_stop(sessions_t *self, uint64_t now_us)
{
    self->now_us = now_us;
    self->is_stopping = true;
    for (size_t i = 0; i < self->count; i++) {
        session_t *session = self->list[i];
        if (session->greeted && session->leaves_on_stop) {
            session->leave_by_us = now_us + NOTIFIED_US;
            session_welcome(self, session);
        } else if (session->greeted && now_us < session->used_us + IDLE_US) {
            session->leave_by_us = now_us + UNNOTIFIED_US;
        }
    }
}

bool session_is_overstaying(const sessions_t *self, const session_t *session)
{
    return self->is_stopping && self->now_us >= session->leave_by_us;
}

static bool has_open_work(const sessions_t *self, const session_t *session)
{
    const sessions_transport_t *transport = &self->transport;
    return session->calls.count > 0 || session->upload.id || session->dirty ||
           session->replies.dones > 0 ||
           (transport->unsent &&
            transport->unsent(transport->context, bytes_slice(session->route)) > 0);
}

void session_close_overstaying(sessions_t *self)
{
    for (size_t i = self->is_stopping ? self->count : 0; i > 0; i--) {
        session_t *session = self->list[i - 1];
        if (session_is_overstaying(self, session) && !has_open_work(self, session)) {
            if (self->transport.close) {
                self->transport.close(self->transport.context, bytes_slice(session->route));
            }
            session_end(self, session);
        }
    }
}
