#include "actors/gateway/api/core/read_memory.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"

enum {
    PART_BYTES = 64 << 10, /* fits in the CPU's cache, and in one ZeroMQ message */
    /* In parts. */
    CLIENT_PARTS = 128,    /* a client's flow control window */
    PLENTIFUL_PARTS = 512, /* more large buffers would not make a gateway faster */
    LARGE_PARTS = 32,      /* what a response with large buffers takes */

    MINIMAL_DIVISOR = 8, /* the buffer that is granted without room, as a fraction of a part */
    /* A cursor on long keys takes more than its reservation, so few are admitted before memory is measured again. */
    WAKE_CALLS = 16
};

/* What one call uses. */
struct memory_share {
    call_t *call;
    bool is_admitted;
    size_t reserved_bytes; /* by its admission, once it has it */
    size_t held_bytes, unallocated_bytes;
    size_t wanted_bytes;            /* of bulk memory */
    TAILQ_ENTRY(memory_share) link; /* among the holders of bulk memory */
    uint64_t ticket;                /* orders those of all gateways */
};

static size_t left_of(size_t limit, size_t used)
{
    return limit > used ? limit - used : 0;
}

void read_memory_init(read_memory_t *self, const api_cfg_t *cfg, api_clients_t *clients)
{
    *self = (read_memory_t){.clients = clients,
                            .part_bytes = cfg->part_bytes ? cfg->part_bytes : PART_BYTES,
                            .reserved_tally.total = cfg->memory ? &cfg->memory->reserved : NULL,
                            .bulk_waiter_tally.total =
                                cfg->siblings ? &cfg->siblings->bulk_waiters : NULL,
                            .sibling_index = cfg->sibling_index};
    TAILQ_INIT(&self->waiting);
    TAILQ_INIT(&self->holders);
    assert(self->part_bytes >= (size_t)2 * MINIMAL_DIVISOR);
}

void read_memory_deinit(read_memory_t *self)
{
    assert(self->unallocated_bytes == 0 && TAILQ_EMPTY(&self->waiting) &&
           TAILQ_EMPTY(&self->holders));
    id_map_deinit(&self->backlogged);
}

static memory_share_t *share_of(call_t *call)
{
    if (!call->share) {
        call->share = xcalloc(1, sizeof *call->share);
        call->share->call = call;
    }
    return call->share;
}

/* Local calls without a connection serve unrelated clients, so each is counted alone. */
static size_t held_by_client(const call_t *call, api_share_t share)
{
    return call->connection ? call->client->used[share] : call->shares[share];
}

static size_t held_by_user(const call_t *call, api_share_t share)
{
    return call->client->user ? call->client->user->used[share] : held_by_client(call, share);
}

static void list_client(read_memory_t *self, api_client_t *client)
{
    assert(!client->is_waiting && client->waiting.count > 0);
    client->is_waiting = true;
    TAILQ_INSERT_TAIL(&self->waiting, client, waiting_link);
}

static void unlist_client(read_memory_t *self, api_client_t *client)
{
    assert(client->is_waiting);
    client->is_waiting = false;
    TAILQ_REMOVE(&self->waiting, client, waiting_link);
}

/* ---- buffers ---- */

static void count_buffers(read_memory_t *self, call_t *call, size_t used, size_t reserved)
{
    assert(call->share->unallocated_bytes <= self->unallocated_bytes);
    size_t unallocated = left_of(reserved, used);
    self->may_wake |=
        used + unallocated < call->shares[API_SHARE_BUFFERS] && TAILQ_FIRST(&self->waiting);
    clients_hold(self->clients, call, API_SHARE_BUFFERS, used + unallocated);
    self->unallocated_bytes += unallocated - call->share->unallocated_bytes;
    call->share->unallocated_bytes = unallocated;
    tally_set(&self->reserved_tally, self->unallocated_bytes, 4 * self->part_bytes);
}

void read_memory_update(read_memory_t *self, call_t *call)
{
    const memory_share_t *share = call->share;
    count_buffers(self, call, share->held_bytes + call->unsent_bytes,
                  share->is_admitted ? share->reserved_bytes : 0);
}

void read_memory_hold(read_memory_t *self, call_t *call, size_t bytes)
{
    share_of(call)->held_bytes = bytes;
    read_memory_update(self, call);
}

void read_memory_yield(read_memory_t *self, call_t *call)
{
    share_of(call)->is_admitted = false;
    read_memory_hold(self, call, 0);
}

