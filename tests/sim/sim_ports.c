/* A member's two ZeroMQ ports: the product's ROUTER and publish socket around its gateway, wired as in
 * zmq_gateway_shell.c. See sim_sockets.h. */
#include <stdlib.h>

#include "actors/gateway/zmq/router.h"
#include "actors/gateway/zmq/subscribers.h"
#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "tests/sim/sim_sockets.h"

enum {
    HANDSHAKE_US = 5 * US_PER_S,
    FRAME_BYTES_MAX = 2 << 20,
    PUBLISH_QUEUE = 4 /* so that a stalled subscriber loses publications */
};

struct ports {
    member_t *member;
    const memory_budget_t *memory;
    bool has_keys, is_listening;
    zmq_gateway_t *gateway;
    router_t *router;
    subscribers_t *subscribers;
    publish_mode_t mode;
    const zmtp_client_t *sender; /* of the request that the gateway looks at */
    connection_t **open;
    size_t open_count, open_capacity;
    uint64_t wake_us; /* of the earliest PACKET_WAKE for the servers' deadlines */
};

/* ---- requests ---- */

static const char *address_of_sender(void *context)
{
    (void)context;
    return "192.0.2.1:40000";
}

static const char *user_of_sender(void *context)
{
    return ((const ports_t *)context)->sender->user;
}

static zmtp_client_t *client_at(void *context, slice_t route)
{
    return router_client(((const ports_t *)context)->router, route);
}

static size_t unsent_to(void *context, slice_t route)
{
    return router_unsent(((const ports_t *)context)->router, route);
}

static void pause_route(void *context, slice_t route, bool is_paused)
{
    zmtp_client_t *client = client_at(context, route);
    if (client) {
        zmtp_server_pause(client, is_paused);
    }
}

static bool awaits_memory(void *context, slice_t route)
{
    const zmtp_client_t *client = client_at(context, route);
    return client && zmtp_server_read_limit(router_server(((ports_t *)context)->router), client) == 0;
}

static bool has_hung_up(void *context, slice_t route)
{
    const zmtp_client_t *client = client_at(context, route);
    return !client || connection_has_hung_up(client->connection);
}

static void close_route(void *context, slice_t route)
{
    zmtp_client_t *client = client_at(context, route);
    if (client) {
        zmtp_server_close(router_server(((ports_t *)context)->router), client);
    }
}

static void on_request(void *context, const zmtp_client_t *client, slice_t route, const slice_t *frames, size_t count)
{
    ports_t *self = context;
    self->sender = client;
    sessions_input(zmq_gateway_sessions(self->gateway), route, frames, count, member_local_us(self->member));
}

static void on_left(void *context, const zmtp_client_t *client, slice_t route)
{
    (void)client;
    sessions_left(zmq_gateway_sessions(((ports_t *)context)->gateway), route);
}

static void open_requests(ports_t *self)
{
    sessions_t *sessions = zmq_gateway_sessions(self->gateway);
    self->router = router_new(&(router_cfg_t){.frame_max = FRAME_BYTES_MAX,
                                              .memory = self->memory,
                                              .queued_bytes = sessions_waiting_bytes(sessions),
                                              .waiting_max = LIMIT_NATIVE_SEND_BYTES,
                                              .handshake_us = HANDSHAKE_US},
                              &(router_sink_t){.context = self, .message = on_request, .left = on_left});
    sessions_set_log(sessions, &(sessions_log_t){.sender = address_of_sender,
                                                 .user = self->has_keys ? user_of_sender : NULL,
                                                 .context = self});
    sessions_set_transport(sessions, &(sessions_transport_t){.unsent = unsent_to,
                                                             .pause = pause_route,
                                                             .awaits_memory = awaits_memory,
                                                             .has_hung_up = has_hung_up,
                                                             .close = close_route,
                                                             .context = self});
    zmq_gateway_set_port(self->gateway, REQUEST_PORT);
    api_set_native_port(self->member->apis[0], REQUEST_PORT);
}

/* ---- events ---- */

static void refresh_users(void *context)
{
    const ports_t *self = context;
    if (self->has_keys) {
        zmq_gateway_refresh_users(self->gateway, member_local_us(self->member));
    }
}

static void on_subscription(void *context, slice_t message)
{
    const ports_t *self = context;
    publisher_subscription(zmq_gateway_publisher(self->gateway), message, member_local_us(self->member));
}

