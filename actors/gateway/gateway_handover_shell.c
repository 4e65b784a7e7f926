/* Decides which connections the first gateway hands to the others (gateway_group_shell.h), and moves them.
 *
 * Programs that call the API are spread. Browsers, scrapers and probes stay with the first gateway, because their pages
 * may need its service directory, which would otherwise be loaded once per gateway. An HTTP/1.1 connection goes
 * back there when it asks for anything but a JSON call. */
#include <strings.h>

#include "actors/gateway/gateway_private_shell.h"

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
static bool calls_api(const client_t *client, protocol_t protocol, slice_t rest)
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
    if (!self->cfg.group || self->cfg.index > 0 || client->is_assigned ||
        !calls_api(client, protocol, rest)) {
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
    if (self->cfg.index == 0 || !conn || !conn->ops->is_idle || !conn->ops->is_idle(conn) ||
        is_json_call(text)) {
        return false;
    }
    gateway_end_connection(self, client);
    client->gateway = 0;
    client->is_leaving = true;
    return true;
}

void gateway_handover_finish(gateway_t *self, client_t *client)
{
    gateway_watch_fd(self, EPOLL_CTL_DEL, client->stream.fd, 0, NULL);
    gateway_handover_t handover = {.stream = client->stream,
                                   .text = client->early_text,
                                   .is_assigned = client->is_assigned,
                                   .listener = client->config->number};
    unsigned index = client->gateway;
    gateway_forget_client(self, client);
    gateway_group_send(self->cfg.group, index, &handover);
}

void gateway_collect_handovers(gateway_t *self)
{
    gateway_handover_t handover;
    for (int i = 0;
         i < LIMIT_ACCEPT_BURST && gateway_group_take(self->cfg.group, self->cfg.index, &handover);
         i++) {
        size_t kind = handover.listener / LISTENER_TLS_MODE_COUNT;
        size_t tls_mode = handover.listener % LISTENER_TLS_MODE_COUNT;
        client_t *client =
            gateway_adopt(self, handover.stream, &self->listener_configs[kind][tls_mode]);
        client->is_assigned = handover.is_assigned;
        client->gateway = self->cfg.index;
        if (self->stopping) {
            gateway_close_client(self, client);
        } else {
            gateway_begin_client(self, client, buf_slice(&handover.text));
        }
        buf_deinit(&handover.text);
    }
    gateway_count_connections(self);
}
