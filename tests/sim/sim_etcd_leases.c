/* The leases of etcd's clients, and the lock that they take turns holding through the Lock service. Each turn has a
 * lease of its own. Rules:
 *
 *   lock         A client that holds the lock, and whose lease is alive, has the oldest key.
 *   lease-kept   clientv3 keeps a lease of 10 s beside a member with a full disk, if it knows another member.
 *   cut-off      A member that is cut off ends clientv3's keepalive stream within a second, even after a restart.
 *   lock-passes  A waiter whose key is the oldest gets the lock, or an error from a member that a full disk has paused.
 *                A member that has no leader, or is behind for another reason, may keep it waiting.
 *   key-deleted  A waiter that does not retry after "no leader" loses its place about 7 s after its member works again.
 *   no-key       A member that is behind from the beginning of such a call to its end creates no key for it. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "tests/sim/sim_etcd.h"

enum {
    RENEW_US = PROGRAM_TTL_S * US_PER_S / 3,
    RETRY_US = US_PER_S / 2,     /* clientv3's retryConnWait */
    NOTICE_US = 2 * ELECTION_US, /* until a member knows that it is behind */
    PASS_US = REQUEST_TIMEOUT_US + 5 * US_PER_S,
    /* The member notices within a second that it works again, and the deletion gets another one. */
    CLEANUP_US = REQUEST_TIMEOUT_US + 2 * US_PER_S
};

struct mutex_key {
    int64_t lease, created;
    uint64_t oldest_us; /* since when it is the oldest */
    bool has_waited;
};

static uint64_t later(uint64_t a_us, uint64_t b_us)
{
    return a_us > b_us ? a_us : b_us;
}

/* ---- the store's side ---- */

uint64_t leases_owner_of(slice_t key)
{
    char text[32];
    if (!slice_starts_with(key, slice_str(MUTEX_NAME "/"))) {
        return 0;
    }
    (void)snprintf(text, sizeof text, "%.*s", (int)key.len, (const char *)key.data);
    return strtoull(text + strlen(MUTEX_NAME "/"), NULL, 16);
}

static mutex_key_t *find_key(const etcd_clients_t *self, int64_t lease)
{
    for (size_t i = 0; i < self->key_count; i++) {
        if (self->keys[i].lease == lease) {
            return &self->keys[i];
        }
    }
    return NULL;
}

void leases_on_change(etcd_clients_t *self, slice_t key, const change_t *change)
{
    int64_t lease = (int64_t)leases_owner_of(key);
    mutex_key_t *known = find_key(self, lease);
    sim_trace(self->sim, "the mutex's key %" PRId64 " is %s", lease, change->is_delete ? "deleted" : "written");
    if (change->is_delete) {
        self->key_count--;
        memmove(known, known + 1, (size_t)(self->keys + self->key_count - known) * sizeof *known);
    } else if (!known) {
        self->keys = xgrow(self->keys, &self->key_capacity, self->key_count + 1, sizeof *self->keys);
        self->keys[self->key_count] =
            (mutex_key_t){.lease = lease, .created = change->revision, .has_waited = self->key_count > 0};
        self->key_count++;
    }
    if (self->key_count && !self->keys->oldest_us) {
        self->keys->oldest_us = self->sim->now_us;
    }
}

void leases_on_expiry(etcd_clients_t *self, int64_t lease)
{
    for (const etcd_client_t *client = self->items; client < self->items + ETCD_CLIENTS; client++) {
        bool is_kept = client->lease.id == lease && client->lease.step != LEASE_ENDS;
        if (is_kept && self->weather.is_full && client->kind == ETCD_CLIENTV3 && client->renews_by_stream &&
            !client->has_one_endpoint) {
            programs_fail(self->programs, "lease-kept", "e%u has lost its lease", client->index);
        }
    }
}

/* ---- renewals ---- */

void leases_on_renewal(rpc_t *rpc, slice_t response)
{
    etcd_client_t *client = rpc->client;
    int64_t id = (int64_t)wire_get_u64(response, PB_LEASE_KEEP_ALIVE_RESPONSE_ID);
    bool is_alive = wire_get_u64(response, PB_LEASE_KEEP_ALIVE_RESPONSE_TTL) > 0;
    ref_lease_t *lease = reference_lease(client->sim->reference, id);
    rpc->unanswered--;
    if (is_alive) {
        lease->alive_from_us = later(lease->alive_from_us, rpc->asked_us);
        client->sim->counts[COUNT_ETCD_RENEWALS]++;
    }
    if (id == client->lease.id) {
        client->lease.is_lost |= !is_alive;
        client->lease.renew_us = client->sim->now_us + RENEW_US;
    }
}

