/* etcd's clients in sim --programs: what the seed makes of them, their loop, and their writes and reads. See
 * sim_etcd.h. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "tests/sim/sim_etcd.h"

enum { TURN_MAX_US = US_PER_S, HTTP_PATIENCE_US = 30 * US_PER_S };

void etcd_wake(etcd_client_t *self, uint64_t at_us)
{
    if (at_us < self->wake_us) {
        self->wake_us = at_us;
        sim_schedule_at(self->sim, at_us, (occurrence_t){.kind = EVENT_PROGRAM, .a = PROGRAMS + 1 + self->index});
    }
}

/* ---- calls ---- */

/* An HTTP client stays, gives up and closes its connection, or half-closes it and waits. It sends no deadline. */
static void choose_patience(rpc_t *rpc)
{
    sim_t *sim = rpc->client->sim;
    uint64_t choice = sim_below(sim, 3);
    if (rpc->client->kind != ETCD_HTTP) {
        uint64_t timeout_us = choice ? LONG_TIMEOUT_US : SHORT_TIMEOUT_US + sim_below(sim, 4ULL * US_PER_S);
        rpc->deadline_us = choice == 2 ? DEADLINE_NONE : sim->now_us + timeout_us;
        return;
    }
    rpc->deadline_us = sim->now_us + (choice ? HTTP_PATIENCE_US : 1 + sim_below(sim, 5ULL * US_PER_S));
    if (choice == 2 && rpc->method != METHOD_LOCK) { /* a half-close cancels that */
        rpc->half_close_us = sim->now_us + (sim_chance(sim, 700) ? 0 : sim_below(sim, 3ULL * US_PER_S));
    }
}

rpc_t *rpc_begin(etcd_client_t *client, size_t index, method_t method, uint64_t subject)
{
    sim_t *sim = client->sim;
    rpc_t *rpc = &client->rpcs[index];
    buf_deinit(&rpc->request);
    buf_deinit(&rpc->response);
    *rpc =
        (rpc_t){.client = client,
                .method = method,
                .subject = subject,
                .needs_leader = client->kind != ETCD_PLAIN_GRPC && sim_chance(sim, method == METHOD_LOCK ? 600 : 150),
                .began_us = sim->now_us,
                .half_close_us = DEADLINE_NONE,
                .state = RPC_WAITING,
                .floor = client->all->programs->shown,
                .elections = sim->counts[COUNT_ELECTIONS],
                .snapshots = sim->counts[COUNT_SNAPSHOTS]};
    choose_patience(rpc);
    return rpc;
}

bool rpc_is_open(const rpc_t *self)
{
    return self->state == RPC_WAITING || self->state == RPC_SENT;
}

bool rpc_says(const rpc_t *self, api_error_t error)
{
    return strcmp(self->text, api_error_text(error)) == 0;
}

void rpc_end(rpc_t *self, grpc_code_t code, slice_t text)
{
    etcd_client_t *client = self->client;
    self->state = RPC_DONE;
    self->code = code;
    (void)snprintf(self->text, sizeof self->text, "%.*s", (int)text.len, (const char *)text.data);
    if (self->http && self->http->slot == client->turn && (code != GRPC_OK || sim_chance(client->sim, 200))) {
        client->turn = (client->turn + 1) % SIM_MEMBERS_MAX;
    }
    connection_close(&self->http);
    outcomes_on_end(self);
}

void rpc_cancel(rpc_t *self)
{
    if (self->state == RPC_SENT && !self->http) {
        grpc_cancel(self);
    }
    connection_close(&self->http);
    self->state = RPC_UNUSED;
}

static void expire_calls(etcd_client_t *self)
{
    for (rpc_t *rpc = self->rpcs; rpc < self->rpcs + RPCS; rpc++) {
        if (!rpc_is_open(rpc) || self->sim->now_us < rpc->deadline_us) {
            continue;
        }
        if (rpc->state == RPC_SENT && !rpc->http) {
            grpc_cancel(rpc);
        }
        rpc->is_broken = false;
        rpc_end(rpc, GRPC_DEADLINE_EXCEEDED, slice_str("the client's deadline has passed"));
    }
}

/* ---- writes and reads ---- */

