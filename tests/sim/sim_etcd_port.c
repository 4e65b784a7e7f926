/* A member's client port: the product's table of calls, HTTP/1.1 connections and JSON gateway around its request core,
 * wired as in gateway_shell.c. Connections have no timeouts here, because every client closes its own sooner. */
#include <stdlib.h>

#include "actors/gateway/web/pages.h"
#include "base/xalloc.h"
#include "tests/sim/sim_etcd.h"

enum { FIRST_CONNECTION_ID = 1000, MESSAGE_BYTES_MAX = 2 << 20 };

struct etcd_port {
    member_t *member;
    conn_env_t env;
    pages_t pages;
    api_sink_t connections, others; /* where the responses to their calls go */
    bool is_stopping;
    connection_t **open;
    size_t open_count, open_capacity;
};

/* ---- responses: the simulator's other clients call the same request core, without a connection ---- */

static const api_sink_t *sink_of(void *context, uint64_t call)
{
    const etcd_port_t *self = context;
    int32_t stream = 0;
    return calls_find(self->env.calls, call, &stream) ? &self->connections : &self->others;
}

static void on_message(void *context, uint64_t call, bytes_t **message_p)
{
    const api_sink_t *sink = sink_of(context, call);
    sink->message(sink->context, call, message_p);
}

static bool on_begin_parts(void *context, uint64_t call, size_t len)
{
    const api_sink_t *sink = sink_of(context, call);
    return sink->begin_parts(sink->context, call, len);
}

static void on_part(void *context, uint64_t call, bytes_t **part_p)
{
    const api_sink_t *sink = sink_of(context, call);
    sink->part(sink->context, call, part_p);
}

static void on_finish(void *context, uint64_t call, grpc_code_t code, const char *text)
{
    const api_sink_t *sink = sink_of(context, call);
    sink->finish(sink->context, call, code, text);
}

static bool is_abandoned(void *context, uint64_t call)
{
    const api_sink_t *sink = sink_of(context, call);
    return sink->is_abandoned && sink->is_abandoned(sink->context, call);
}

static bool has_hung_up(const conn_t *conn)
{
    return connection_has_hung_up((conn->outer ? conn->outer : conn)->owner);
}

/* ---- connections ---- */

static void accept_connection(etcd_port_t *self, connection_t *connection)
{
    if (self->is_stopping) {
        connection->is_dropped = true;
        connection_reset(connection);
        return;
    }
    member_t *member = self->member;
    conn_t *conn = connection->protocol == SPEAKS_HTTP
                       ? http1_conn_new(&self->env, &self->pages.site, member_local_us(member))
                       : streams_new(&self->env, member);
    conn->owner = connection;
    conn->common_name = programs_root_name(member->sim->programs);
    connection->conn = conn;
    calls_mark_dirty(self->env.calls, conn);
    self->open = xgrow(self->open, &self->open_capacity, self->open_count + 1, sizeof(connection_t *));
    self->open[self->open_count++] = connection;
}

static void drop(etcd_port_t *self, connection_t *connection, bool is_silent)
{
    size_t at = 0;
    while (self->open[at] != connection) {
        at++;
    }
    self->open[at] = self->open[--self->open_count];
    connection->conn->ops->destroy(&connection->conn);
    calls_touch(self->env.calls);
    connection->is_dropped = true;
    if (!is_silent) {
        connection_reset(connection);
    }
}

static void read_from(etcd_port_t *self, connection_t *connection)
{
    conn_t *conn = connection->conn;
    bool is_http = connection->protocol == SPEAKS_HTTP;
    if (connection->unread.len) {
        if (is_http) {
            outcomes_on_arrival(self->member, connection->stream);
        }
        calls_mark_dirty(self->env.calls, conn);
        (void)conn->ops->input(conn, buf_slice(&connection->unread), member_local_us(self->member));
        buf_deinit(&connection->unread);
    }
    if (connection->has_fin && is_http) {
        connection->has_fin = false;
        outcomes_on_departure(self->member, connection->stream);
        calls_mark_dirty(self->env.calls, conn);
        conn->ops->end_input(conn);
    } else if (connection->has_fin) {
        drop(self, connection, false);
    }
}