static void publish(void *context, const slice_t *frames, size_t count)
{
    const ports_t *self = context;
    bool is_optional = false;
    if (self->mode == PUBLISH_CLOSED) {
        bool is_mark = native_mark_subscription_read(frames[0], &is_optional).len;
        subscribers_publish_narrowly(self->subscribers, frames[0].len - is_mark, frames, count);
    } else {
        subscribers_publish(self->subscribers, frames, count);
    }
}

static void guard_subscribers(const ports_t *self)
{
    grants_guard(zmq_gateway_grants(self->gateway), self->subscribers, self->mode == PUBLISH_PER_USER);
}

static void review(void *context, publish_mode_t mode)
{
    ports_t *self = context;
    bool was_guarded = self->mode == PUBLISH_PER_USER;
    self->mode = mode;
    if (self->subscribers && was_guarded != (mode == PUBLISH_PER_USER)) {
        guard_subscribers(self);
    }
}

static void open_events(ports_t *self)
{
    self->subscribers = subscribers_new(
        &(subscribers_cfg_t){.topics_max = LIMIT_NATIVE_TOPICS,
                             .queue_max = PUBLISH_QUEUE,
                             .backlog_max = LIMIT_NATIVE_BACKLOG,
                             .memory = self->memory,
                             .handshake_us = HANDSHAKE_US},
        &(subscribers_sink_t){.context = self, .subscription = on_subscription, .prepare = refresh_users},
        &self->member->metrics[ACTOR_ZMQ_GATEWAY]);
    feeds_attach(zmq_gateway_feeds(self->gateway), self->subscribers);
    guard_subscribers(self);
    sessions_set_publish_port(zmq_gateway_sessions(self->gateway), PUBLISH_PORT);
}

/* ---- connections ---- */

static zmtp_server_t *server_of(const ports_t *self, const connection_t *connection)
{
    return connection->is_subscriber ? subscribers_server(self->subscribers) : router_server(self->router);
}

static void accept_connection(ports_t *self, connection_t *connection)
{
    if (!self->is_listening) {
        connection->is_dropped = true;
        connection_reset(connection);
        return;
    }
    refresh_users(self);
    connection->client = zmtp_server_add(server_of(self, connection), connection, member_local_us(self->member));
    connection->client->user = connection->key ? xstrdup(connection->key) : NULL;
    self->open = xgrow(self->open, &self->open_capacity, self->open_count + 1, sizeof(connection_t *));
    self->open[self->open_count++] = connection;
}

static void drop(ports_t *self, connection_t *connection, bool is_silent)
{
    size_t at = 0;
    while (self->open[at] != connection) {
        at++;
    }
    self->open[at] = self->open[--self->open_count];
    zmtp_server_remove(server_of(self, connection), &connection->client);
    buf_deinit(&connection->unread);
    connection->is_dropped = true;
    if (!is_silent) {
        connection_reset(connection);
    }
}

/* Returns how much the server reads from the connection now. The end of the input counts as one byte. */
static size_t readable_bytes(const ports_t *self, const connection_t *connection)
{
    size_t len = connection->unread.len ? connection->unread.len : connection->has_fin;
    bool is_paused = len == 0 || connection->client->is_paused;
    return is_paused ? 0 : earlier(len, zmtp_server_read_limit(server_of(self, connection), connection->client));
}

static void read_from(ports_t *self, connection_t *connection)
{
    buf_t *unread = &connection->unread;
    for (size_t len; (len = readable_bytes(self, connection)) > 0;) {
        if (unread->len == 0 || zmtp_server_input(server_of(self, connection), connection->client,
                                                  slice(unread->data, len), member_local_us(self->member))) {
            drop(self, connection, false);
            return;
        }
        memmove(unread->data, unread->data + len, unread->len - len);
        unread->len -= len;
    }
}

static void write_to(ports_t *self, connection_t *connection)
{
    zmtp_server_t *server = server_of(self, connection);
    slice_t parts[ZMTP_PARTS_MAX];
    size_t count = zmtp_server_output(server, connection->client, SIZE_MAX, parts);
    bool is_full = self->member->sim->now_us < connection->blocked_until_us;
    buf_t out = {0};
    for (size_t i = 0; i < count && !is_full; i++) {
        buf_append(&out, parts[i].data, parts[i].len);
    }
    zmtp_server_sent(server, connection->client, out.len, is_full);
    if (is_full) {
        connection_wake_member(connection, connection->blocked_until_us);
    } else if (out.len) {
        connection_to_program(connection, PACKET_DATA, &out);
    }
}

