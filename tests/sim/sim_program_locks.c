/* Programs that take turns holding one lock, through the library or through etcd's Lock and Election services, which
 * share its queue. Rules:
 *
 *   lock    A program that holds the lock, and whose lease is certainly alive, has the oldest key.
 *   lease   A lease does not expire while the library says that it is alive.
 *   leader  Leader and Observe report a key that has been the oldest since the call began. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/raft_log/operations.h"
#include "tests/sim/sim_programs.h"

enum { DRIFT_US = 50000, CLAIM_TIMEOUT_US = 3 * US_PER_S };

struct claim_record {
    int64_t lease, created;
    int64_t deleted; /* 0 = it exists */
    bool has_led;
};

/* ---- the store's side ---- */

static bool is_alive(const program_t *program)
{
    const client_lease_t *lease = &program->locker.lock.lease;
    return lease->state == CLIENT_LEASE_ALIVE && !lease->releasing &&
           programs_now_us(program->sim) + DRIFT_US < lease->alive_until_us;
}

static bool holds(const program_t *program)
{
    const locker_t *locker = &program->locker;
    if (program->habits.locks == LOCKS_BY_SERVICE) {
        return (locker->step == CANDIDATE_PROCLAIMS || locker->step == CANDIDATE_HOLDS) && is_alive(program);
    }
    return !locker->lock.lease.releasing && client_lock_token(&locker->lock, programs_now_us(program->sim)) != 0;
}

static void check_holders(const programs_t *self)
{
    const claim_record_t *oldest = self->first_claim < self->claim_count ? &self->claims[self->first_claim] : NULL;
    for (const program_t *program = self->items; program < self->items + PROGRAMS; program++) {
        const client_lock_t *lock = &program->locker.lock;
        if (program->locker.is_active && holds(program) &&
            (!oldest || oldest->lease != lock->lease.id || (lock->token && lock->token != oldest->created))) {
            programs_fail(self, "lock", "p%u holds the lock with lease %" PRIx64 ", but the oldest key has %" PRIx64,
                          program->index, (uint64_t)lock->lease.id, oldest ? (uint64_t)oldest->lease : 0);
        }
    }
}

static int64_t lease_of(slice_t key)
{
    char text[32];
    (void)snprintf(text, sizeof text, "%.*s", (int)key.len, (const char *)key.data);
    return (int64_t)strtoull(text + strlen(LOCK_NAME "/"), NULL, 16);
}

static claim_record_t *find_claim(const programs_t *self, int64_t created)
{
    for (size_t i = self->claim_count; i-- > 0;) {
        if (self->claims[i].created == created) {
            return &self->claims[i];
        }
    }
    return NULL;
}

/* ---- slow claims: a client retries elsewhere, while a write of its key is held up inside its previous member ---- */

static void reset_claimant(programs_t *self, int64_t lease, uint32_t slot)
{
    for (program_t *program = self->items; program < self->items + PROGRAMS; program++) {
        if (program->locker.lock.lease.id == lease && program->connection && !holds(program) &&
            (slot == SIM_MEMBERS_MAX || slot == program_slot(program))) {
            connection_reset(program->connection);
        }
    }
}

void programs_look(programs_t *self, member_t *member, const msg_t *msg)
{
    if (!self->has_slow_claims || msg->kind != MSG_PROPOSE || msg->from != ACTOR_ZMQ_GATEWAY) {
        return;
    }
    slice_t txn = wire_get_bytes(bytes_slice(msg->u.propose.items[0].payload), OP_TXN);
    slice_t key = wire_get_bytes(wire_get_bytes(txn, PB_TXN_REQUEST_COMPARE), PB_COMPARE_KEY);
    bool creates = wire_get_bytes(txn, PB_TXN_REQUEST_FAILURE).len > 0;
    if (slice_starts_with(key, slice_str(LOCK_NAME "/")) && !creates && sim_chance(self->sim, 600)) {
        uint64_t *edge_us = &member->actors[ACTOR_ZMQ_GATEWAY].edge_at_us[ACTOR_REPLICATOR];
        uint64_t until_us = self->sim->now_us + sim_below(self->sim, US_PER_S);
        *edge_us = until_us > *edge_us ? until_us : *edge_us;
        reset_claimant(self, lease_of(key), member->slot);
    }
}

/* ---- changes ---- */

void locks_on_change(programs_t *self, slice_t key, const change_t *change)
{
    int64_t lease = lease_of(key);
    sim_trace(self->sim, "the lock's key %" PRIx64 " is %s", (uint64_t)lease,
              change->is_delete ? "deleted" : "written");
    if (!change->is_delete && change->version == 1) {
        self->claims = xgrow(self->claims, &self->claim_capacity, self->claim_count + 1, sizeof *self->claims);
        self->claims[self->claim_count++] = (claim_record_t){.lease = lease, .created = change->revision};
        if (self->has_slow_claims && sim_chance(self->sim, 600)) {
            reset_claimant(self, lease, SIM_MEMBERS_MAX);
        }
    }
    for (size_t i = self->first_claim; change->is_delete && i < self->claim_count; i++) {
        claim_record_t *claim = &self->claims[i];
        claim->deleted = claim->lease == lease && !claim->deleted ? change->revision : claim->deleted;
    }
    while (self->first_claim < self->claim_count && self->claims[self->first_claim].deleted) {
        self->first_claim++;
    }
    if (self->first_claim < self->claim_count) {
        self->claims[self->first_claim].has_led = true;
    }
    check_holders(self);
}