static void grant(read_memory_t *self, call_t *call)
{
    call->share->is_admitted = true;
    read_memory_update(self, call);
}

/* Stalled responses live long, so they get only a minimal buffer from the light clients' zone. A unary response can be
 * sent through a buffer of any size, but the messages of a stream hold whole values. */
static bool try_to_grant(read_memory_t *self, call_t *call)
{
    const memory_budget_t *memory = self->clients->memory;
    memory_share_t *share = call->share;
    size_t minimal_bytes = self->part_bytes / MINIMAL_DIVISOR;
    size_t own = held_by_client(call, API_SHARE_BUFFERS);
    if (read_memory_is_backlogged(self, call) || own >= CLIENT_PARTS * self->part_bytes) {
        return false;
    }
    size_t held = held_by_user(call, API_SHARE_BUFFERS);
    /* Sorts that wait must leave the room to the one that runs. */
    bool is_extra_sort = call->response && share->reserved_bytes > self->part_bytes && own > 0;
    if ((is_extra_sort && memory_is_low(memory)) ||
        !memory_admits(memory, held + held_by_user(call, API_SHARE_BULK) + MEMORY_LIGHT_BYTES,
                       share->reserved_bytes)) {
        if (call->response
                ? own >= minimal_bytes || memory_is_exhausted(memory)
                : held >= minimal_bytes || share->reserved_bytes > memory_last_room(memory)) {
            self->lacks_memory = true;
            return false;
        }
        share->reserved_bytes = call->response ? minimal_bytes : share->reserved_bytes;
    }
    grant(self, call);
    return true;
}

bool read_memory_admit(read_memory_t *self, call_t *call, size_t bytes, bool waits)
{
    memory_share_t *share = share_of(call);
    api_client_t *client = call->client;
    if (share->is_admitted) {
        return true;
    }
    share->reserved_bytes = bytes;
    if (call->local && call->response) { /* such as a health check */
        grant(self, call);
    } else if (((call->connection && client->waiting.count) || !try_to_grant(self, call)) &&
               waits) {
        call_list_leave(call);
        client->waiting.total = &self->waiting_count;
        call_list_add(&client->waiting, PHASE_MEMORY, call);
        if (!client->is_waiting) {
            list_client(self, client);
        }
    }
    return share->is_admitted;
}

size_t read_memory_part_bytes(const read_memory_t *self, const call_t *call)
{
    size_t bytes = call->share->reserved_bytes;
    return bytes < self->part_bytes ? bytes : self->part_bytes;
}

void read_memory_reserve(read_memory_t *self, call_t *call, size_t bytes)
{
    call->share->reserved_bytes = bytes;
    read_memory_update(self, call);
}

void read_memory_set_backlogged(read_memory_t *self, uint64_t connection, bool is_backlogged)
{
    id_map_remove(&self->backlogged, connection);
    if (is_backlogged) {
        id_map_put(&self->backlogged, connection, self);
    } else {
        self->may_wake |= self->waiting_count > 0;
    }
}

bool read_memory_is_backlogged(const read_memory_t *self, const call_t *call)
{
    return self->backlogged.count && id_map_get(&self->backlogged, call->connection);
}

bool read_memory_is_plentiful(const read_memory_t *self, const call_t *call)
{
    size_t own = call->shares[API_SHARE_BUFFERS];
    size_t useful =
        left_of(PLENTIFUL_PARTS * self->part_bytes, self->clients->used[API_SHARE_BUFFERS] - own);
    size_t room = left_of(memory_room(self->clients->memory) / 4, LARGE_PARTS * self->part_bytes);
    return held_by_client(call, API_SHARE_BUFFERS) - own < (useful < room ? useful : room) / 8;
}

/* A client that has had a call admitted goes to the end of the list, so connections take turns. */
static void wake_clients(read_memory_t *self, call_list_t *woken)
{
    api_client_t *client = TAILQ_FIRST(&self->waiting);
    while (client && woken->count < WAKE_CALLS) {
        api_client_t *next = TAILQ_NEXT(client, waiting_link);
        if (try_to_grant(self, client->waiting.first)) {
            call_list_add(woken, PHASE_MEMORY, call_list_take(&client->waiting));
            unlist_client(self, client);
            if (client->waiting.count) {
                list_client(self, client);
                next = next ? next : client;
            }
        }
        client = next;
    }
    self->may_wake = client != NULL;
}

/* ---- bulk ---- */

