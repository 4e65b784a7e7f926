/* Random runs with --join. Machines are wiped, damaged and moved, and an operator changes the cluster. The nemesis adds
 * its crashes, pauses, partitions and disk faults.
 *
 * Some faults are left out as known limits (docs/internals/consensus.md#what-cannot-be-detected): wiping or removing
 * the last founder that has data, and wiping a member that `member add` has created before it has registered. */
#include <inttypes.h>

#include "etcd/rpc.pb-c.h"
#include "native.pb-c.h"
#include "tests/sim/sim_join.h"

enum { FAULT_ANY, FAULT_WIPE, FAULT_CRASH, FAULT_ISOLATE, FAULT_HEAL };
enum { MACHINES_MAX = 7 };

static void schedule(sim_t *sim, uint64_t delay_us, uint64_t what, uint64_t slot)
{
    sim_schedule(sim, delay_us,
                 (occurrence_t){.kind = EVENT_JOIN_FAULT, .a = what, .slot = (uint32_t)slot});
}

static void restart_soon(member_t *member)
{
    sim_t *sim = member->sim;
    machine_start_after(member, 1 + sim_below(sim, sim_chance(sim, 600) ? 200000 : 5 * SECOND_US));
}

/* ---- the operator ---- */

static void call(sim_t *sim, method_t method, const ProtobufCMessage *message)
{
    member_t *member =
        sim->join->scenario || sim->accident ? join_leader(sim) : sim_some_member(sim);
    if (!member) {
        return;
    }
    sim_trace(sim, "the operator asks m%u %s", member->slot, method_info(method)->path);
    uint64_t id = ++sim->join->last_call << 8 | OPERATOR;
    uint64_t local_us = member_local_us(member);
    bytes_t *request = join_message_encode(message);
    const api_call_t info = {.method = method, .deadline_us = DEADLINE_NONE};
    member_call_begin(member, id, info);
    api_call_message(member_api(member, id), id, &request, local_us);
    api_call_half_close(member_api(member, id), id, local_us);
    member_poke_gateway(member, id);
    bytes_unref(&request);
}

void operator_set_voters(sim_t *sim, uint32_t voters)
{
    Quoral__VotersRequest request = QUORAL__VOTERS_REQUEST__INIT;
    request.target = voters;
    call(sim, METHOD_NATIVE_VOTERS, &request.base);
}

static void restart_founder(sim_t *sim, bool lists_all)
{
    member_t *founder = &sim->members[0];
    machine_stop(founder);
    machine_of(founder)->lists_all = lists_all;
    machine_start(founder);
    join_run_for(sim, 5 * SECOND_US);
}

static uint32_t request_three_voters(sim_t *sim)
{
    operator_set_voters(sim, 3);
    join_run_for(sim, SECOND_US);
    Quoral__Configuration *newest =
        join_configuration_decode(bytes_slice(machine_of(&sim->members[0])->configuration));
    uint32_t target = newest->voters;
    quoral__configuration__free_unpacked(newest, NULL);
    return target;
}

void operator_grow_from_one(sim_t *sim)
{
    if (request_three_voters(sim) != 1) {
        sim_fail(sim, "the target rises although --join has only one founder");
    }
    restart_founder(sim, true);
    if (request_three_voters(sim) != 3) {
        sim_fail(sim, "the target does not rise although --join has several founders");
    }
    restart_founder(sim, false);
}

void operator_remove(sim_t *sim, uint64_t id)
{
    Etcdserverpb__MemberRemoveRequest request = ETCDSERVERPB__MEMBER_REMOVE_REQUEST__INIT;
    request.id = id;
    call(sim, METHOD_MEMBER_REMOVE, &request.base);
}

void operator_add(member_t *member, bool is_learner)
{
    char url[MACHINE_URL_BYTES];
    char *urls[] = {url};
    machine_url(machine_of(member), url);
    Etcdserverpb__MemberAddRequest request = ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;
    request.peerurls = urls;
    request.n_peerurls = 1;
    request.islearner = is_learner;
    call(member->sim, METHOD_MEMBER_ADD, &request.base);
}

/* ---- faults ---- */

void join_partition(sim_t *sim, unsigned side)
{
    for (uint32_t i = 0; i < sim->join->count; i++) {
        for (uint32_t k = 0; k < sim->join->count; k++) {
            network_cut(sim->network, i, k, (side >> i & 1) != (side >> k & 1));
        }
    }
}

