/* A JSON client on HTTP/1.1, such as Patroni or a script with curl. It opens a connection for each request, never
 * repeats one, and stays with its member until a request fails. */
#include <stdio.h>
#include <stdlib.h>

#include "actors/gateway/web/json_methods.h"
#include "messages/json/json_message.h"
#include "tests/sim/sim_etcd.h"

static const json_method_t *json_method_of(method_t method)
{
    size_t i = 0;
    while (json_method_at(i)->method != method) {
        i++;
    }
    return json_method_at(i);
}

static rpc_t *rpc_on(const connection_t *connection)
{
    etcd_client_t *client = connection->owner;
    rpc_t *rpc = client->rpcs;
    while (rpc->http != connection) {
        rpc++;
    }
    etcd_wake(client, client->sim->now_us);
    return rpc;
}

/* ---- responses ---- */

/* Returns what follows the first occurrence of `mark`, or NULL. */
static const char *after(const char *text, const char *mark)
{
    const char *found = strstr(text, mark);
    return found ? found + strlen(mark) : NULL;
}

/* Returns false if the response is incomplete. */
static bool read_body(const char *response, buf_t *out)
{
    const char *body = after(response, "\r\n\r\n");
    const char *length = after(response, "\r\nContent-Length: ");
    if (!body || length) {
        buf_text(out, body ? body : "");
        return body && out->len == strtoul(length, NULL, 10);
    }
    for (const char *chunk; (chunk = after(body, "\r\n")) != NULL;) {
        size_t len = strtoul(body, NULL, 16);
        if (len == 0 || strlen(chunk) < len + 2) {
            return len == 0;
        }
        buf_append(out, chunk, len);
        body = chunk + len + 2;
    }
    return false;
}

static void take_error(rpc_t *rpc, const char *body)
{
    slice_t rest = slice_str(after(body, "\"message\":\""));
    slice_t text = slice_take_until(&rest, '"');
    rpc->code = (grpc_code_t)strtoul(after(body, "\"code\":"), NULL, 10);
    (void)snprintf(rpc->text, sizeof rpc->text, "%.*s", (int)text.len, (const char *)text.data);
    outcomes_on_error(rpc);
    rpc_end(rpc, rpc->code, text);
}

static void take_result(rpc_t *rpc, const char *body)
{
    const char *streamed = after(body, "{\"result\":");
    slice_t text = slice_str(streamed ? streamed : body);
    buf_t error = {0};
    if (json_read_message(&text, json_method_of(rpc->method)->response, &rpc->response, &error) != JSON_READ) {
        sim_fail(rpc->client->sim, "m%u sends invalid JSON: %s", rpc->http->slot, body);
    }
    if (rpc->method == METHOD_LEASE_KEEP_ALIVE) {
        leases_on_renewal(rpc, buf_slice(&rpc->response));
    }
    rpc_end(rpc, GRPC_OK, slice_str(""));
}

static void on_bytes(connection_t *connection, const slice_t *packets, size_t count)
{
    (void)count;
    rpc_t *rpc = rpc_on(connection);
    buf_t *received = &connection->received;
    buf_append(received, packets->data, packets->len);
    *buf_reserve(received, 1) = '\0';
    buf_t body = {0};
    bool is_complete = read_body((const char *)received->data, &body);
    bool is_ok = slice_starts_with(buf_slice(received), slice_str("HTTP/1.1 200 "));
    char *text = buf_take_text(&body);
    if (is_complete && after(text, "\"code\":")) {
        take_error(rpc, text);
    } else if (is_complete && is_ok) {
        take_result(rpc, text);
    } else if (is_complete) { /* the member has refused the client before it has looked at the path */
        rpc_end(rpc, GRPC_UNKNOWN, slice_str(text));
    }
    free(text);
}

static void on_broken(connection_t *connection)
{
    rpc_t *rpc = rpc_on(connection);
    rpc->is_broken = true;
    rpc_end(rpc, GRPC_UNAVAILABLE, slice_str("connection reset"));
}

/* ---- requests ---- */

static void send_request(rpc_t *rpc)
{
    static const connection_ops_t ops = {.message = on_bytes, .broken = on_broken};
    etcd_client_t *client = rpc->client;
    const json_method_t *method = json_method_of(rpc->method);
    while (!(client->endpoints >> client->turn & 1)) {
        client->turn = (client->turn + 1) % SIM_MEMBERS_MAX;
    }
    rpc->http = sockets_dial_slot(client->sim->sockets, client->turn, SPEAKS_HTTP, &ops, client);
    rpc->http->stream = outcomes_attempt(rpc, rpc->http)->stream;
    buf_t body = {0};
    buf_t out = {0};
    if (!json_write_message(&body, method->request, buf_slice(&rpc->request))) {
        sim_fail(client->sim, "the request for /v3/%s is malformed", method->path);
    }
    buf_printf(&out, "POST /v3/%s HTTP/1.1\r\nHost: m%u:2379\r\n%sContent-Length: %zu\r\n\r\n", method->path,
               client->turn, rpc->needs_leader ? "Grpc-Metadata-Hasleader: true\r\n" : "", body.len);
    buf_append(&out, body.data, body.len);
    buf_deinit(&body);
    connection_send_bytes(rpc->http, &out);
}

uint64_t http_turn(etcd_client_t *client)
{
    uint64_t due_us = DEADLINE_NONE;
    for (rpc_t *rpc = client->rpcs; rpc < client->rpcs + RPCS; rpc++) {
        if (rpc->state == RPC_WAITING) {
            send_request(rpc);
        }
        if (rpc->state == RPC_SENT && client->sim->now_us >= rpc->half_close_us) {
            connection_half_close(rpc->http);
        } else if (rpc->state == RPC_SENT) {
            due_us = earlier(due_us, rpc->half_close_us);
        }
    }
    return due_us;
}