/* ---- the gateway's loop ---- */

void ports_handle(ports_t *self, const occurrence_t *event)
{
    connection_t *connection = sockets_find(self->member->sim->sockets, event);
    packet_kind_t kind = (packet_kind_t)(event->a % PACKET_KINDS);
    if (kind == PACKET_SYN) {
        accept_connection(self, connection);
    } else if (connection->client && kind == PACKET_DATA) {
        buf_append(&connection->unread, bytes_slice(event->p).data, bytes_len(event->p));
    } else if (connection->client && kind == PACKET_WAKE && connection->client->is_blocked) {
        zmtp_server_writable(server_of(self, connection), connection->client);
    }
    connection->has_fin |= kind == PACKET_FIN;
}

void ports_receive(ports_t *self)
{
    zmtp_server_t *servers[] = {router_server(self->router), subscribers_server(self->subscribers)};
    uint64_t now_us = member_local_us(self->member);
    for (size_t i = 0; i < 2; i++) {
        for (const zmtp_client_t *client; (client = zmtp_server_expire(servers[i], now_us)) != NULL;) {
            drop(self, client->connection, false);
        }
        while (zmtp_server_admit(servers[i], now_us)) {
        }
    }
    for (size_t i = self->open_count; i-- > 0;) {
        read_from(self, self->open[i]);
    }
}

/* Only a server with connections has a deadline, so any of them can carry the event. */
static void schedule_wake(ports_t *self)
{
    const sim_t *sim = self->member->sim;
    uint64_t now_us = member_local_us(self->member);
    uint64_t due_us = earlier(zmtp_server_deadline(router_server(self->router)),
                              zmtp_server_deadline(subscribers_server(self->subscribers)));
    for (size_t i = 0; i < self->open_count; i++) {
        due_us = readable_bytes(self, self->open[i]) ? now_us : due_us;
    }
    if (self->open_count == 0 || due_us == DEADLINE_NONE) {
        return;
    }
    uint64_t at_us = sim->now_us + (due_us > now_us ? due_us - now_us : 1);
    if (at_us < self->wake_us || self->wake_us <= sim->now_us) {
        self->wake_us = at_us;
        connection_wake_member(self->open[0], at_us);
    }
}

void ports_send(ports_t *self)
{
    sessions_t *sessions = zmq_gateway_sessions(self->gateway);
    native_output_t out;
    while (sessions_output(sessions, &out)) {
        if (!router_send(self->router, out.route, slice(out.header, sizeof out.header), out.body)) {
            sessions_undelivered(sessions);
        }
        bytes_unref(&out.body);
    }
    zmtp_server_t *servers[] = {router_server(self->router), subscribers_server(self->subscribers)};
    for (size_t i = 0; i < 2; i++) {
        for (const zmtp_client_t *client; (client = zmtp_server_next(servers[i])) != NULL;) {
            write_to(self, client->connection);
        }
    }
    schedule_wake(self);
}

/* ---- the process ---- */

void ports_configure(member_t *member, cores_cfg_t *cfg)
{
    ports_t *self = member->ports = xcalloc(1, sizeof *self);
    self->member = member;
    self->memory = cfg->memory;
    self->has_keys = cfg->secret != NULL;
    cfg->publications =
        (publisher_sink_t){.context = self, .publish = publish, .has_curve = self->has_keys, .review = review};
}

void ports_open(ports_t *self)
{
    self->gateway = self->member->actors[ACTOR_ZMQ_GATEWAY].core;
    self->is_listening = true;
    open_requests(self);
    open_events(self);
}

bool ports_are_listening(const ports_t *self)
{
    return self->is_listening;
}

void ports_stop_listening(ports_t *self)
{
    self->is_listening = false;
}

void ports_close(ports_t *self, bool is_silent)
{
    while (self->open_count > 0) {
        drop(self, self->open[0], is_silent);
    }
    if (is_silent) {
        sockets_silence(self->member->sim->sockets, self->member->slot);
    }
}

void ports_destroy(ports_t **self_p)
{
    ports_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        router_destroy(&self->router);
        subscribers_destroy(&self->subscribers);
        free(self->open);
        free(self);
    }
}