void locks_on_expiry(programs_t *self, int64_t lease)
{
    for (const program_t *program = self->items; program < self->items + PROGRAMS; program++) {
        const locker_t *locker = &program->locker;
        if (!locker->is_active || locker->lock.lease.id != lease || locker->lock.lease.releasing) {
            continue;
        }
        if (is_alive(program)) {
            programs_fail(self, "lease", "the lease of p%u has expired while it was alive", program->index);
        }
        sickness_on_expiry(program, "lock");
    }
}

static void note_acquired(program_t *program)
{
    sim_t *sim = program->sim;
    sim_trace(sim, "p%u ACQUIRES THE LOCK with %" PRIx64, program->index, (uint64_t)program->locker.lock.lease.id);
    sim->counts[COUNT_LOCKS_ACQUIRED]++;
    program->all->acquired_us = programs_now_us(sim);
    program->locker.next_us = programs_now_us(sim) + sim_below(sim, US_PER_S);
    check_holders(program->all);
}

/* ---- the library's lock ---- */

static uint64_t turn_library(program_t *program)
{
    locker_t *self = &program->locker;
    uint64_t now_us = programs_now_us(program->sim);
    if (self->lock.key && self->next_us == DEADLINE_NONE) {
        note_acquired(program);
    }
    const char *refusal = NULL;
    bool is_over = now_us >= self->next_us || client_lock_calls_final_refusal(&self->calls, 0, &refusal) != GRPC_OK;
    if (is_over && !self->lock.lease.releasing) {
        client_lock_release(&self->lock, now_us);
    }
    client_lock_calls_step(&self->calls, program->session, now_us);
    uint64_t release_us = self->lock.lease.releasing ? DEADLINE_NONE : self->next_us;
    return earlier(client_lock_deadline(&self->lock, now_us), release_us);
}

/* ---- the services ---- */

static void on_candidate_done(client_call_t *call, uint64_t now_us)
{
    program_t *program = call->owner;
    locker_t *self = &program->locker;
    if (call->code == GRPC_OK && self->step == CANDIDATE_CLAIMS) {
        slice_t claim =
            wire_get_bytes(call->answer, self->campaigns ? PB_CAMPAIGN_RESPONSE_LEADER : PB_LOCK_RESPONSE_KEY);
        buf_append(&self->claim, claim.data, claim.len);
        self->step = self->campaigns ? CANDIDATE_PROCLAIMS : CANDIDATE_HOLDS;
        note_acquired(program);
    } else if (self->step == CANDIDATE_PROCLAIMS) {
        self->step = CANDIDATE_HOLDS;
    } else if (!self->lock.lease.releasing) { /* it has left, or failed to get the lock */
        client_lease_release(&self->lock.lease, now_us);
    }
}

/* A claim without a deadline waits as clientv3's does. One with a deadline makes the member clean up its key. */
static void ask_service(program_t *program)
{
    locker_t *self = &program->locker;
    uint64_t now_us = programs_now_us(program->sim);
    client_call_t *call = &self->call;
    buf_deinit(&call->body);
    *call = (client_call_t){.deadline_us = now_us + CLAIM_TIMEOUT_US, .on_done = on_candidate_done, .owner = program};
    if (self->step == CANDIDATE_CLAIMS) {
        call->method = self->campaigns ? "v3electionpb.Election/Campaign" : "v3lockpb.Lock/Lock";
        call->is_repeatable = call->needs_leader = true;
        call->deadline_us = sim_chance(program->sim, 300) ? call->deadline_us : DEADLINE_NONE;
        buf_field_bytes(&call->body, PB_LOCK_REQUEST_NAME, slice_str(LOCK_NAME));
        buf_field_u64(&call->body, PB_LOCK_REQUEST_LEASE, (uint64_t)self->lock.lease.id);
    } else if (self->step == CANDIDATE_PROCLAIMS) {
        call->method = "v3electionpb.Election/Proclaim";
        buf_field_bytes(&call->body, PB_PROCLAIM_REQUEST_LEADER, buf_slice(&self->claim));
        buf_field_bytes(&call->body, PB_PROCLAIM_REQUEST_VALUE, slice_str("v1"));
    } else {
        self->step = CANDIDATE_HAS_LEFT;
        call->method = self->campaigns ? "v3electionpb.Election/Resign" : "v3lockpb.Lock/Unlock";
        buf_field_bytes(&call->body, self->campaigns ? PB_RESIGN_REQUEST_LEADER : PB_UNLOCK_REQUEST_KEY,
                        buf_slice(&self->claim));
    }
    client_session_call(program->session, call, now_us);
}

