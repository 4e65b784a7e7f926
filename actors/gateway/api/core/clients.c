#include "actors/gateway/api/core/clients.h"

#include <assert.h>
#include <stdlib.h>

#include "base/memory/memory_shares.h"
#include "base/xalloc.h"

enum {
    /* Queued writes at which a connection is paused. This is enough to refill the window while the client resumes. */
    CONNECTION_QUEUE_BYTES = 4 << 20,
    /* The same for all connections together, because a longer queue would not be served any faster. */
    GATEWAY_QUEUE_BYTES = 16 << 20,
    /* A connection with nothing queued may always send a request of this size. */
    SMALL_REQUEST_BYTES = 64 << 10,
    /* A few small calls, such as a health check or a delete, are admitted even when memory is exhausted. */
    FEW_CALLS_BYTES = 4 << 10,
    FEW_STREAMS_BYTES = 16 << 10,
    /* The requests of one client, so that a large member does not buffer gigabytes for it. */
    CLIENT_BYTES_MAX = 256 << 20,
    TALLY_STEP_BYTES = 16 << 10,
    LEAST_WEIGHT = CLIENT_WEIGHT / LIMIT_GATEWAYS / 4
};

void clients_share_limits(api_clients_t *self, siblings_t *siblings)
{
    self->siblings = siblings;
    self->queued_tally.total = &siblings->queued_bytes;
    self->backlogged_tally.total = &siblings->backlogged_connections;
}

static size_t queued_in_member(const api_clients_t *self)
{
    return self->used[API_SHARE_WRITES] + tally_others(&self->queued_tally);
}

static size_t queued_by_user(const api_user_t *user)
{
    return user->used[API_SHARE_WRITES] + tally_others(&user->queued_tally);
}

static void add_to_user(api_user_t *user, size_t share, size_t change)
{
    user->used[share] += change;
    tally_set(&user->queued_tally, user->used[API_SHARE_WRITES], TALLY_STEP_BYTES);
}

/* ---- users and clients ---- */

static api_user_t *find_user(const api_clients_t *self, slice_t name, uint64_t hash)
{
    size_t cursor = 0;
    api_user_t *user = NULL;
    while ((user = table_next(&self->users, hash, &cursor))) {
        if (slice_equal(bytes_slice(user->name), name)) {
            return user;
        }
    }
    return NULL;
}

static api_user_t *open_user(api_clients_t *self, const bytes_t *name)
{
    uint64_t hash = hash_slice(bytes_slice(name));
    api_user_t *user = find_user(self, bytes_slice(name), hash);
    if (user) {
        user->refs++;
        return user;
    }
    user = xmalloc(sizeof *user);
    *user = (api_user_t){.name = bytes_ref(name),
                         .hash = hash,
                         .refs = 1,
                         .write_turn.parent = &self->write_turns,
                         .read_turn.parent = &self->read_turns,
                         .write_weight = CLIENT_WEIGHT};
    if (self->siblings) {
        user->queued_tally.total = &self->siblings->user_queued_bytes[hash % SIBLING_USER_SLOTS];
    }
    table_add(&self->users, hash, user);
    return user;
}

static void unref_user(api_clients_t *self, api_user_t *user)
{
    if (--user->refs == 0) {
        table_remove(&self->users, user->hash, user);
        fair_deinit(&user->write_turn);
        fair_deinit(&user->read_turn);
        bytes_unref(&user->name);
        free(user);
    }
}

static api_client_t *new_client(api_clients_t *self, uint64_t connection, api_user_t *user)
{
    api_client_t *client = self->spare ? self->spare : xmalloc(sizeof *client);
    self->spare = NULL;
    *client = (api_client_t){
        .connection = connection,
        .user = user,
        .refs = 1,
        .head = client,
        .write_turn = {.parent = user ? &user->write_turn : &self->write_turns, .owner = client},
        .read_turn = {.parent = user ? &user->read_turn : &self->read_turns, .owner = client},
        .writes.total = &self->write_count,
        .reads.total = &self->read_count,
        .long_reads.total = &self->long_read_count};
    TAILQ_INIT(&client->order.unsent);
    return client;
}

api_client_t *clients_open(api_clients_t *self, uint64_t connection)
{
    api_client_t *client = id_map_get(&self->connections, connection);
    if (client) {
        client->refs++;
        return client;
    }
    client = new_client(self, connection, NULL);
    id_map_put(&self->connections, connection, client);
    return client;
}