static void begin_request(etcd_client_t *self, size_t index)
{
    static const method_t methods[] = {METHOD_PUT, METHOD_PUT, METHOD_PUT, METHOD_TXN, METHOD_RANGE, METHOD_RANGE};
    sim_t *sim = self->sim;
    method_t method = methods[sim_below(sim, sizeof methods / sizeof *methods)];
    rpc_t *rpc = rpc_begin(self, index, method, method == METHOD_RANGE ? 0 : outcomes_new_value(self->all));
    rpc->key = (uint8_t)(self->kind == ETCD_HTTP ? self->index : sim_below(sim, SIM_KEYS));
    char text[32];
    (void)snprintf(text, sizeof text, "k%uv%" PRIu64, rpc->key, rpc->subject);
    slice_t key = slice(text, 2);
    if (method == METHOD_RANGE) {
        rpc->is_serializable = sim_chance(sim, 500);
        buf_field_bytes(&rpc->request, PB_RANGE_REQUEST_KEY, key);
        buf_field_u64(&rpc->request, PB_RANGE_REQUEST_SERIALIZABLE, rpc->is_serializable);
        return;
    }
    buf_t put = {0};
    buf_field_bytes(&put, PB_PUT_REQUEST_KEY, key);
    buf_field_bytes(&put, PB_PUT_REQUEST_VALUE, slice_str(text + key.len));
    if (method == METHOD_TXN) {
        buf_field_header(&rpc->request, PB_TXN_REQUEST_SUCCESS, 1 + varint_size(put.len) + put.len);
        buf_field_header(&rpc->request, PB_REQUEST_OP_REQUEST_PUT, put.len);
    }
    buf_append(&rpc->request, put.data, put.len);
    buf_deinit(&put);
}

static uint64_t turn_requests(etcd_client_t *self)
{
    sim_t *sim = self->sim;
    if (sim->now_us < self->request_us) {
        return self->request_us;
    }
    size_t index = RPC_FIRST_REQUEST;
    while (index < RPC_FIRST_REQUEST + self->depth && rpc_is_open(&self->rpcs[index])) {
        index++;
    }
    if (index < RPC_FIRST_REQUEST + self->depth) {
        begin_request(self, index);
    }
    self->request_us = sim->now_us + 1 + sim_below(sim, sim->healed ? 3 * US_PER_S : US_PER_S / 2);
    return self->request_us;
}

/* ---- the loop ---- */

static void choose_endpoints(etcd_client_t *self, unsigned slots)
{
    bool is_kept = self->has_one_endpoint && (self->endpoints & slots);
    while (!is_kept && !(slots >> (self->turn = (uint32_t)sim_below(self->sim, SIM_MEMBERS_MAX)) & 1)) {
    }
    if (!is_kept) {
        self->endpoints = self->has_one_endpoint ? 1U << self->turn : slots;
    }
}

static void harm(etcd_client_t *self)
{
    sim_t *sim = self->sim;
    connection_t *connection =
        self->kind == ETCD_HTTP ? self->rpcs[sim_below(sim, RPCS)].http : self->subchannels[self->turn].connection;
    self->harm_us = sim->now_us + sim_below(sim, 6ULL * US_PER_S);
    if (connection && sim_chance(sim, 500)) {
        connection_reset(connection);
    } else if (connection) {
        connection_stall(connection, true, sim_below(sim, 4ULL * US_PER_S));
    }
}

void etcd_act(etcd_clients_t *self, uint64_t index)
{
    etcd_client_t *client = &self->items[index];
    sim_t *sim = self->sim;
    if (self->programs->has_ended || sim->now_us < client->wake_us) {
        return;
    }
    if (!client->endpoints) {
        choose_endpoints(client, programs_configured_slots(sim));
    } else if (!sim->healed && sim->now_us >= client->harm_us) {
        harm(client);
    }
    client->wake_us = DEADLINE_NONE;
    expire_calls(client);
    uint64_t due_us = earlier(sim->now_us + TURN_MAX_US, turn_requests(client));
    due_us = earlier(due_us, leases_turn(client));
    due_us = earlier(due_us, client->kind == ETCD_HTTP ? http_turn(client) : grpc_turn(client));
    for (const rpc_t *rpc = client->rpcs; rpc < client->rpcs + RPCS; rpc++) {
        due_us = rpc_is_open(rpc) ? earlier(due_us, rpc->deadline_us) : due_us;
    }
    etcd_wake(client, due_us > sim->now_us ? due_us : sim->now_us + 1);
}

