/* Silently corrupts a row in one member's store, as a faulty disk or memory would. No client reads that row, so reads
 * are still checked against the reference, and only hashes reveal the damage. Rules:
 *
 *     1. Once a member knows that it has diverged, it serves nothing from that store, even after a restart.
 *     2. After all faults have ended, all members have the same store again.
 *
 * A damaged leader may send its store to others before it is detected. Then a majority may have the row, and the rest
 * receive it too; or the voters are split evenly, and an operator has to decide.
 *
 * This file has its own random generator, and most seeds inject no damage. A normal run damages one member at most. An
 * unattended run repeats it, with a different member each time. */
#include <assert.h>
#include <inttypes.h>

#include "base/containers/table.h"
#include "messages/raft_log/configuration.h"
#include "messages/version.h"
#include "store/mvcc/mvcc_internal.h"
#include "tests/sim/sim.h"

enum { RETRY_US = 300000, UNATTENDED_INTERVAL_US = 300000000 };

static const char changed_key[] = "z";

static bool has_damaged_row(kv_t *kv)
{
    buf_t key = {0};
    kv_value_t value = {0};
    mvcc_key_latest(&key, slice_str(changed_key));
    bool found = kv_get(kv_latest(kv), buf_slice(&key), &value) == 0;
    kv_value_deinit(&value);
    buf_deinit(&key);
    return found;
}

bool damage_is_in(const member_t *member)
{
    return has_damaged_row(member_kv(member));
}

static void damage_store(sim_t *sim, member_t *member)
{
    mvcc_record_t record = {
        .create_revision = 2, .mod_revision = 2, .version = 1, .value = slice_str("damage")};
    buf_t key = {0};
    buf_t value = {0};
    mvcc_key_latest(&key, slice_str(changed_key));
    mvcc_record_write(&value, &record);
    kv_batch_t *batch = kv_batch_new(member_kv(member));
    kv_batch_put(batch, buf_slice(&key), buf_slice(&value));
    int rc = kv_write(member_kv(member), batch);
    assert(rc == 0);
    (void)rc;
    kv_batch_destroy(&batch);
    buf_deinit(&key);
    buf_deinit(&value);
    member->was_damaged = true;
    sim->counts[COUNT_DAMAGES]++;
    sim_trace(sim, "m%u ITS STORE HAS CHANGED", member->slot);
}

void damage_init(sim_t *sim)
{
    sim->damages.state = hash_u64(sim->seed + 17);
    if (sim->options.corrupt_check_us) {
        sim_schedule(sim, 3000000, (occurrence_t){.kind = EVENT_DAMAGE});
    }
}

static void reschedule(sim_t *sim, uint64_t delay_us)
{
    sim_schedule(sim, delay_us, (occurrence_t){.kind = EVENT_DAMAGE});
}

void damage_act(sim_t *sim)
{
    size_t up = 0;
    bool is_one_changed = false;
    member_t *members[SIM_MEMBERS_MAX];
    for (size_t i = 0; i < SIM_MEMBERS_MAX; i++) {
        if (sim->members[i].up && sim->members[i].belongs) {
            members[up++] = &sim->members[i];
            is_one_changed |= damage_is_in(&sim->members[i]);
        }
    }
    if (sim->healed) {
        return;
    }
    if (up < 3 || reference_level(sim->reference) < LEVEL_REPAIR ||
        prng_below(&sim->damages, 1000) < 700) {
        reschedule(sim, RETRY_US);
        return;
    }
    member_t *member = members[prng_below(&sim->damages, up)];
    if (!is_one_changed && !member->was_damaged) {
        damage_store(sim, member);
    }
    if (sim->options.is_unattended) {
        reschedule(sim, prng_below(&sim->damages, UNATTENDED_INTERVAL_US));
    }
}

/* ---- rule 1 ---- */

void damage_observe(member_t *member, const msg_t *msg)
{
    if (msg->kind == MSG_APPLIED && msg->u.applied.alarms) {
        member->sim->was_corrupt |= reference_is_corrupt(member->sim->reference);
    }
    if (msg->kind == MSG_APPLIED && msg->u.applied.is_in_repair && member->differs == 0) {
        member->differs = generations_current(member->generations);
        member->was_damaged = true;
        member->sim->counts[COUNT_REPAIRS]++;
        sim_trace(member->sim, "m%u KNOWS THAT IT DIFFERS", member->slot);
    }
}

void damage_started(member_t *member)
{
    for (unsigned i = 0; i < GATEWAY_COUNT; i++) {
        member->is_barred[i] = member->differs != 0;
    }
}

void damage_delivered(member_t *member, actor_id_t to, const msg_t *msg)
{
    if (to < ACTOR_GRPC_GATEWAY) {
        return;
    }
    if (msg->kind == MSG_APPLIED && msg->u.applied.is_in_repair) {
        member->is_barred[gateway_number(to)] = true;
    } else if (msg->kind == MSG_RESTORED && member->differs) {
        if (generations_current(member->generations) == member->differs) {
            sim_fail(member->sim, "m%u shows a store again that it knows to differ", member->slot);
        }
        member->is_barred[gateway_number(to)] = false;
        member->differs = member->is_barred[0] || member->is_barred[1] ? member->differs : 0;
    }
}

void damage_check_answer(const member_t *member, uint64_t call)
{
    if (member->is_barred[member_gateway_of(member, call)]) {
        sim_fail(member->sim, "m%u answers from a store that it knows to differ", member->slot);
    }
}

/* ---- rule 2 ---- */

typedef struct {
    size_t members, voters;
    size_t changed, changed_voters; /* members that have the damaged row */
    size_t in_repair;
} damage_tally_t;

static damage_tally_t count_members(const sim_t *sim)
{
    damage_tally_t tally = {0};
    configuration_t configuration = {0};
    int rc =
        configuration_decode(&configuration, bytes_slice(reference_configuration(sim->reference)));
    assert(rc == 0);
    (void)rc;
    for (size_t i = 0; i < SIM_MEMBERS_MAX; i++) {
        const member_t *member = &sim->members[i];
        if (member->up && member->belongs) {
            bool votes = configuration_is_voter(&configuration, member->id);
            bool is_changed = damage_is_in(member);
            tally.members++;
            tally.voters += votes;
            tally.changed += is_changed;
            tally.changed_voters += votes && is_changed;
            tally.in_repair += member->differs != 0;
        }
    }
    configuration_deinit(&configuration);
    return tally;
}

static bool is_split(damage_tally_t tally)
{
    return 2 * tally.changed_voters == tally.voters;
}

bool damage_is_over(const sim_t *sim)
{
    damage_tally_t tally = count_members(sim);
    return tally.in_repair == 0 &&
           (tally.changed == 0 || tally.changed == tally.members || is_split(tally));
}

bool damage_needs_operator(const sim_t *sim)
{
    return reference_is_corrupt(sim->reference) || is_split(count_members(sim));
}