/* Returns the member's oldest holder if it is a call of this gateway, or else NULL. */
static call_t *find_oldest(const read_memory_t *self)
{
    const siblings_t *siblings = self->clients->siblings;
    for (size_t i = 0; siblings && i < LIMIT_GATEWAYS; i++) {
        uint64_t ticket = siblings->oldest_bulk_tickets[i];
        if (ticket && ticket < TAILQ_FIRST(&self->holders)->ticket) {
            return NULL;
        }
    }
    return TAILQ_FIRST(&self->holders)->call;
}

static void count_bulk(read_memory_t *self, call_t *call, size_t bytes)
{
    siblings_t *siblings = self->clients->siblings;
    memory_share_t *share = call->share;
    size_t before = call->shares[API_SHARE_BULK];
    if (bytes && !before) {
        TAILQ_INSERT_TAIL(&self->holders, share, link);
        share->ticket = siblings ? ++siblings->last_bulk_ticket : 0;
    } else if (!bytes && before) {
        TAILQ_REMOVE(&self->holders, share, link);
    }
    self->may_wake |= bytes < before && (self->bulk_waiters.count || self->waiting_count);
    clients_hold(self->clients, call, API_SHARE_BULK, bytes);
    if (siblings && bytes != before) {
        siblings->oldest_bulk_tickets[self->sibling_index] =
            TAILQ_FIRST(&self->holders) ? TAILQ_FIRST(&self->holders)->ticket : 0;
    }
}

/* The oldest holder is not counted, so that it cannot block the smaller sorts of others. A client's own holders count
 * twice, which leaves room for another client's. */
static bool may_grow(const read_memory_t *self, const call_t *call)
{
    const call_t *oldest = find_oldest(self);
    if (call == oldest) {
        return call->share->wanted_bytes < memory_last_room(self->clients->memory);
    }
    size_t held = self->clients->used[API_SHARE_BULK] + call->client->used[API_SHARE_BULK];
    held -= oldest ? oldest->shares[API_SHARE_BULK] * (oldest->client == call->client ? 2 : 1) : 0;
    return held <= memory_room(self->clients->memory) / 4;
}

bool read_memory_hold_bulk(read_memory_t *self, call_t *call, size_t bytes, size_t wanted)
{
    bool has_grown = bytes > call->shares[API_SHARE_BULK];
    share_of(call)->wanted_bytes = wanted;
    count_bulk(self, call, bytes);
    if (!has_grown || may_grow(self, call)) {
        return true;
    }
    call_list_leave(call);
    call_list_add(&self->bulk_waiters, PHASE_BULK_MEMORY, call);
    self->lacks_memory = true;
    return false;
}

call_t *read_memory_blocker(const read_memory_t *self, bool *blocks_others)
{
    *blocks_others = tally_others(&self->bulk_waiter_tally) > 0;
    for (const call_t *call = self->bulk_waiters.first; call; call = call->next) {
        *blocks_others |= call->client != TAILQ_FIRST(&self->holders)->call->client;
    }
    return TAILQ_FIRST(&self->holders) && (self->bulk_waiters.count || *blocks_others)
               ? find_oldest(self)
               : NULL;
}

/* ---- both ---- */

uint64_t read_memory_deadline(const read_memory_t *self, uint64_t now_us)
{
    if (self->may_wake) {
        return now_us;
    }
    return self->lacks_memory ? self->woken_us + MEMORY_RETRY_US : DEADLINE_NONE;
}

void read_memory_wake(read_memory_t *self, call_list_t *woken, uint64_t now_us)
{
    if (now_us < read_memory_deadline(self, now_us)) {
        return;
    }
    self->woken_us = now_us;
    self->lacks_memory = false;
    wake_clients(self, woken);
    call_t *next = NULL;
    for (call_t *call = self->bulk_waiters.first; call; call = next) {
        next = call->next;
        if (may_grow(self, call)) {
            call_list_leave(call);
            call_list_add(woken, PHASE_MEMORY, call);
        }
    }
    self->lacks_memory |= self->bulk_waiters.count > 0;
    tally_set(&self->bulk_waiter_tally, self->bulk_waiters.count, 1);
}

void read_memory_release(read_memory_t *self, call_t *call)
{
    if (!call->share) {
        return;
    }
    count_buffers(self, call, 0, 0);
    count_bulk(self, call, 0);
    if (call->client->is_waiting && call->client->waiting.count == 0) {
        unlist_client(self, call->client);
    }
    self->may_wake |= call->client->is_waiting; /* others may have waited behind this call */
    free(call->share);
    call->share = NULL;
}