static bool is_last_founder_with_data(const member_t *member)
{
    const sim_t *sim = member->sim;
    bool is_last = member->slot < sim->join->founder_count;
    for (size_t i = 0; i < sim->join->founder_count; i++) {
        is_last &= i == member->slot || !sim->members[i].exists;
    }
    return is_last;
}

static bool may_lose_log(const member_t *member)
{
    const sim_t *sim = member->sim;
    if (!member->exists) {
        return !machine_of(member)->is_damaged;
    }
    const Quoral__ConfigurationMember *entry = join_entry(join_committed(sim), member->id);
    bool has_name = entry ? entry->name[0] != '\0' : member->removed || !join_was_led(sim);
    if (!has_name || (is_last_founder_with_data(member) && join_was_led(sim))) {
        return false;
    }
    /* Only a cluster that was founded with --join, or has adopted it, replaces members. */
    bool is_managed = join_committed(sim) ? join_committed(sim)->voters > 0 : !sim->join->began_static;
    return is_managed && (sim->join->is_reckless || join_has_quorum(sim, member));
}

void join_faults_wipe(member_t *member)
{
    if (may_lose_log(member)) {
        sim_chance(member->sim, 800) ? machine_wipe(member) : machine_lose_log(member);
        restart_soon(member);
    }
}

void join_faults_damage(member_t *member)
{
    if (member->exists && join_was_led(member->sim) && may_lose_log(member)) {
        machine_damage(member, sim_chance(member->sim, 700));
        restart_soon(member);
    }
}

static bool may_move(const member_t *member)
{
    const join_world_t *world = member->sim->join;
    return machine_of(member)->has_join && !machine_of(member)->is_barred &&
           (world->has_aliases || member->slot >= world->founder_count);
}

/* A member follows another one to a new address only if its own log lists that one as managed. */
static bool is_known_founder(const member_t *member)
{
    const sim_t *sim = member->sim;
    bool is_known = member->exists;
    for (size_t i = 0; is_known && i < sim->join->count; i++) {
        if (sim->members[i].exists) {
            Quoral__Configuration *configuration =
                join_configuration_decode(bytes_slice(sim->join->machines[i].configuration));
            const Quoral__ConfigurationMember *entry = join_entry(configuration, member->id);
            is_known = entry && entry->is_founder;
            quoral__configuration__free_unpacked(configuration, NULL);
        }
    }
    return is_known;
}

/* Two machines that restart together may swap their addresses. Two members that are not founders find each other only
 * if one knows the other's address, so those move only in a cluster that has caught up with all earlier changes. */
static void move(member_t *member)
{
    sim_t *sim = member->sim;
    member_t *other = &sim->members[sim_below(sim, sim->join->count)];
    bool is_settled = !sim->join->cluster_id || !join_find_unsettled(sim);
    if (!may_move(member) || !(is_settled || is_known_founder(member))) {
        return;
    }
    machine_t *machine = machine_of(member);
    unsigned vacated = machine->address;
    machine_stop(member);
    machine->address = ++sim->join->last_address;
    sim->counts[COUNT_MOVES]++;
    sim_trace(sim, "m%u MOVES to h%u", member->slot, machine->address);
    restart_soon(member);
    if (is_settled && other != member && may_move(other)) {
        machine_stop(other);
        machine_of(other)->address = vacated;
        sim_trace(sim, "m%u MOVES to h%u", other->slot, vacated);
        restart_soon(other);
    }
}

/* A machine of a cluster that was started with --initial-cluster gets --join with its restart. */
static void restart(member_t *member)
{
    machine_stop(member);
    machine_of(member)->has_join = true;
    restart_soon(member);
}

/* A request may take effect much later, so one founder is never asked to leave. */
static bool may_remove(const member_t *member)
{
    const sim_t *sim = member->sim;
    return member->belongs && machine_of(member)->has_join &&
           member->slot != sim->seed % sim->join->founder_count &&
           !is_last_founder_with_data(member);
}

static void operate(member_t *member)
{
    sim_t *sim = member->sim;
    if (machine_of(member)->is_barred) {
        if (member->exists) {
            join_faults_wipe(member);
        } else {
            operator_add(member, machine_of(member)->never_votes || sim_chance(sim, 500));
        }
    } else if (sim_chance(sim, 600)) {
        operator_set_voters(sim, 1 + (uint32_t)sim_below(sim, 5));
    } else if (may_remove(member)) {
        operator_remove(sim, member->id);
    }
}

