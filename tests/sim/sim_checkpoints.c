/* sim --checkpoints: members record the remaining TTL of leases. In one seed of four, only every second member has the
 * feature gate, and the others must still honor and clear checkpoints. In another, no member has it. Rules:
 *
 * 1. No checkpoint is shorter than what a keepalive has promised (sim_reference.c).
 * 2. If all members have the gate, a lease expires although no leader lasts for its TTL.
 * 3. Without the gate, an election, a restart or a long stall delays an expiry by at most two minutes or 5% of the
 *    TTL, plus the time without a leader, and leaves the lease at least a minute. A short stall delays nothing.
 * 4. None of these extends a lease with a fixed deadline, or ends it early, even if one of three clocks is wrong.
 * 5. If that deadline passes while the cluster is down, the lease ends before any write of a client succeeds. */
#include "actors/lease/lease_private.h"
#include "base/buf.h"
#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/raft_log/operations.h"
#include "tests/sim/sim.h"

enum {
    LONG_LEASE = 1, /* the clients' leases have larger IDs */
    FIXED_LEASE = 2,
    FIXED_TTL_S = 20,
    FIXED_LATE_US = 3 * US_PER_S, /* the leader may need a second reading of the clocks */
    LONG_TTL_S = 15,
    RESTART_INTERVAL_US = 6000000,
    RESTARTS_MAX = 30,
    DELAY_MAX_US = 120 * US_PER_S,
    DELAY_PERCENT = 5,
    LEFT_MIN_US = 60 * US_PER_S,
    POLL_US = 100000,
    TOLERANCE_US = US_PER_S, /* for polling, and for the drift of clocks */
};

static bool is_mixed(const sim_t *sim)
{
    return sim->seed % 4 == 3;
}

static bool is_default(const sim_t *sim)
{
    return sim->seed % 4 == 2;
}

bool checkpoints_are_on(const sim_t *sim, uint32_t slot)
{
    return sim->options.has_checkpoints && !is_default(sim) && !(is_mixed(sim) && slot % 2);
}

/* Returns the running member that has won the latest election, or NULL. */
static member_t *latest_leader(sim_t *sim)
{
    member_t *leader = NULL;
    for (size_t i = 0; i < SIM_MEMBERS_MAX; i++) {
        member_t *member = &sim->members[i];
        if (member->up && member->belongs && member->leads > (leader ? leader->leads : 0)) {
            leader = member;
        }
    }
    return leader;
}

/* The simulated clients have stopped, so the grant is proposed in the name of the lease actor. */
static void grant_lease(member_t *leader, int64_t id, uint64_t ttl_s)
{
    buf_t grant = {0};
    buf_t entry = {0};
    buf_field_u64(&grant, PB_LEASE_GRANT_REQUEST_TTL, ttl_s);
    buf_field_u64(&grant, PB_LEASE_GRANT_REQUEST_ID, (uint64_t)id);
    buf_field_u64(&grant, PB_LEASE_GRANT_REQUEST_FIXED_DEADLINE, id == FIXED_LEASE);
    buf_field_bytes(&entry, OP_LEASE_GRANT, buf_slice(&grant));
    msg_t *msg = msg_new(MSG_PROPOSE);
    msg->u.propose = (msg_propose_t){
        .items = xcalloc(1, sizeof(proposal_t)), .count = 1, .expect_term = leader->leads};
    msg->u.propose.items[0].payload = buf_bytes(&entry);
    outbox_put(leader->actors[ACTOR_LEASE].outbox, ACTOR_REPLICATOR, &msg);
    member_step(leader, ACTOR_LEASE, NULL);
    buf_deinit(&entry);
    buf_deinit(&grant);
}

static const ref_lease_t *ensure_lease(sim_t *sim, int64_t id, uint64_t ttl_s)
{
    for (unsigned tries = 0; !reference_lease(sim->reference, id) && tries < RESTARTS_MAX; tries++) {
        if (latest_leader(sim)) {
            grant_lease(latest_leader(sim), id, ttl_s);
        }
        sim_run(sim, 0, ELECTION_US);
    }
    return reference_lease(sim->reference, id);
}