static void free_client(api_clients_t *self, api_client_t *client)
{
    fair_leave(&client->write_turn);
    fair_leave(&client->read_turn);
    if (client->user) {
        api_client_t *before = client->head;
        while (before->next != client) {
            before = before->next;
        }
        before->next = client->next;
        unref_user(self, client->user);
    } else {
        id_map_remove(&self->connections, client->connection);
    }
    free(self->spare);
    self->spare = client;
}

void clients_unref(api_clients_t *self, api_client_t **client_p)
{
    api_client_t *client = *client_p;
    *client_p = NULL;
    while (client && --client->refs == 0) {
        api_client_t *head = client->user ? client->head : NULL;
        free_client(self, client);
        client = head;
    }
}

static api_client_t *open_with_user(api_clients_t *self, api_client_t *head, const bytes_t *name)
{
    for (api_client_t *client = head->next; client; client = client->next) {
        if (slice_equal(bytes_slice(client->user->name), bytes_slice(name))) {
            client->refs++;
            return client;
        }
    }
    api_client_t *client = new_client(self, head->connection, open_user(self, name));
    client->head = head;
    client->next = head->next;
    head->next = client;
    head->refs++;
    return client;
}

void clients_set_user(api_clients_t *self, call_t *call, const bytes_t *name)
{
    api_client_t *head = call->client;
    assert(!head->user);
    api_client_t *client = open_with_user(self, head, name);
    for (size_t share = 0; share < API_SHARE_COUNT; share++) {
        head->used[share] -= call->shares[share];
        client->used[share] += call->shares[share];
        add_to_user(client->user, share, call->shares[share]);
    }
    call->client = client;
    clients_unref(self, &head);
}

void clients_deinit(api_clients_t *self)
{
    while (self->paused_count) {
        clients_unref(self, &self->paused[--self->paused_count]);
    }
    free(self->paused);
    free(self->spare);
    id_map_deinit(&self->connections);
    table_deinit(&self->users);
    fair_deinit(&self->write_turns);
    fair_deinit(&self->read_turns);
}

/* ---- memory ---- */

static size_t held_in(const size_t used[API_SHARE_COUNT], api_share_t share)
{
    return used[share] + (share == API_SHARE_REQUESTS ? used[API_SHARE_HELD] : 0);
}

/* Flow control makes a client wait when it holds half of the room (memory_admits). Requests that are already on their
 * way still arrive, so it is refused only when it holds more than is left. Many programs may share a user, so a light
 * connection is judged without its user. */
bool clients_admit(const api_clients_t *self, const api_client_t *client, api_share_t share,
                   size_t bytes)
{
    const memory_budget_t *memory = self->memory;
    size_t own = held_in(client->used, share);
    size_t held = client->user ? held_in(client->user->used, share) : own;
    if (share == API_SHARE_STREAMS) {
        return own + bytes <= FEW_STREAMS_BYTES
                   ? memory_last_room(memory) > 0
                   : memory_admits(memory, held + MEMORY_LIGHT_BYTES, bytes);
    }
    if (own + bytes <= FEW_CALLS_BYTES ||
        (share == API_SHARE_KEEP_ALIVES &&
         self->used[share] + bytes <=
             memory_fraction(memory, SHARE_KEEPALIVES, CLIENT_BYTES_MAX))) {
        return true;
    }
    if (own + bytes <= MEMORY_LIGHT_BYTES) {
        return memory_admits(memory, own, bytes);
    }
    return own < CLIENT_BYTES_MAX &&
           (own <= MEMORY_LIGHT_BYTES ? own : held) + bytes <= memory_last_room(memory);
}

void clients_hold(api_clients_t *self, call_t *call, api_share_t share, size_t amount)
{
    api_client_t *client = call->client;
    /* The client's total includes the call, and the gateway's includes the client. */
    assert(call->shares[share] <= client->used[share] && client->used[share] <= self->used[share]);
    size_t change = amount - call->shares[share]; /* wraps when the amount falls */
    call->shares[share] = amount;
    client->used[share] += change;
    self->used[share] += change;
    if (client->user) {
        add_to_user(client->user, share, change);
    }
    if (share == API_SHARE_WRITES) {
        tally_set(&self->queued_tally, self->used[share], TALLY_STEP_BYTES);
        self->backlogged -= client->head->queued_bytes > 0;
        client->head->queued_bytes += change;
        self->backlogged += client->head->queued_bytes > 0;
        tally_set(&self->backlogged_tally, self->backlogged, 1);
    }
}

