#include "actors/support/curve/handshakes_shell.h"

#include <assert.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "base/xalloc.h"

zsock_t *handshakes_watch(zsock_t *socket, int events)
{
    static _Atomic unsigned count;
    char address[48];
    (void)snprintf(address, sizeof address, "inproc://handshakes-%u", atomic_fetch_add(&count, 1));
    if (zmq_socket_monitor(zsock_resolve(socket), address, events) != 0) {
        return NULL;
    }
    zsock_t *monitor = zsock_new(ZMQ_PAIR);
    if (monitor) {
        /* No bound: the thread that does the network's work waits for room otherwise, and everybody with it. It is
         * one event per connection that failed, until the owner's next turn. */
        zsock_set_rcvhwm(monitor, 0);
        if (zmq_connect(zsock_resolve(monitor), address) != 0) {
            zsock_destroy(&monitor);
        }
    }
    if (!monitor) {
        (void)zmq_socket_monitor(zsock_resolve(socket), NULL, 0);
    }
    return monitor;
}

void handshakes_unwatch(zsock_t *socket, zsock_t **monitor_p)
{
    if (*monitor_p) {
        (void)zmq_socket_monitor(zsock_resolve(socket), NULL, 0);
        zsock_destroy(monitor_p);
    }
}

bool handshakes_next(zsock_t *monitor, unsigned *event, unsigned *value, char *address, size_t size)
{
    uint8_t head[6] = {0}; /* the event, then what goes with it, in the machine's order */
    uint16_t number = 0;
    uint32_t detail = 0;
    void *handle = zsock_resolve(monitor);
    if (zmq_recv(handle, head, sizeof head, ZMQ_DONTWAIT) < 0) {
        return false;
    }
    memcpy(&number, head, sizeof number);
    memcpy(&detail, head + sizeof number, sizeof detail);
    int len = zmq_recv(handle, address, size - 1, ZMQ_DONTWAIT);
    address[len < 0 ? 0 : (size_t)len < size ? (size_t)len : size - 1] = '\0';
    *event = number;
    *value = detail;
    return true;
}

static const char *explain_protocol(unsigned value, bool is_server, bool has_curve)
{
    if (value == ZMQ_PROTOCOL_ERROR_ZMTP_MECHANISM_MISMATCH) {
        if (is_server) {
            return has_curve ? "refused a connection without CURVE"
                             : "refused a connection with CURVE: no CURVE key is configured for "
                               "this port";
        }
        return has_curve ? "the other side does not use CURVE" : "the other side requires CURVE";
    }
    if (value == ZMQ_PROTOCOL_ERROR_ZMTP_CRYPTOGRAPHIC) {
        return is_server ? "refused a connection that expected a different server key"
                         : "the other side does not have the expected key";
    }
    return NULL;
}

bool handshakes_explain(unsigned event, unsigned value, handshakes_side_t side, bool has_curve,
                        const char **text)
{
    bool is_server = side == HANDSHAKES_SERVER;
    *text = NULL;
    if (event == ZMQ_EVENT_HANDSHAKE_FAILED_PROTOCOL) {
        *text = explain_protocol(value, is_server, has_curve);
    } else if (event == ZMQ_EVENT_HANDSHAKE_FAILED_AUTH && !is_server) {
        *text = "the other side does not allow this key";
    } else if (event == ZMQ_EVENT_HANDSHAKE_FAILED_NO_DETAIL && has_curve) {
        *text = "the other side closed the connection during the handshake: it may be stopping, "
                "have a different key, or not use CURVE";
    }
    return *text != NULL;
}

void handshakes_excuse(handshakes_t *self, unsigned count)
{
    atomic_fetch_add(&self->excused, count);
}

bool handshakes_take_excuse(handshakes_t *self)
{
    unsigned left = atomic_load(&self->excused);
    while (left > 0 && !atomic_compare_exchange_weak(&self->excused, &left, left - 1)) {
    }
    return left > 0;
}

static void note(handshakes_t *self, unsigned event, unsigned value, const char *text,
                 const char *address, uint64_t now_us)
{
    uint64_t held_back = 0;
    unsigned kind = (event >> 8 ^ (value & 0xff)) & 0xff;
    metrics_add(self->metrics, self->counter, 1);
    if (log_limiter_admit(&self->noted, kind, slice_str(address), now_us, &held_back)) {
        self->log(self->log_context, LEVEL_WARN, self->actor, text,
                  LOG_FIELDS(log_text("address", address), log_u64("held-back", held_back),
                             log_if(!self->has_curve, log_text("flag", self->flag))));
    }
}

bool handshakes_take(handshakes_t *self, zsock_t *monitor, handshakes_side_t side, uint64_t now_us,
                     handshakes_news_t *news)
{
    for (int i = 0; i < LIMIT_HANDSHAKE_EVENTS; i++) {
        unsigned event = 0;
        unsigned value = 0;
        char address[256];
        const char *text = NULL;
        if (!handshakes_next(monitor, &event, &value, address, sizeof address)) {
            return false;
        }
        if (event & (ZMQ_EVENT_DISCONNECTED | ZMQ_EVENT_CLOSED)) {
            news->closed = true;
            continue;
        }
        if (side == HANDSHAKES_SERVER && event == ZMQ_EVENT_HANDSHAKE_FAILED_NO_DETAIL &&
            handshakes_take_excuse(self)) {
            continue;
        }
        news->anew |= event != ZMQ_EVENT_HANDSHAKE_FAILED_NO_DETAIL || self->has_curve;
        if (!handshakes_explain(event, value, side, self->has_curve, &text)) {
            continue;
        }
        note(self, event, value, text, address, now_us);
    }
    return true;
}