/* ---- rule 2 ---- */

static void check_expiry_despite_restarts(sim_t *sim)
{
    for (unsigned restarts = 0; !reference_is_corrupt(sim->reference); restarts++) {
        const ref_lease_t *lease = reference_lease(sim->reference, LONG_LEASE);
        if (lease && lease->ended_us) {
            return;
        }
        if (restarts == RESTARTS_MAX) {
            sim_fail(sim, "leader changes keep a lease of %d s alive", LONG_TTL_S);
        }
        member_t *leader = latest_leader(sim);
        if (leader && !lease) {
            grant_lease(leader, LONG_LEASE, LONG_TTL_S);
        } else if (leader) {
            member_crash(leader, CRASH_PROCESS);
            member_start(leader);
        }
        sim_run(sim, 0, RESTART_INTERVAL_US);
    }
}

/* ---- rule 3 ---- */

/* Waits for a leader that can answer for the lease, and returns the time that it would report. */
static uint64_t time_left_us(sim_t *sim)
{
    for (uint64_t until_us = sim->now_us + DELAY_MAX_US; sim->now_us < until_us;
         sim_run(sim, 0, POLL_US)) {
        member_t *leader = latest_leader(sim);
        const lease_t *core = leader ? leader->actors[ACTOR_LEASE].core : NULL;
        const lease_entry_t *entry = core ? lease_table_find(&core->table, LONG_LEASE) : NULL;
        if (entry && core->term && !core->suspended && core->checkpoints.has_caught_up) {
            return entry->deadline_us - earlier(entry->deadline_us, member_local_us(leader));
        }
    }
    sim_fail(sim, "no leader has the long lease");
}

static void stall_lease_actor(member_t *member, uint64_t stall_us)
{
    member->actors[ACTOR_LEASE].stalled_until_us = member->sim->now_us + stall_us;
    sim_run(member->sim, 0, stall_us + POLL_US);
}

/* Stalls the leader, restarts it, or restarts all members. */
static void disturb(sim_t *sim)
{
    member_t *leader = latest_leader(sim);
    if (sim_chance(sim, 333)) {
        stall_lease_actor(leader, ELECTION_US * 101 / 100 + sim_below(sim, ELECTION_US));
        return;
    }
    bool is_for_all = sim_chance(sim, 500);
    for (size_t i = 0; i < SIM_MEMBERS_MAX; i++) {
        member_t *member = &sim->members[i];
        if (member->up && member->belongs && (is_for_all || member == leader)) {
            member_crash(member, CRASH_PROCESS);
            member_start(member);
        }
    }
}

static void check_short_stall(sim_t *sim)
{
    uint64_t before_us = time_left_us(sim);
    member_t *leader = latest_leader(sim);
    uint64_t term = leader->leads;
    stall_lease_actor(leader, ELECTION_US * 85 / 100);
    if (time_left_us(sim) > before_us && latest_leader(sim)->leads == term) {
        sim_fail(sim, "a stall below the election timeout extends a lease");
    }
}

/* Disturbs the cluster at a time when a restart of the full TTL would exceed the bound. Returns the time left. */
static uint64_t check_delay(sim_t *sim, uint64_t ttl_s, uint64_t delay_max_us, uint64_t spread_s)
{
    (void)ensure_lease(sim, LONG_LEASE, ttl_s);
    sim_run(sim, 0, delay_max_us + (5 + sim_below(sim, spread_s)) * US_PER_S);
    check_short_stall(sim);
    uint64_t before_us = time_left_us(sim);
    disturb(sim);
    uint64_t after_us = time_left_us(sim);
    if (after_us > before_us + delay_max_us) {
        sim_fail(sim, "leader changes keep a lease alive for %.3f s more",
                 (double)(after_us - before_us) / 1e6);
    }
    if (after_us < LEFT_MIN_US) {
        sim_fail(sim, "a lease has only %.3f s after an outage", (double)after_us / 1e6);
    }
    return after_us;
}

