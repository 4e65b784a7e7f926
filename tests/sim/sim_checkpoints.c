/* sim --checkpoints: members record the remaining TTL of leases. In one seed of four, only every second member has the
 * feature gate, and the others must still honor and clear checkpoints. Rules:
 *
 * 1. No checkpoint is shorter than what a keepalive has promised (sim_reference.c).
 * 2. If all members have the gate, a lease expires although no leader lasts for its TTL. */
#include "base/buf.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/raft_log/operations.h"
#include "tests/sim/sim.h"

enum {
    LONG_LEASE = 1, /* the clients' leases have larger IDs */
    LONG_TTL_S = 15,
    RESTART_INTERVAL_US = 6000000,
    RESTARTS_MAX = 30,
};

static bool is_mixed(const sim_t *sim)
{
    return sim->seed % 4 == 3;
}

bool checkpoints_are_on(const sim_t *sim, uint32_t slot)
{
    return sim->options.has_checkpoints && !(is_mixed(sim) && slot % 2);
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
static void grant_long_lease(member_t *leader)
{
    buf_t grant = {0};
    buf_t entry = {0};
    buf_field_u64(&grant, PB_LEASE_GRANT_REQUEST_TTL, LONG_TTL_S);
    buf_field_u64(&grant, PB_LEASE_GRANT_REQUEST_ID, LONG_LEASE);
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

void checkpoints_finish(sim_t *sim)
{
    if (!sim->options.has_checkpoints || is_mixed(sim)) {
        return;
    }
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
            grant_long_lease(leader);
        } else if (leader) {
            member_crash(leader, CRASH_PROCESS);
            member_start(leader);
        }
        sim_run(sim, 0, RESTART_INTERVAL_US);
    }
}
