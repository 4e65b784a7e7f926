/* sim --pipelines ends with single faults of the leader in a healthy cluster, each with puts in flight. Rules:
 *
 * 1. The puts of a healthy follower succeed if the leader is killed, pauses, is partitioned or hands over, or if the
 *    connection to it is reset. Only after a reset may a ZeroMQ put be refused, because a later one has overtaken it.
 * 2. A leader that steps down for lack of a quorum fails its puts at once.
 * 3. A follower that finds no leader abandons its puts three election timeouts after their term has ended.
 *
 * In one seed of four, most processes lead as releases before 0.22.0 do, during the random faults too. */
#include <inttypes.h>

#include "actors/replicator/replicator_state.h"
#include "base/wire.h"
#include "messages/field_numbers.h"
#include "tests/sim/sim.h"

enum {
    ROUNDS = 5,
    PUTS = 4,
    PAUSE_US = 4 * ELECTION_US,
    PROOF_US = 3 * ELECTION_US,
    SLACK_US = ELECTION_US * 7 / 10, /* for slow mailboxes */
    SETTLE_US = 5 * ELECTION_US,
    LOOK_US = 20000,
    OPERATOR = 0xff /* the lowest byte of the call IDs of sim_admin.c */
};

typedef enum { KILL, PAUSE, PARTITION, TRANSFER, RESET, LEADER_FAULTS } leader_fault_t;

static const char *const fault_names[] = {"a crash", "a pause", "a partition", "a transfer",
                                          "a connection reset"};

static replicator_t *replicator_of(const member_t *member)
{
    return member->actors[ACTOR_REPLICATOR].core;
}

/* ---- leaders of earlier releases ---- */

static bool is_old(const member_t *member)
{
    const sim_t *sim = member->sim;
    return sim->options.has_pipelines && sim->seed / 2 % 4 == 1 &&
           (member->slot + member->life) % 4;
}

void failovers_rewrite(const member_t *member, actor_id_t to, msg_t *msg)
{
    if (to == ACTOR_PEER && msg->kind == MSG_PEER && msg->u.peer.content->kind == PEER_HEARTBEAT &&
        is_old(member)) {
        msg->u.peer.content->u.heartbeat.binds_forwards = false;
    }
}

void failovers_fence(member_t *member, msg_t *fence)
{
    replicator_t *replicator = replicator_of(member);
    size_t hidden = is_old(member) && !replicator->lead ? replicator->held.count : 0;
    replicator->held.count -= hidden;
    member_step(member, ACTOR_REPLICATOR, fence);
    replicator->held.count += hidden;
}

/* ---- faults ---- */

static void cut_off(const member_t *member, bool is_cut)
{
    for (uint32_t other = 0; other < SIM_MEMBERS_MAX; other++) {
        network_cut(member->sim->network, member->slot, other, is_cut);
        network_cut(member->sim->network, other, member->slot, is_cut);
    }
}

static void transfer(member_t *leader, const member_t *target)
{
    uint64_t call = leader->sim->now_us << 9 | OPERATOR;
    uint64_t now_us = member_local_us(leader);
    buf_t fields = {0};
    buf_field_u64(&fields, PB_MOVE_LEADER_REQUEST_TARGET_ID, target->id);
    bytes_t *request = buf_take_bytes(&fields);
    api_call_t info = {.method = METHOD_MOVE_LEADER, .deadline_us = DEADLINE_NONE};
    member_call_begin(leader, call, info);
    api_call_message(member_api(leader, call), call, &request, now_us);
    api_call_half_close(member_api(leader, call), call, now_us);
    member_poke_gateway(leader, call);
}

static void strike(leader_fault_t fault, member_t *leader, const member_t *follower)
{
    sim_t *sim = leader->sim;
    sim_trace(sim, "m%u LEADER FAULT: %s", leader->slot, fault_names[fault]);
    switch (fault) {
    case KILL: member_crash(leader, CRASH_PROCESS); break;
    case PAUSE: leader->paused_until_us = sim->now_us + PAUSE_US; break;
    case PARTITION: cut_off(leader, true); break;
    case TRANSFER: transfer(leader, follower); break;
    default: network_cut(sim->network, follower->slot, leader->slot, true);
    }
}

/* Runs until the member's term is above this one. */
static void await_next_term(const member_t *member, uint64_t term)
{
    uint64_t until_us = member->sim->now_us + SETTLE_US;
    while (replicator_of(member)->fence <= term && member->sim->now_us < until_us) {
        (void)sim_step(member->sim);
    }
}

/* A put that the gateway sends before it hears of a new term may then reach the new leader, ahead of lost ones. */
static void delay_proposals(member_t *member, unsigned gateway)
{
    member->slow_from = gateway_at(gateway);
    member->slow_to = ACTOR_REPLICATOR;
    member->very_slow_until_us = member->sim->now_us + HEARTBEAT_US;
}