static uint64_t turn_candidate(program_t *program)
{
    locker_t *self = &program->locker;
    client_lease_t *lease = &self->lock.lease;
    uint64_t now_us = programs_now_us(program->sim);
    client_lease_step(lease, now_us);
    if (lease->state == CLIENT_LEASE_LOST && !lease->releasing) {
        client_lease_release(lease, now_us);
        client_session_cancel(program->session, &self->call, now_us);
    }
    bool is_idle = lease->id && !lease->releasing && !client_call_is_open(&self->call);
    bool is_waiting = self->step == CANDIDATE_HOLDS && now_us < self->next_us;
    if (is_idle && !is_waiting) {
        ask_service(program);
    }
    client_lease_calls_ask(&self->calls.lease, client_lease_want(lease, now_us), program->session, now_us);
    return earlier(client_lease_deadline(lease, now_us), is_waiting ? self->next_us : DEADLINE_NONE);
}

/* ---- an observer of the election ---- */

static void on_leader(client_call_t *call, slice_t response, uint64_t now_us)
{
    (void)now_us;
    const program_t *program = call->owner;
    native_kv_t kv = {0};
    bool is_read = native_kv_read(wire_get_bytes(response, PB_LEADER_RESPONSE_KV), &kv) == 0;
    const claim_record_t *claim = is_read ? find_claim(program->all, kv.create_revision) : NULL;
    if (!claim || !claim->has_led || (claim->deleted && claim->deleted <= program->observer.floor)) {
        programs_fail(program->all, "leader", "%s tells p%u of the key from %" PRId64 ", after %" PRId64 " was seen",
                      call->method, program->index, kv.create_revision, program->observer.floor);
    }
    program->sim->counts[COUNT_LEADERS_OBSERVED]++;
}

static void on_observed(client_call_t *call, uint64_t now_us)
{
    program_t *program = call->owner;
    if (call->code == GRPC_OK && !call->on_message) {
        on_leader(call, call->answer, now_us);
    }
    program->observer.next_us = now_us + sim_below(program->sim, US_PER_S);
    buf_deinit(&call->body);
}

static uint64_t turn_observer(program_t *program)
{
    observer_t *self = &program->observer;
    uint64_t now_us = programs_now_us(program->sim);
    if (now_us >= self->next_us) {
        bool is_stream = sim_chance(program->sim, 500);
        self->next_us = DEADLINE_NONE;
        self->floor = program->all->shown;
        self->call = (client_call_t){
            .method = is_stream ? "v3electionpb.Election/Observe" : "v3electionpb.Election/Leader",
            .is_repeatable = true,
            .deadline_us = now_us + CLIENT_QUESTION_US,
            .on_message = is_stream ? on_leader : NULL,
            .on_done = on_observed,
            .owner = program};
        buf_field_bytes(&self->call.body, PB_LEADER_REQUEST_NAME, slice_str(LOCK_NAME));
        client_session_call(program->session, &self->call, now_us);
    }
    return self->next_us;
}

/* ---- attempts ---- */

void locks_stop(program_t *program)
{
    locker_t *self = &program->locker;
    uint64_t now_us = programs_now_us(program->sim);
    if (self->is_active) {
        client_session_cancel(program->session, &self->call, now_us);
        client_lock_calls_deinit(&self->calls, program->session, now_us);
        client_lock_deinit(&self->lock);
        buf_deinit(&self->call.body);
        buf_deinit(&self->claim);
        *self = (locker_t){.next_us = now_us + sim_below(program->sim, US_PER_S)};
    }
}

static uint64_t turn_locker(program_t *program)
{
    locker_t *self = &program->locker;
    if (!self->is_active && programs_now_us(program->sim) < self->next_us) {
        return self->next_us;
    }
    if (!self->is_active) {
        *self = (locker_t){.is_active = true, .next_us = DEADLINE_NONE, .campaigns = sim_chance(program->sim, 500)};
        client_lock_init(&self->lock, PROGRAM_TTL_S);
        client_lock_calls_init(&self->calls, &self->lock, slice_str(LOCK_NAME), slice_str("v0"));
        self->calls.is_try = program->habits.locks == LOCKS_TRYING;
    }
    uint64_t due_us = program->habits.locks == LOCKS_BY_SERVICE ? turn_candidate(program) : turn_library(program);
    if (self->lock.lease.state != CLIENT_LEASE_RELEASED) {
        return due_us;
    }
    locks_stop(program);
    return self->next_us;
}

uint64_t locks_turn(program_t *program)
{
    uint64_t due_us = program->habits.locks == LOCKS_NOTHING ? DEADLINE_NONE : turn_locker(program);
    return earlier(due_us, program->habits.observes ? turn_observer(program) : DEADLINE_NONE);
}