/* A stream from before the partition stays until its member has been without a leader for a while. */
static void check_stream(const etcd_client_t *client, const rpc_t *rpc)
{
    const etcd_weather_t *weather = &client->all->weather;
    if (!weather->cut_off || rpc->state != RPC_SENT || !rpc->stays_open || !rpc->needs_leader) {
        return;
    }
    const attempt_t *attempt = rpc->attempt;
    if (attempt->connection->slot == weather->cut_off->slot && attempt->found_no_leader &&
        attempt->connection->life == weather->cut_off->life &&
        (weather->has_restarted || attempt->arrived_us > weather->since_us) &&
        client->sim->now_us > later(attempt->arrived_us, weather->since_us) + US_PER_S) {
        programs_fail(client->all->programs, "cut-off", "m%u keeps the keepalive stream of e%u", weather->cut_off->slot,
                      client->index);
    }
}

/* clientv3 repeats a renewal until it is answered, and reopens its stream after any error. A plain client waits for
 * each response, and gives its lease up after an error. */
static uint64_t turn_renewal(etcd_client_t *client)
{
    etcd_lease_t *self = &client->lease;
    rpc_t *rpc = &client->rpcs[RPC_RENEWAL];
    uint64_t now_us = client->sim->now_us;
    if (rpc->state == RPC_DONE && rpc->code != GRPC_OK) {
        self->is_lost |= client->kind == ETCD_PLAIN_GRPC && rpc->subject == (uint64_t)self->id;
        self->reopen_us = now_us + RETRY_US;
    }
    rpc->state = rpc->state == RPC_DONE ? RPC_UNUSED : rpc->state;
    uint64_t due_us = later(self->renew_us, self->reopen_us);
    if (!self->id || self->is_lost || now_us < due_us) {
        return self->id && !self->is_lost ? due_us : DEADLINE_NONE;
    }
    bool is_new = !rpc_is_open(rpc);
    if (is_new) {
        rpc_begin(client, RPC_RENEWAL, METHOD_LEASE_KEEP_ALIVE, 0);
        rpc->stays_open = client->renews_by_stream;
        rpc->needs_leader = rpc->stays_open && client->kind == ETCD_CLIENTV3;
        rpc->deadline_us = rpc->stays_open ? DEADLINE_NONE : rpc->deadline_us;
    }
    if (is_new || rpc->stays_open) {
        rpc->subject = (uint64_t)self->id;
        buf_clear(&rpc->request);
        buf_field_u64(&rpc->request, PB_LEASE_KEEP_ALIVE_REQUEST_ID, rpc->subject);
    }
    if (rpc->stays_open && rpc->state == RPC_SENT && (client->kind == ETCD_CLIENTV3 || !rpc->unanswered)) {
        grpc_send_again(rpc);
    }
    self->renew_us = now_us + RETRY_US;
    return self->renew_us;
}

/* ---- the lock's rules ---- */

static const member_t *member_of(const etcd_client_t *client, const attempt_t *attempt)
{
    return &client->sim->members[attempt->connection->slot];
}

/* Returns for how long the process that got the attempt has been able to serve it, or is paused by a full disk. */
static uint64_t working_for_us(const etcd_client_t *client, const attempt_t *attempt)
{
    const member_t *member = member_of(client, attempt);
    const etcd_weather_t *weather = &client->all->weather;
    bool is_paused = weather->is_full && weather->slow_disk == member && member->space.frozen_us;
    uint64_t since_us = is_paused ? member->space.frozen_us : client->all->current_us[member->slot];
    if (!client->sim->healed || !since_us || !attempt->arrived_us || member->life != attempt->connection->life) {
        return 0;
    }
    since_us = later(later(since_us, weather->since_us), later(attempt->arrived_us, member->paused_until_us));
    return client->sim->now_us - earlier(since_us, client->sim->now_us);
}