/* One put is lost. The next one is committed, but its call has timed out by then. */
static void overtake_lost_put(member_t *leader, member_t *follower)
{
    sim_t *sim = leader->sim;
    strike(RESET, leader, follower);
    (void)pipelines_put(sim->pipelines, follower, gateway_number(ACTOR_ZMQ_GATEWAY), 0);
    sim_run(sim, 0, 1000);
    network_heal(sim->network);
    (void)pipelines_put(sim->pipelines, follower, gateway_number(ACTOR_ZMQ_GATEWAY), 300);
}

/* ---- rule 1 ---- */

static void check_puts_survive(member_t *leader, member_t *follower)
{
    sim_t *sim = leader->sim;
    leader_fault_t fault = (leader_fault_t)sim_below(sim, LEADER_FAULTS);
    unsigned gateway = (unsigned)sim_below(sim, GATEWAY_COUNT);
    uint64_t term = leader->leads;
    uint64_t before = sim_below(sim, PUTS - 1);
    const put_t *puts[PUTS];
    for (size_t i = 0; i < PUTS; i++) {
        if (i == before) {
            strike(fault, leader, follower);
        } else if (i == PUTS - 1 && fault != RESET && sim_chance(sim, 500)) {
            await_next_term(follower, term);
            delay_proposals(follower, gateway);
        }
        puts[i] = pipelines_put(sim->pipelines, follower, gateway, 0);
        sim_run(sim, 0, sim_below(sim, 500));
        if (fault == RESET && (i == PUTS - 1 || sim_chance(sim, 300))) {
            network_heal(sim->network);
        }
    }
    for (size_t i = 0; i < PUTS; i++) {
        grpc_code_t code = pipelines_await(sim->pipelines, puts[i]);
        /* Two split votes can take longer than a proposal waits for proof. */
        bool has_split_votes = replicator_of(follower)->fence > term + 2;
        bool may_be_overtaken = fault == RESET && puts[i]->next_value && puts[i]->is_refused;
        if (code != GRPC_OK && !is_old(leader) && !has_split_votes && !may_be_overtaken) {
            sim_fail(sim, "%s of the leader fails v%" PRIu64 " at m%u, which is healthy",
                     fault_names[fault], puts[i]->value, follower->slot);
        }
    }
}

/* ---- rules 2 and 3 ---- */

/* The leader steps down during a transfer, then receives a delayed forward, and wins the next term. */
static void check_step_down(member_t *leader, member_t *follower)
{
    sim_t *sim = leader->sim;
    sim_trace(sim, "m%u LEADER FAULT: no quorum", leader->slot);
    network_hold(sim->network, follower->slot, leader->slot, 1000,
                 ELECTION_US + sim_below(sim, ELECTION_US));
    (void)pipelines_put(sim->pipelines, follower, 0, 0);
    sim_run(sim, 0, 1000);
    for (size_t i = 0; i < SIM_MEMBERS_MAX; i++) {
        cut_off(&sim->members[i], true);
    }
    const put_t *put = pipelines_put(sim->pipelines, leader, 0, 0);
    sim_run(sim, 0, ELECTION_US * 8 / 10);
    bool is_appended = replicator_of(leader)->pending.count > 0;
    for (unsigned i = 0; replicator_of(leader)->lead && i < SETTLE_US / LOOK_US; i++) {
        transfer(leader, follower);
        sim_run(sim, 0, LOOK_US);
    }
    sim_run(sim, 0, SLACK_US);
    if (is_appended && !put->has_ended) {
        sim_fail(sim, "m%u has lost its quorum, but keeps v%" PRIu64 " waiting", leader->slot,
                 put->value);
    }
    cut_off(leader, false);
    sim_run(sim, 0, PROOF_US);
}

static void check_wait_ends(member_t *leader, member_t *follower)
{
    sim_t *sim = leader->sim;
    strike(PAUSE, leader, follower);
    const put_t *put = pipelines_put(sim->pipelines, follower, 0, 0);
    await_next_term(follower, leader->leads);
    cut_off(follower, true);
    sim_run(sim, 0, PROOF_US + SLACK_US);
    if (!put->has_ended) {
        sim_fail(sim, "m%u has no leader, but keeps v%" PRIu64 " waiting", follower->slot,
                 put->value);
    }
}

static void run_round(member_t *leader, member_t *follower)
{
    sim_t *sim = leader->sim;
    switch (sim_below(sim, 12)) {
    case 0: check_wait_ends(leader, follower); break;
    case 1:
    case 2: check_step_down(leader, follower); break;
    case 3: overtake_lost_put(leader, follower); break;
    default: check_puts_survive(leader, follower);
    }
    network_heal(sim->network);
    if (!leader->up) {
        member_start(leader);
    }
}

void failovers_finish(sim_t *sim)
{
    if (!sim->options.has_pipelines || damage_needs_operator(sim)) {
        return;
    }
    sim_run(sim, 0, SETTLE_US);
    for (unsigned round = 0; round < ROUNDS; round++) {
        member_t *voters[SIM_MEMBERS_MAX];
        size_t count = sim_voters(sim, voters);
        for (size_t i = 0; count >= 3 && i < count; i++) {
            if (replicator_of(voters[i])->lead) {
                run_round(voters[i], voters[(i + 1 + sim_below(sim, count - 1)) % count]);
                sim_run(sim, 0, SETTLE_US);
                break;
            }
        }
    }
}