static void strike(sim_t *sim)
{
    member_t *member = &sim->members[sim_below(sim, sim->join->count)];
    switch (machine_of(member)->has_join || !member->exists ? sim_below(sim, 10) : 0) {
    case 0:
    case 1: restart(member); break;
    case 2:
    case 3:
    case 4: join_faults_wipe(member); break;
    case 5: join_faults_damage(member); break;
    case 6: move(member); break;
    default: operate(member);
    }
}

void join_fault_act(sim_t *sim, const occurrence_t *event)
{
    if (sim->healed) {
        return;
    }
    member_t *member = &sim->members[event->slot];
    switch (event->a) {
    case FAULT_WIPE: join_faults_wipe(member); break;
    case FAULT_CRASH:
        machine_stop(member);
        restart_soon(member);
        break;
    case FAULT_ISOLATE:
        sim_trace(sim, "m%u IS PARTITIONED", member->slot);
        sim->counts[COUNT_PARTITIONS]++;
        join_partition(sim, 1u << member->slot);
        schedule(sim, sim_below(sim, 5 * SECOND_US), FAULT_HEAL, 0);
        break;
    case FAULT_HEAL: join_partition(sim, 0); break;
    default:
        schedule(sim, 1 + sim_below(sim, 2 * sim->options.admin_pause_us), FAULT_ANY, 0);
        strike(sim);
    }
}

/* Crashes, partitions or wipes a machine, usually before the change has reached the disks of all members. Every member
 * reports each change twice, so the chance is divided among them. */
void join_faults_after_change(member_t *member)
{
    static const uint64_t faults[] = {FAULT_CRASH, FAULT_ISOLATE, FAULT_WIPE};
    sim_t *sim = member->sim;
    if (sim->healed || !sim_chance(sim, sim->join->crash_permille / (uint32_t)sim->join->count)) {
        return;
    }
    uint64_t slot = sim_chance(sim, 500) ? member->slot : sim_below(sim, sim->join->count);
    uint64_t delay_us = sim_below(sim, 2 * sim->options.disk_us);
    sim->counts[COUNT_FAULTS_IN_CHANGES]++;
    schedule(sim, delay_us, faults[sim_below(sim, 3)], slot);
}

/* Wipes a founder, partitions the member, or delays one founder's messages to another, while the others act on what
 * the member has said. */
void join_faults_after_action(member_t *member)
{
    sim_t *sim = member->sim;
    uint32_t permille = sim->healed ? 0 : sim->join->crash_permille;
    size_t count = sim->join->founder_count;
    if (sim_chance(sim, permille)) {
        uint64_t slot = sim_below(sim, count);
        schedule(sim, sim_below(sim, sim_chance(sim, 500) ? 2000 : 500000), FAULT_WIPE, slot);
    }
    if (sim_chance(sim, permille / 2)) {
        schedule(sim, sim_below(sim, 2000), FAULT_ISOLATE, member->slot);
    }
    if (sim_chance(sim, 2 * permille)) {
        uint32_t from = (uint32_t)sim_below(sim, count);
        uint32_t to = (uint32_t)sim_below(sim, count);
        uint64_t window_us = sim_below(sim, SECOND_US);
        network_hold(sim->network, from, to, window_us, sim_below(sim, 2 * SECOND_US));
    }
}

void join_faults_begin(sim_t *sim)
{
    static const uint32_t crash_permilles[] = {0, 50, 200};
    join_world_t *world = sim->join;
    bool adopts = sim->seed % 4 == 3;
    bool has_priorities = sim_chance(sim, 500);
    world->founder_count = sim->options.members;
    world->has_aliases = sim_chance(sim, 500);
    world->crash_permille = crash_permilles[sim_below(sim, 3)];
    world->is_reckless = sim_chance(sim, 200);
    sim->options.old_permille = adopts ? sim->options.old_permille : 0;
    sim->options.fault_pause_us *= 3; /* repairs take several election timeouts of calm */
    size_t count = world->founder_count + sim_below(sim, 4);
    while (world->count < count && world->count < MACHINES_MAX) {
        member_t *member = machine_add(sim);
        machine_of(member)->never_votes =
            member->slot >= world->founder_count && sim_chance(sim, 300);
        machine_of(member)->priority = has_priorities ? sim_below(sim, 4) : LEADER_PRIORITY_DEFAULT;
        machine_start_after(member, sim_below(sim, 2 * SECOND_US));
    }
    if (adopts) {
        machines_bootstrap(sim, world->founder_count);
    }
    schedule(sim, sim_below(sim, 4 * SECOND_US), FAULT_ANY, 0);
}