static void check_lock(const etcd_client_t *client)
{
    const etcd_clients_t *self = client->all;
    const etcd_lease_t *lease = &client->lease;
    const rpc_t *rpc = &client->rpcs[RPC_LEASE];
    const mutex_key_t *key = find_key(self, lease->id);
    bool is_oldest = key && key == self->keys;
    if (lease->step == LEASE_HOLDS && !is_oldest && !reference_lease(self->sim->reference, lease->id)->ended_us) {
        programs_fail(self->programs, "lock", "e%u holds the lock without the oldest key", client->index);
    }
    if (lease->step == LEASE_CLAIMS && rpc->state == RPC_SENT && is_oldest &&
        earlier(working_for_us(client, rpc->attempt), self->sim->now_us - key->oldest_us) > PASS_US) {
        programs_fail(self->programs, "lock-passes", "m%u does not tell e%u that it has the lock",
                      rpc->attempt->connection->slot, client->index);
    }
    if (lease->step == LEASE_WALKED_AWAY && key && self->current_us[lease->refused->connection->slot] &&
        working_for_us(client, lease->refused) > CLEANUP_US) {
        programs_fail(self->programs, "key-deleted", "m%u keeps the key of e%u, which has not retried",
                      lease->refused->connection->slot, client->index);
    }
}

/* The first Lock call has ended with "no leader". Returns true if its member knows the key, and must thus delete it. A
 * key that never had to wait is left to its lease, because its client may have got the lock. So is a key that the
 * member applied only after losing its leader: the write's outcome was unknown, so the key could be another call's. */
static bool check_refusal(const etcd_client_t *client, const rpc_t *rpc)
{
    const member_t *member = member_of(client, rpc->attempt);
    const mutex_key_t *key = find_key(client->all, client->lease.id);
    if (!key || !member->up || rpc->snapshots != client->sim->counts[COUNT_SNAPSHOTS]) {
        return false;
    }
    bool is_known = api_status(member->apis[0]).revision >= key->created;
    const etcd_weather_t *weather = &client->all->weather;
    if (!is_known && rpc->attempt->found_behind && weather->slow_disk == member && rpc->began_us > weather->since_us &&
        rpc->needs_leader) {
        programs_fail(client->all->programs, "no-key", "m%u refuses the lock to e%u, but has created its key",
                      member->slot, client->index);
    }
    return is_known && key->has_waited && client->all->current_revision[member->slot] >= key->created;
}

/* ---- a lease's life ---- */

static void on_claim_end(etcd_client_t *client, const rpc_t *rpc)
{
    etcd_lease_t *self = &client->lease;
    sim_t *sim = client->sim;
    bool is_first = self->claims == 1 && rpc->attempts == 1;
    if (rpc->code == GRPC_OK) {
        self->step = LEASE_HOLDS;
        self->next_us = sim->now_us + sim_below(sim, 2ULL * US_PER_S);
        sim->counts[COUNT_ETCD_LOCKS]++;
    } else if (is_first && rpc_says(rpc, API_NO_LEADER) && check_refusal(client, rpc) && sim->healed &&
               sim_chance(sim, 700)) {
        self->step = LEASE_WALKED_AWAY;
        self->refused = rpc->attempt;
    } else if (sim_chance(sim, 400)) {
        self->step = LEASE_ENDS;
    }
}

static void on_call_end(etcd_client_t *client, const rpc_t *rpc)
{
    etcd_lease_t *self = &client->lease;
    sim_t *sim = client->sim;
    self->next_us = sim->now_us + sim_below(sim, rpc->method == METHOD_LEASE_TIME_TO_LIVE ? 4 * US_PER_S : US_PER_S);
    if (rpc->method == METHOD_LEASE_GRANT && rpc->code == GRPC_OK) {
        self->id = (int64_t)wire_get_u64(buf_slice(&rpc->response), PB_LEASE_GRANT_RESPONSE_ID);
        self->step = client->locks ? LEASE_CLAIMS : LEASE_KEPT;
        self->renew_us = sim->now_us;
    } else if (rpc->method == METHOD_LOCK) {
        on_claim_end(client, rpc);
    } else if (rpc->method == METHOD_LEASE_REVOKE) { /* after an error, the lease expires */
        *self = (etcd_lease_t){.next_us = self->next_us};
    }
}

/* Round robin chooses the slot after the one in `turn`. */
static void aim_at_favorite(etcd_client_t *client)
{
    const member_t *member = client->all->favorite;
    if (member && sim_chance(client->sim, 800)) {
        client->turn = (member->slot + (client->kind == ETCD_HTTP ? 0 : SIM_MEMBERS_MAX - 1)) % SIM_MEMBERS_MAX;
    }
}

