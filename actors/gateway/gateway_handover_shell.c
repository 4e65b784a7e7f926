/* Decides which connections the first gateway hands to the others (gateway_group_shell.h), and moves them.
 *
 * Programs that call the API are spread. Browsers, scrapers and probes stay with the first gateway, because their pages
 * may need its service directory, which would otherwise be loaded once per gateway. An HTTP/1.1 connection goes
 * back there when it asks for anything but a JSON call.
 *
 * A gateway sends no HANDOVER after it has confirmed STOP, and no loop ends until all gateways have confirmed it. The
 * last look at the mailbox in gateway_loop() therefore finds every connection that is still on its way. */
#include <stdlib.h>
#include <strings.h>

#include "actors/gateway/gateway_private_shell.h"
#include "base/xalloc.h"

/* The connection in a HANDOVER. */
typedef struct {
    stream_t stream;  /* fd -1 = a gateway has adopted it */
    buf_t text;       /* the plaintext that has already been received */
    bool is_assigned; /* by gateway_group_assign */
    size_t listener;  /* listener_config_t.number */
} moving_client_t;

static void destroy_handover(void *object)
{
    moving_client_t *handover = object;
    if (handover->stream.fd >= 0) {
        uint8_t scratch[4096];
        stream_close(&handover->stream, scratch, sizeof scratch);
    }
    buf_deinit(&handover->text);
    free(handover);
}

/* Browsers send this header with every POST, and then reuse the connection for the console's other pages. */
static bool has_origin_header(slice_t head)
{
    static const char name[] = "\norigin:";
    for (size_t at = 0; at + sizeof name <= head.len && at < LIMIT_HEADER_LIST_BYTES; at++) {
        if (head.data[at] == '\n' &&
            strncasecmp((const char *)head.data + at, name, sizeof name - 1) == 0) {
            return true;
        }
    }
    return false;
}

static bool is_json_call(slice_t text)
{
    return slice_starts_with(text, slice_str("POST /v3"));
}

/* gRPC libraries offer only HTTP/2 in ALPN, while general HTTP clients also offer HTTP/1.1. */
bool gateway_calls_api(const client_t *client, protocol_t protocol, slice_t rest)
{
    const listener_config_t *config = client->config;
    if (protocol == PROTOCOL_HTTP2) {
        const tls_session_t *tls = client->stream.tls;
        return config->has_grpc && !(tls && config->site && tls_session_offers_http1(tls));
    }
    return config->site && is_json_call(slice(client->first, client->first_len)) &&
           !has_origin_header(rest);
}

bool gateway_handover_begin(gateway_t *self, client_t *client, protocol_t protocol, slice_t rest)
{
    if (!self->cfg.group || self->cfg.index > 0 || self->stopping || client->is_assigned ||
        !gateway_calls_api(client, protocol, rest)) {
        return false;
    }
    client->is_assigned = true;
    client->gateway = gateway_group_assign(self->cfg.group);
    client->is_leaving = client->gateway != self->cfg.index;
    if (!client->is_leaving) {
        return false;
    }
    buf_append(&client->early_text, client->first, client->first_len);
    buf_append(&client->early_text, rest.data, rest.len);
    return true;
}

bool gateway_handover_back(gateway_t *self, client_t *client, slice_t text)
{
    const conn_t *conn = client->conn;
    if (self->cfg.index == 0 || self->stopping || !conn || !conn->ops->is_idle ||
        !conn->ops->is_idle(conn) || is_json_call(text)) {
        return false;
    }
    gateway_end_connection(self, client);
    client->gateway = 0;
    client->is_leaving = true;
    return true;
}

void gateway_handover_finish(gateway_t *self, client_t *client)
{
    epoll_watch(self->epoll, EPOLL_CTL_DEL, client->stream.fd, 0, NULL);
    moving_client_t *handover = xmalloc(sizeof *handover);
    *handover = (moving_client_t){.stream = client->stream,
                                  .text = client->early_text,
                                  .is_assigned = client->is_assigned,
                                  .listener = client->config->number};
    msg_t *msg = msg_new(MSG_HANDOVER);
    msg->u.handover.connection = shared_new(handover, destroy_handover);
    runtime_put(self->runtime, grpc_gateway_at(client->gateway), &msg);
    gateway_forget_client(self, client);
}

/* Serving a connection can start a turn (gateway_catch_up), so it must wait until the current turn is over. */
void gateway_on_handover(void *gateway, msg_t *msg)
{
    gateway_t *self = gateway;
    self->arrivals =
        xgrow(self->arrivals, &self->arrival_capacity, self->arrival_count + 1, sizeof(shared_t *));
    self->arrivals[self->arrival_count++] = msg->u.handover.connection;
    msg->u.handover.connection = NULL;
}

bool gateway_adopt_arrivals(gateway_t *self)
{
    if (self->arrival_count == 0) {
        return false;
    }
    for (size_t i = 0; i < self->arrival_count; i++) { /* more may arrive meanwhile */
        moving_client_t *handover = shared_object(self->arrivals[i]);
        size_t kind = handover->listener / LISTENER_TLS_MODE_COUNT;
        size_t tls_mode = handover->listener % LISTENER_TLS_MODE_COUNT;
        client_t *client =
            gateway_adopt(self, handover->stream, &self->listener_configs[kind][tls_mode]);
        handover->stream = (stream_t){.fd = -1};
        client->is_assigned = handover->is_assigned;
        client->gateway = self->cfg.index;
        gateway_begin_client(self, client, buf_slice(&handover->text));
        shared_unref(&self->arrivals[i]);
    }
    self->arrival_count = 0;
    gateway_count_connections(self);
    return true;
}