void etcd_update_endpoints(etcd_clients_t *self)
{
    member_t *voters[SIM_MEMBERS_MAX];
    unsigned slots = 0;
    for (size_t i = sim_voters(self->sim, voters); i-- > 0;) {
        slots |= 1U << voters[i]->slot;
    }
    for (etcd_client_t *client = self->items; slots && client < self->items + ETCD_CLIENTS; client++) {
        choose_endpoints(client, slots);
        for (subchannel_t *each = client->subchannels; each < client->subchannels + SIM_MEMBERS_MAX; each++) {
            each->due_us = each->backoff_us = 0;
        }
        etcd_wake(client, self->sim->now_us);
    }
}

void etcd_rush(etcd_clients_t *self)
{
    sim_t *sim = self->sim;
    for (etcd_client_t *client = self->items; client < self->items + ETCD_CLIENTS; client++) {
        client->request_us = 0;
        etcd_wake(client, sim->now_us);
    }
    sim_run(sim, 0, sim_below(sim, 2 * sim->options.disk_us + 5000));
}

void etcd_set_weather(etcd_clients_t *self, etcd_weather_t weather)
{
    self->weather = weather;
    self->weather.since_us = self->sim->now_us;
}

const rpc_t *etcd_find_pending(const etcd_clients_t *self, uint64_t before_us)
{
    for (const etcd_client_t *client = self->items; client < self->items + ETCD_CLIENTS; client++) {
        for (const rpc_t *rpc = client->rpcs; rpc < client->rpcs + RPCS; rpc++) {
            bool is_endless = rpc->stays_open || rpc->method == METHOD_LOCK;
            if (rpc->state == RPC_SENT && rpc->attempt->arrived_us && !is_endless && rpc->began_us < before_us) {
                return rpc;
            }
        }
    }
    return NULL;
}

/* ---- the mix ---- */

etcd_clients_t *etcd_new(programs_t *programs)
{
    static const etcd_kind_t kinds[] = {ETCD_CLIENTV3, ETCD_HTTP, ETCD_CLIENTV3, ETCD_PLAIN_GRPC};
    sim_t *sim = programs->sim;
    etcd_clients_t *self = xcalloc(1, sizeof *self);
    self->programs = programs;
    self->sim = sim;
    bool has_lock = sim_chance(sim, 500);
    for (uint32_t i = 0; i < ETCD_CLIENTS; i++) {
        etcd_client_t *client = &self->items[i];
        *client = (etcd_client_t){.all = self, .sim = sim, .index = i, .wake_us = DEADLINE_NONE};
        client->kind = kinds[i < 2 ? i : sim_below(sim, sizeof kinds / sizeof *kinds)];
        client->has_one_endpoint = sim_chance(sim, client->kind == ETCD_HTTP ? 100 : 400);
        client->locks = has_lock && sim_chance(sim, 800);
        client->keeps_lease = client->locks || sim_chance(sim, 600);
        client->renews_by_stream =
            client->kind == ETCD_PLAIN_GRPC || (client->kind != ETCD_HTTP && sim_chance(sim, 700));
        client->depth = client->kind == ETCD_HTTP || sim_chance(sim, 300) ? 1 : RPCS - RPC_FIRST_REQUEST;
        etcd_wake(client, sim->now_us + sim_below(sim, US_PER_S));
    }
    return self;
}

void etcd_end(etcd_clients_t *self)
{
    for (etcd_client_t *client = self->items; client < self->items + ETCD_CLIENTS; client++) {
        for (rpc_t *rpc = client->rpcs; rpc < client->rpcs + RPCS; rpc++) {
            rpc_cancel(rpc);
            buf_deinit(&rpc->request);
            buf_deinit(&rpc->response);
        }
        for (uint32_t slot = 0; slot < SIM_MEMBERS_MAX; slot++) {
            connection_close(&client->subchannels[slot].connection);
        }
        client->lease = (etcd_lease_t){0};
    }
}

void etcd_destroy(etcd_clients_t **self_p)
{
    etcd_clients_t *self = *self_p;
    *self_p = NULL;
    for (size_t i = 0; i < self->attempt_count; i++) {
        free(self->attempts[i]);
    }
    free(self->attempts);
    free(self->writes);
    free(self->keys);
    free(self);
}