static void begin_call(etcd_client_t *client)
{
    static const method_t methods[] = {[LEASE_NONE] = METHOD_LEASE_GRANT,
                                       [LEASE_KEPT] = METHOD_LEASE_TIME_TO_LIVE,
                                       [LEASE_CLAIMS] = METHOD_LOCK,
                                       [LEASE_HOLDS] = METHOD_UNLOCK,
                                       [LEASE_ENDS] = METHOD_LEASE_REVOKE};
    etcd_lease_t *self = &client->lease;
    uint64_t id = (uint64_t)self->id;
    buf_t *request = &rpc_begin(client, RPC_LEASE, methods[self->step], id)->request;
    char key[32];
    if (self->step == LEASE_NONE) {
        buf_field_u64(request, PB_LEASE_GRANT_REQUEST_TTL, PROGRAM_TTL_S);
    } else if (self->step == LEASE_KEPT) {
        buf_field_u64(request, PB_LEASE_TIME_TO_LIVE_REQUEST_ID, id);
    } else if (self->step == LEASE_CLAIMS) {
        self->claims++;
        aim_at_favorite(client);
        buf_field_bytes(request, PB_LOCK_REQUEST_NAME, slice_str(MUTEX_NAME));
        buf_field_u64(request, PB_LOCK_REQUEST_LEASE, id);
    } else if (self->step == LEASE_HOLDS) {
        self->step = LEASE_ENDS;
        (void)snprintf(key, sizeof key, MUTEX_NAME "/%" PRIx64, id);
        buf_field_bytes(request, PB_UNLOCK_REQUEST_KEY, slice_str(key));
    } else {
        self->is_lost = true;
        reference_lease(client->sim->reference, self->id)->revoke_asked = true;
        buf_field_u64(request, PB_LEASE_REVOKE_REQUEST_ID, id);
    }
}

void leases_contend(etcd_clients_t *self)
{
    for (etcd_client_t *client = self->items; client < self->items + ETCD_CLIENTS; client++) {
        etcd_lease_t *lease = &client->lease;
        client->keeps_lease = client->locks = true;
        client->linger_us = NOTICE_US + sim_below(self->sim, REQUEST_TIMEOUT_US - NOTICE_US);
        client->is_late = client->index == 1 || sim_chance(self->sim, 200); /* e1 speaks HTTP, and is never sent away */
        lease->is_lost |= client->is_late && lease->claims > 0;
        lease->step = lease->step == LEASE_KEPT ? LEASE_CLAIMS : lease->step;
        etcd_wake(client, self->sim->now_us);
    }
}

static uint64_t next_call_us(const etcd_client_t *client)
{
    const etcd_lease_t *self = &client->lease;
    const etcd_weather_t *weather = &client->all->weather;
    bool lingers = self->step == LEASE_HOLDS || (self->step == LEASE_CLAIMS && client->is_late);
    if (!client->all->favorite || !client->linger_us || !lingers) {
        return self->next_us;
    }
    return weather->slow_disk ? later(self->next_us, weather->since_us + client->linger_us) : DEADLINE_NONE;
}

uint64_t leases_turn(etcd_client_t *client)
{
    etcd_lease_t *self = &client->lease;
    rpc_t *rpc = &client->rpcs[RPC_LEASE];
    if (!client->keeps_lease) {
        return DEADLINE_NONE;
    }
    if (rpc->state == RPC_DONE) {
        rpc->state = RPC_UNUSED;
        on_call_end(client, rpc);
    }
    check_lock(client);
    check_stream(client, &client->rpcs[RPC_RENEWAL]);
    uint64_t due_us = turn_renewal(client);
    bool has_lost_place =
        self->step == LEASE_WALKED_AWAY &&
        (!find_key(client->all, self->id) || member_of(client, self->refused)->life != self->refused->connection->life);
    if ((self->is_lost || has_lost_place) && self->step != LEASE_ENDS) {
        rpc_cancel(rpc);
        self->step = LEASE_ENDS;
    }
    if (rpc_is_open(rpc) || self->step == LEASE_WALKED_AWAY) {
        return due_us;
    }
    if (client->sim->now_us < next_call_us(client)) {
        return earlier(due_us, next_call_us(client));
    }
    begin_call(client);
    return due_us;
}