static void write_to(etcd_port_t *self, connection_t *connection)
{
    conn_t *conn = connection->conn;
    for (slice_t bytes; (bytes = conn->ops->output(conn, member_local_us(self->member))).len > 0;) {
        buf_t out = {0};
        buf_append(&out, bytes.data, bytes.len);
        connection_to_program(connection, PACKET_DATA, &out);
        conn->ops->written(conn, bytes.len);
    }
    if (conn->ops->finished(conn)) {
        drop(self, connection, false);
    }
}

/* ---- the gateway's loop ---- */

void etcd_port_handle(etcd_port_t *self, const occurrence_t *event)
{
    connection_t *connection = sockets_find(self->member->sim->sockets, event);
    packet_kind_t kind = (packet_kind_t)(event->a % PACKET_KINDS);
    if (kind == PACKET_SYN) {
        accept_connection(self, connection);
    } else if (connection->conn && kind == PACKET_DATA) {
        buf_append(&connection->unread, bytes_slice(event->p).data, bytes_len(event->p));
    }
    connection->has_fin |= kind == PACKET_FIN;
}

void etcd_port_receive(etcd_port_t *self)
{
    for (size_t i = self->open_count; i-- > 0;) {
        read_from(self, self->open[i]);
    }
}

bool etcd_port_send(etcd_port_t *self)
{
    sim_t *sim = self->member->sim;
    api_status_t status = api_status(self->env.api);
    uint64_t *current_us = &sim->programs->etcd->current_us[self->member->slot];
    *current_us = !status.is_current ? 0 : *current_us ? *current_us : sim->now_us;
    if (status.is_current) {
        sim->programs->etcd->current_revision[self->member->slot] = status.revision;
    }
    calls_t *calls = self->env.calls;
    const conn_t *conn = NULL;
    for (size_t left = calls_dirty(calls); left > 0 && (conn = calls_take_dirty(calls)) != NULL; left--) {
        write_to(self, conn->owner);
    }
    api_set_has_clients(self->env.api, !self->is_stopping || self->open_count > 0);
    return calls_take_touched(calls) || calls_dirty(calls) > 0;
}

/* ---- the process ---- */

void etcd_port_configure(member_t *member, cores_cfg_t *cfg)
{
    etcd_port_t *self = member->etcd_port = xcalloc(1, sizeof *self);
    self->member = member;
    self->env = (conn_env_t){.calls = calls_new(),
                             .metrics = &member->metrics[ACTOR_GRPC_GATEWAY],
                             .memory = cfg->memory,
                             .max_message_bytes = MESSAGE_BYTES_MAX};
    calls_set_gateway(self->env.calls, FIRST_CONNECTION_ID);
    calls_set_hangup_check(self->env.calls, has_hung_up);
    pages_init(&self->pages, PAGES_ALL, &self->env, &(http_pages_t){0});
    self->connections = calls_sink(self->env.calls);
    self->others = cfg->answers;
    cfg->answers = (api_sink_t){.context = self,
                                .message = on_message,
                                .begin_parts = on_begin_parts,
                                .part = on_part,
                                .finish = on_finish,
                                .is_abandoned = is_abandoned};
}

void etcd_port_open(etcd_port_t *self)
{
    self->env.api = self->member->apis[0];
}

void etcd_port_stop(etcd_port_t *self)
{
    self->is_stopping = true;
    for (size_t i = 0; i < self->open_count; i++) {
        conn_t *conn = self->open[i]->conn;
        conn->ops->stop(conn, member_local_us(self->member));
        calls_mark_dirty(self->env.calls, conn);
    }
}

void etcd_port_close(etcd_port_t *self, bool is_silent)
{
    while (self->open_count > 0) {
        drop(self, self->open[0], is_silent);
    }
    self->member->sim->programs->etcd->current_us[self->member->slot] = 0;
}

void etcd_port_destroy(etcd_port_t **self_p)
{
    etcd_port_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        calls_destroy(&self->env.calls);
        free(self->open);
        free(self);
    }
}
