#include "actors/support/peer/contact_shell.h"

#include <stdlib.h>

#include "actors/support/curve/handshakes_shell.h"
#include "actors/support/peer/endpoint.h"
#include "actors/support/peer/peer_socket_shell.h"
#include "actors/support/peer/reach_shell.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/version.h"

enum { REACH_US = 1000000 };

/* Returns false if no allowed certificate has the key of the member at this URL. */
static bool set_keys(contact_t *self)
{
    uint8_t key[CURVE_KEY_BYTES];
    if (!self->env->curve || curve_connect(self->env->curve, self->socket, self->url, 0, key)) {
        return true;
    }
    self->refusal = "no allowed CURVE certificate has this peer URL";
    return false;
}

void contact_init(contact_t *self, const contact_env_t *env, const char *url, const char *address)
{
    char *endpoint = endpoint_of(url);
    *self = (contact_t){.env = env,
                        .url = xstrdup(url),
                        .address = xstrdup(address),
                        .socket = endpoint ? peer_socket_new(ZMQ_DEALER) : NULL};
    if (self->socket) {
        peer_socket_place(self->socket, 0);
        zsock_set_immediate(self->socket, 1);
        zsock_set_reconnect_ivl_max(self->socket, env->reconnect_max_ms);
        self->monitor =
            handshakes_watch(self->socket, ZMQ_EVENT_CONNECTED | ZMQ_EVENT_CLOSED |
                                               ZMQ_EVENT_CONNECT_RETRIED | HANDSHAKES_EVENTS);
        if (!set_keys(self) ||
            !peer_socket_connect(self->socket, url, address, env->relay, false)) {
            contact_close(self);
        }
    }
    self->has_failed = self->socket == NULL;
    free(endpoint);
}

void contact_close(contact_t *self)
{
    handshakes_unwatch(self->socket, &self->monitor);
    zsock_destroy(&self->socket);
}

void contact_deinit(contact_t *self)
{
    contact_close(self);
    free(self->url);
    free(self->address);
    *self = (contact_t){0};
}

bool contact_send(contact_t *self, uint64_t sender, const peer_msg_t *msg)
{
    const peer_header_t header = {.from = sender, .level = FEATURE_LEVEL};
    bytes_t *frame = self->socket ? peer_frame_encode(&header, msg) : NULL;
    bool is_sent = frame && peer_socket_send(self->socket, frame, 0);
    bytes_unref(&frame);
    return is_sent;
}

static void read_monitor(contact_t *self)
{
    enum { ADDRESS_BYTES = 256 };
    unsigned event = 0;
    unsigned value = 0;
    char address[ADDRESS_BYTES];
    while (self->monitor &&
           handshakes_next(self->monitor, &event, &value, address, sizeof address)) {
        const char *why = NULL;
        if (event == ZMQ_EVENT_CONNECTED) {
            self->was_connected = true;
            continue;
        }
        self->has_failed = true; /* every other event ends an attempt */
        if (handshakes_explain(event, value, HANDSHAKES_CLIENT, self->env->curve != NULL, &why)) {
            self->refusal = why;
            self->has_wrong_keys |= event != ZMQ_EVENT_HANDSHAKE_FAILED_NO_DETAIL;
        }
    }
}

peer_msg_t *contact_receive(contact_t *self, peer_header_t *header)
{
    peer_msg_t *msg = NULL;
    for (int i = 0; self->socket && !msg && i < LIMIT_PEER_BURST; i++) {
        bool more = false;
        bytes_t *bytes = peer_socket_receive(self->socket, &more);
        if (!bytes) {
            break;
        }
        peer_frame_t frame;
        if (peer_frame_open(bytes_slice(bytes), FEATURE_LEVEL, &frame) == 0 &&
            peer_frame_decode(&frame, &msg) == 0) {
            *header = frame.header;
        }
        bytes_unref(&bytes);
    }
    read_monitor(self);
    return msg;
}

static char *relay_error(const contact_t *self)
{
    return self->env->relay ? tls_relay_last_error(self->env->relay, self->url, self->address)
                            : NULL;
}

bool contact_is_rejected(const contact_t *self)
{
    return self->has_wrong_keys ||
           (self->env->relay && tls_relay_is_rejected(self->env->relay, self->url, self->address));
}

static char *known_reason(const contact_t *self)
{
    char *why = relay_error(self);
    if (why || self->refusal) {
        return why ? why : xstrdup(self->refusal);
    }
    return self->was_connected ? xstrdup("connected, but got no response: check that this is the "
                                         "peer URL of a running member")
                               : NULL;
}

void contact_explain(const contact_t *const *contacts, size_t count, char **why)
{
    reach_t *unreached = xcalloc(count + 1, sizeof *unreached);
    size_t unknown = 0;
    for (size_t i = 0; i < count; i++) {
        why[i] = known_reason(contacts[i]);
        if (!why[i]) {
            unreached[unknown++] =
                (reach_t){.url = contacts[i]->url, .address = contacts[i]->address};
        }
    }
    reach_try(unreached, unknown, REACH_US);
    for (size_t i = 0, next = 0; i < count; i++) {
        if (!why[i]) {
            char *found = unreached[next++].why;
            why[i] = found ? found : xstrdup("timed out waiting for a response");
        }
    }
    free(unreached);
}