static void check_default_bounds(sim_t *sim)
{
    if (sim->seed % 8 == 6) { /* this lease is too long to wait for its expiry */
        uint64_t long_s = 2400 + sim_below(sim, 1600);
        (void)check_delay(sim, long_s, long_s * US_PER_S * DELAY_PERCENT / 100, 120);
        return;
    }
    uint64_t ttl_s = 140 + sim_below(sim, 120);
    uint64_t after_us = check_delay(sim, ttl_s, DELAY_MAX_US, ttl_s - 135);
    uint64_t term = latest_leader(sim)->leads;
    sim_run(sim, 0, after_us + TOLERANCE_US);
    if (!reference_lease(sim->reference, LONG_LEASE)->ended_us && latest_leader(sim) &&
        latest_leader(sim)->leads == term) {
        sim_fail(sim, "a lease outlives its deadline under a stable leader");
    }
}

/* ---- rules 4 and 5 ---- */

/* Returns once a put has succeeded. */
static void probe(sim_t *sim)
{
    clients_probe(sim->clients);
    for (uint64_t until_us = sim->now_us + DELAY_MAX_US; !clients_probed(sim->clients);) {
        if (sim->now_us > until_us || !sim_step(sim)) {
            sim_fail(sim, "a lease with a fixed deadline keeps a put from being answered");
        }
    }
}

static void stop_all_until(sim_t *sim, uint64_t until_us)
{
    bool was_up[SIM_MEMBERS_MAX];
    for (size_t i = 0; i < SIM_MEMBERS_MAX; i++) {
        was_up[i] = sim->members[i].up && sim->members[i].belongs;
        if (was_up[i]) {
            member_crash(&sim->members[i], CRASH_PROCESS);
        }
    }
    sim_run(sim, 0, until_us - sim->now_us);
    sim->now_us = sim->now_us < until_us ? until_us : sim->now_us; /* if nothing was scheduled */
    for (size_t i = 0; i < SIM_MEMBERS_MAX; i++) {
        if (was_up[i]) {
            member_start(&sim->members[i]);
        }
    }
}

static void check_fixed_deadline(sim_t *sim)
{
    member_t *voters[SIM_MEMBERS_MAX];
    bool is_outage = sim_chance(sim, 500);
    sim->has_steady_clocks = is_outage || sim_voters(sim, voters) < 3;
    probe(sim); /* the log's time follows the clocks */
    uint64_t earliest_us = sim->now_us + FIXED_TTL_S * US_PER_S;
    const ref_lease_t *lease = ensure_lease(sim, FIXED_LEASE, FIXED_TTL_S);
    uint64_t due_us = lease->alive_from_us + FIXED_TTL_S * US_PER_S;
    probe(sim); /* like the put of its key, this records in the log that the grant is committed */
    sim_run(sim, 0, 5 * US_PER_S);
    if (is_outage) {
        stop_all_until(sim, due_us + TOLERANCE_US);
        probe(sim);
    } else {
        disturb(sim);
        probe(sim);
        sim_run(sim, 0, due_us + FIXED_LATE_US - earlier(due_us, sim->now_us));
    }
    if (!lease->ended_us) {
        sim_fail(sim, "a lease outlives its fixed deadline%s", is_outage ? " and an outage" : "");
    }
    if (lease->ended_us + FIXED_TTL_S * US_PER_S / 500 < earliest_us) { /* clocks run up to a thousandth fast */
        sim_fail(sim, "a lease ends before its fixed deadline");
    }
}

void checkpoints_finish(sim_t *sim)
{
    if (sim->options.has_checkpoints && !is_mixed(sim) && !reference_is_corrupt(sim->reference)) {
        (is_default(sim) ? check_default_bounds : check_expiry_despite_restarts)(sim);
    }
    if (sim->options.has_checkpoints && !reference_is_corrupt(sim->reference)) {
        check_fixed_deadline(sim);
    }
}