size_t clients_weigh_writers(api_clients_t *self)
{
    size_t sum = 0;
    for (size_t i = 0; i < self->write_turns.waiting.count; i++) {
        const fair_node_t *turn = fair_child(&self->write_turns, i);
        if (turn->owner) { /* a client without a user */
            sum += CLIENT_WEIGHT;
            continue;
        }
        api_user_t *user = ((const api_client_t *)fair_next(turn)->owner)->user;
        size_t weight =
            CLIENT_WEIGHT * (user->used[API_SHARE_WRITES] + 1) / (queued_by_user(user) + 1);
        user->write_weight = weight > LEAST_WEIGHT ? weight : LEAST_WEIGHT;
        sum += user->write_weight;
    }
    return sum;
}

size_t clients_weighted_cost(const api_client_t *client, size_t cost)
{
    return client->user ? cost * CLIENT_WEIGHT / client->user->write_weight : cost;
}

/* ---- back pressure ---- */

/* When the gateway's queue is full, a connection may still fill an equal part of it. The protocol finds the
 * memory for the request itself, so a connection waits for memory only until its own queue has drained. */
static bool has_room(const api_clients_t *self, size_t queued_bytes, size_t request_bytes,
                     size_t total_bytes, size_t connections)
{
    if (queued_bytes == 0 && request_bytes <= SMALL_REQUEST_BYTES) {
        return true;
    }
    return queued_bytes < CONNECTION_QUEUE_BYTES &&
           (queued_bytes == 0 || memory_admits(self->memory, queued_bytes, request_bytes)) &&
           (total_bytes < GATEWAY_QUEUE_BYTES ||
            queued_bytes + request_bytes <= GATEWAY_QUEUE_BYTES / (connections + 1));
}

static size_t backlogged_in_member(const api_clients_t *self)
{
    return self->backlogged + tally_others(&self->backlogged_tally);
}

bool clients_may_receive(api_clients_t *self, uint64_t connection, size_t bytes)
{
    size_t total_bytes = queued_in_member(self);
    if (total_bytes == 0 ||
        (total_bytes < CONNECTION_QUEUE_BYTES && memory_admits(self->memory, total_bytes, bytes))) {
        return true;
    }
    api_client_t *client = clients_open(self, connection);
    bool may = has_room(self, client->queued_bytes, bytes, total_bytes, backlogged_in_member(self));
    if (!may && !client->is_paused) {
        self->paused = xgrow(self->paused, &self->paused_capacity, self->paused_count + 1,
                             sizeof(api_client_t *));
        self->paused[self->paused_count++] = client;
        client->is_paused = true;
        client->wanted_bytes = bytes;
        return false;
    }
    if (!may && bytes < client->wanted_bytes) {
        client->wanted_bytes = bytes;
    }
    clients_unref(self, &client);
    return may;
}

/* Light users divide only half of the gateway's queue, so that they cannot keep the others paused. */
bool clients_is_user_light(const api_clients_t *self, slice_t name, size_t bytes)
{
    const api_user_t *user = find_user(self, name, hash_slice(name));
    size_t queued_bytes = user ? queued_by_user(user) : 0;
    return queued_bytes + bytes <= GATEWAY_QUEUE_BYTES / 2 / (self->write_turns.waiting.count + 1);
}

void clients_resume(api_clients_t *self, const api_sink_t *sink)
{
    size_t total_bytes = queued_in_member(self);
    size_t connections = backlogged_in_member(self);
    bool is_empty = total_bytes == 0;
    size_t kept = 0;
    for (size_t i = 0; i < self->paused_count; i++) {
        api_client_t *client = self->paused[i];
        /* Waiting until half of its queue has drained lets the connection send in bulk. When no write is queued,
         * nothing may cause another turn, so all connections resume. */
        if (!is_empty && !has_room(self, 2 * client->queued_bytes, client->wanted_bytes,
                                   total_bytes, connections)) {
            self->paused[kept++] = client;
            continue;
        }
        total_bytes += client->wanted_bytes;
        connections += client->queued_bytes == 0;
        client->is_paused = false;
        if (sink->resume) {
            sink->resume(sink->context, client->connection);
        }
        clients_unref(self, &client);
    }
    self->paused_count = kept;
}
