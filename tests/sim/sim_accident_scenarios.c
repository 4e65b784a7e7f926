/* The accidents, and the legitimate operations. Each begins with founders that have been serving for a while, and spare
 * machines. The seed chooses the victim, the timing, the partitions and the restarts. After an accident, the manual's
 * remedy must give one healthy cluster. An operation must need no remedy. */
#include <stdio.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "tests/sim/sim_accident.h"

/* Long enough for a quorum to count as lost, and a conflict as permanent. */
enum { A_WHILE_US = 9 * ELECTION_US };
/* A member that does not answer within an election timeout counts as partitioned. */
enum { CONNECT_US = ELECTION_US * 9 / 10 };

struct accident_scenario {
    const char *name;
    void (*run)(sim_t *sim, member_t *victim);
    size_t founders; /* 0 = three or five */
    size_t spares;
};

/* ---- machines ---- */

static unsigned founders(const sim_t *sim)
{
    return (1U << sim->join->founder_count) - 1;
}

static unsigned everyone(const sim_t *sim)
{
    return (1U << sim->join->count) - 1;
}

static member_t *spare(sim_t *sim)
{
    return &sim->members[sim->join->founder_count];
}

static member_t *one_of(sim_t *sim, unsigned machines)
{
    for (;;) {
        member_t *member = &sim->members[sim_below(sim, sim->join->count)];
        if (machines & set_of(member)) {
            return member;
        }
    }
}

static void for_each(sim_t *sim, unsigned machines, void (*act)(member_t *member))
{
    for (size_t i = 0; i < sim->join->count; i++) {
        if (machines >> i & 1) {
            act(&sim->members[i]);
        }
    }
}

static void run_up_to(sim_t *sim, uint64_t micros)
{
    accident_run_for(sim, sim_below(sim, micros));
}

/* Connections take time, during which a stray must wait for the answers of the others. */
static void connect_slowly(const member_t *stray)
{
    sim_t *sim = stray->sim;
    uint64_t micros = sim_below(sim, CONNECT_US);
    for (uint32_t slot = 0; slot < sim->join->count; slot++) {
        if (sim->accident->rightful >> slot & 1) {
            network_hold(sim->network, slot, stray->slot, micros, micros);
        }
    }
}

/* The machines start together, or one after another. A new process has not met the others yet. */
static void start(sim_t *sim, unsigned machines)
{
    uint64_t pause_us = sim_chance(sim, 500) ? 1 : 2 * ELECTION_US;
    while (machines) {
        member_t *member = one_of(sim, machines);
        machines &= ~set_of(member);
        if (!sim->accident->isolated) {
            sim->accident->stale_until_us = sim->now_us + ACCIDENT_GRACE_US;
        }
        if (!(sim->accident->rightful & set_of(member))) {
            connect_slowly(member);
        }
        accident_start(member);
        run_up_to(sim, pause_us);
    }
}

static void restart(sim_t *sim, unsigned machines)
{
    for_each(sim, machines, machine_stop);
    run_up_to(sim, ELECTION_US);
    start(sim, machines);
}

/* The empty set heals the partition. */
static void isolate(sim_t *sim, unsigned machines)
{
    sim_trace(sim, "PARTITION %03x", machines);
    join_partition(sim, machines);
    sim->accident->isolated = machines;
    sim->accident->stale_until_us = machines ? DEADLINE_NONE : sim->now_us + ACCIDENT_GRACE_US;
}

static void await_rightful(sim_t *sim)
{
    accident_await_writes(sim, sim->accident->rightful, ACCIDENT_PATIENCE_US);
}

static void form(sim_t *sim, unsigned machines)
{
    sim->accident->rightful = machines;
    start(sim, machines);
    await_rightful(sim);
    accident_run_for(sim, A_WHILE_US);
}

/* Returns the machines that vote in the member's newest configuration. With `has_replicas`, returns all its members. */
static unsigned find_listed(const member_t *observer, bool has_replicas)
{
    sim_t *sim = observer->sim;
    Quoral__Configuration *configuration =
        join_configuration_decode(bytes_slice(machine_of(observer)->configuration));
    unsigned listed = 0;
    for (member_t *member = sim->members; member < sim->members + sim->join->count; member++) {
        const Quoral__ConfigurationMember *entry = join_entry(configuration, member->id);
        listed |= entry && (has_replicas || !entry->learner) ? set_of(member) : 0;
    }
    quoral__configuration__free_unpacked(configuration, NULL);
    return listed;
}

static void await_voters(sim_t *sim, unsigned voters)
{
    uint64_t until_us = sim->now_us + ACCIDENT_PATIENCE_US;
    for (member_t *member = sim->members; member < sim->members + sim->join->count; member++) {
        while ((voters & set_of(member)) && (!member->up || find_listed(member, false) != voters)) {
            if (sim->now_us > until_us) {
                sim_fail(sim, "the voters of m%u do not become %03x", member->slot, voters);
            }
            accident_run_for(sim, 1);
        }
    }
}

/* The only founder gets two more voters. */
static void grow(sim_t *sim)
{
    operator_grow_from_one(sim);
    form(sim, everyone(sim));
    await_voters(sim, everyone(sim));
}

static void move(member_t *member)
{
    machine_stop(member);
    machine_of(member)->address = ++member->sim->join->last_address;
}

/* `heir` gets the address of `owner`, which gets a new one. Both are stopped. */
static void pass_address(member_t *owner, member_t *heir)
{
    unsigned address = machine_of(owner)->address;
    sim_trace(owner->sim, "m%u GETS h%u FROM m%u", heir->slot, address, owner->slot);
    move(owner);
    machine_stop(heir);
    machine_of(heir)->address = address;
}

static void restore(member_t *member)
{
    kv_t *backup = accident_back_up(member);
    accident_restore(member, backup);
    kv_close(&backup);
}

/* ---- what all accidents share ---- */

/* Nothing can stop the strays from serving until the partition heals. */
static void start_behind_partition(sim_t *sim, unsigned strays)
{
    isolate(sim, strays);
    sim->accident->split_until_us = DEADLINE_NONE;
    start(sim, strays);
    run_up_to(sim, A_WHILE_US);
    if (sim_chance(sim, 300)) {
        restart(sim, set_of(one_of(sim, strays | sim->accident->rightful)));
        await_rightful(sim);
        run_up_to(sim, A_WHILE_US);
    }
    isolate(sim, 0);
    sim->accident->split_until_us = sim->now_us + ACCIDENT_GRACE_US;
}

/* Strays that can reach the cluster from the start get no grace period. */
static void start_strays(sim_t *sim, unsigned strays, bool is_partitioned)
{
    sim->accident->rightful &= ~strays;
    await_rightful(sim);
    if (is_partitioned) {
        start_behind_partition(sim, strays);
    } else {
        start(sim, strays);
    }
    while (sim_chance(sim, 300)) {
        run_up_to(sim, ACCIDENT_GRACE_US);
        restart(sim, strays);
    }
    for (uint64_t until_us = sim->now_us + A_WHILE_US; sim->now_us < until_us;) {
        accident_await_writes(sim, sim->accident->rightful, ACCIDENT_GRACE_US);
    }
}

/* Both sides serve, and then meet amid restarts and shifting partitions. Either may continue, but only one. */
static void start_contest(sim_t *sim, unsigned challengers)
{
    accident_check_answers(one_of(sim, founders(sim) & ~challengers));
    sim->accident->rightful = 0;
    start_behind_partition(sim, challengers);
    sim->accident->split_until_us = DEADLINE_NONE;
    while (sim_chance(sim, 600)) {
        unsigned machines = (unsigned)prng_next(&sim->prng) & founders(sim);
        sim_chance(sim, 500) ? restart(sim, machines) : isolate(sim, machines);
        run_up_to(sim, ACCIDENT_GRACE_US);
    }
    isolate(sim, 0);
    sim->accident->split_until_us = sim->now_us + ACCIDENT_GRACE_US;
    accident_run_for(sim, 2 * A_WHILE_US);
}

/* Returns the machines that have data, and have exited or report a conflict. */
static unsigned find_stopped(sim_t *sim)
{
    unsigned stopped = 0;
    for (member_t *member = sim->members; member <= spare(sim); member++) {
        if (member->exists && (!member->up || accident_machine(member)->conflict)) {
            stopped |= set_of(member);
        }
    }
    return stopped;
}

/* Returns the machines that report another process. */
static unsigned find_reporting(sim_t *sim)
{
    unsigned reporting = 0;
    for (member_t *member = sim->members; member < sim->members + sim->join->count; member++) {
        reporting |= member->up && accident_machine(member)->reports_others ? set_of(member) : 0;
    }
    return reporting;
}

/* A stray that has found its conflict must not serve again when it restarts and nobody answers. */
static void test_memory(sim_t *sim, unsigned stopped)
{
    for (member_t *member = sim->members; member <= spare(sim); member++) {
        const accident_machine_t *state = accident_machine(member);
        if (state->has_force_flag && !state->has_forced_note) {
            stopped &= ~set_of(member); /* behind a partition, that would be a new accident */
        }
    }
    isolate(sim, stopped);
    restart(sim, stopped | (sim_chance(sim, 500) ? sim->accident->rightful : 0));
    accident_run_for(sim, ACCIDENT_GRACE_US);
    isolate(sim, 0);
    run_up_to(sim, ACCIDENT_GRACE_US);
    await_rightful(sim);
}

static void move_data_aside(member_t *member)
{
    machine_wipe(member);
    *accident_machine(member) = (accident_machine_t){0};
}

/* The operator acts only on what the members report. */
static void remedy(sim_t *sim)
{
    unsigned stopped = find_stopped(sim);
    if (spare(sim)->up && !((stopped | sim->accident->rightful) & set_of(spare(sim)))) {
        sim_fail(sim, "the stray m%u reports no conflict", spare(sim)->slot);
    }
    sim->accident->rightful = founders(sim) & ~stopped;
    if (!sim->accident->rightful) {
        sim_fail(sim, "both clusters have stopped");
    }
    if (stopped && sim_chance(sim, 600)) {
        test_memory(sim, stopped);
    }
    sim_trace(sim, "REMEDY %03x", stopped);
    for_each(sim, stopped, move_data_aside);
    sim->accident->rightful = founders(sim);
    start(sim, founders(sim) & stopped);
    await_rightful(sim);
}

/* All other founders fail, or are only partitioned. The survivor has all writes of their clients. */
static void lose_quorum(member_t *survivor, bool is_power_failure)
{
    sim_t *sim = survivor->sim;
    unsigned lost = founders(sim) & ~set_of(survivor);
    unsigned unused = sim->accident->unused;
    accident_check_answers(one_of(sim, lost));
    sim->accident->unused = everyone(sim);
    accident_run_for(sim, A_WHILE_US);
    isolate(sim, sim_chance(sim, 500) ? lost : 0);
    run_up_to(sim, A_WHILE_US);
    sim->accident->unused = unused;
    sim->accident->rightful = set_of(survivor);
    for_each(sim, is_power_failure ? lost : 0, machine_stop);
    sim->accident->unused |= is_power_failure ? 0 : lost;
    isolate(sim, is_power_failure ? 0 : lost);
    accident_run_for(sim, A_WHILE_US);
}

static void force(member_t *survivor)
{
    accident_machine(survivor)->has_force_flag = true;
    restart(survivor->sim, set_of(survivor));
}

static void recover(member_t *survivor)
{
    lose_quorum(survivor, true);
    force(survivor);
    await_rightful(survivor->sim);
    run_up_to(survivor->sim, A_WHILE_US);
}

static void expect_stopped(sim_t *sim, unsigned machines)
{
    accident_run_for(sim, 2 * A_WHILE_US);
    if (find_stopped(sim) != machines) {
        sim_fail(sim, "%03x have stopped instead of %03x", find_stopped(sim), machines);
    }
}

/* The partition heals. Both clusters must keep serving and report each other, whichever machines restart. */
static void expect_standoff(sim_t *sim, unsigned one, unsigned other)
{
    isolate(sim, 0);
    while (sim_chance(sim, 600)) {
        run_up_to(sim, A_WHILE_US);
        restart(sim, (unsigned)prng_next(&sim->prng) & (one | other));
    }
    accident_run_for(sim, A_WHILE_US);
    expect_stopped(sim, find_stopped(sim) & ~one & ~other);
    if (!(find_reporting(sim) & one) || !(find_reporting(sim) & other)) {
        sim_fail(sim, "two clusters serve, and do not report each other");
    }
}

/* The operator ends a standoff by resetting these machines. */
static void discard(sim_t *sim, unsigned machines)
{
    for_each(sim, machines, move_data_aside);
    sim->accident->unused = 0;
    sim->accident->split_until_us = 0;
    accident_run_for(sim, A_WHILE_US);
    form(sim, founders(sim));
}

/* Starts machines behind a partition, and gives them time to elect a leader. */
static void boot_before_uplink(sim_t *sim, unsigned machines)
{
    sim->accident->split_until_us = DEADLINE_NONE;
    isolate(sim, machines);
    start(sim, machines);
    accident_run_for(sim, A_WHILE_US);
    accident_await_writes(sim, machines & ~sim->accident->unused, ACCIDENT_PATIENCE_US);
    accident_run_for(sim, 2 * ELECTION_US);
}

static void copy_to_spare(member_t *original)
{
    member_t *copy = spare(original->sim);
    accident_copy(original, copy);
    if (sim_chance(copy->sim, 500)) {
        memcpy(machine_of(copy)->name, machine_of(original)->name, sizeof machine_of(copy)->name);
    }
}

/* ---- the accidents ---- */

/* A recovery drill on the spare machine, while the original is running. */
static void forced_copy(sim_t *sim, member_t *victim)
{
    machine_stop(victim);
    copy_to_spare(victim);
    accident_machine(spare(sim))->has_force_flag = true;
    start(sim, set_of(victim));
    start_strays(sim, set_of(spare(sim)), sim_chance(sim, 700));
}

/* Only the drill has clients. It cannot know that it is one until the original returns. */
static void drill_beside_idle_cluster(sim_t *sim, member_t *victim)
{
    unsigned drill = set_of(spare(sim));
    sim->accident->unused = founders(sim);
    sim->accident->rightful = 0; /* a member without a quorum may refuse clients */
    accident_run_for(sim, A_WHILE_US);
    machine_stop(victim);
    copy_to_spare(victim);
    accident_machine(spare(sim))->has_force_flag = true;
    boot_before_uplink(sim, drill);
    expect_standoff(sim, founders(sim) & ~set_of(victim), drill);
    sim->accident->rightful = founders(sim);
    start(sim, set_of(victim));
    expect_stopped(sim, drill);
    sim->accident->unused = 0;
}

/* A copy is forced in a separate network, and later takes over its original's address in the idle cluster's. */
static void drill_takes_address(sim_t *sim, member_t *victim)
{
    unsigned drill = set_of(spare(sim));
    sim->accident->unused = founders(sim);
    accident_run_for(sim, A_WHILE_US);
    copy_to_spare(victim);
    accident_machine(spare(sim))->has_force_flag = true;
    boot_before_uplink(sim, drill);
    sim->accident->rightful &= ~set_of(victim);
    pass_address(victim, spare(sim));
    isolate(sim, 0);
    start(sim, drill);
    expect_stopped(sim, set_of(victim));
    pass_address(spare(sim), victim);
    discard(sim, drill);
}

/* The operator wrongly believes that the other members are gone. If they answer, the member must simply rejoin.
 * Otherwise, it must yield, because no client has used it. */
static void forced_member(sim_t *sim, member_t *victim)
{
    machine_stop(victim);
    accident_machine(victim)->has_force_flag = true;
    if (sim_chance(sim, 700)) {
        sim->accident->unused = set_of(victim);
        start_strays(sim, set_of(victim), true);
        expect_stopped(sim, set_of(victim));
        sim->accident->unused = 0;
    } else {
        form(sim, founders(sim));
    }
}

static void old_members_return(sim_t *sim, member_t *victim)
{
    recover(victim);
    start_strays(sim, founders(sim) & ~set_of(victim), false);
}

/* The old majority has a leader when it meets the recovery, but no clients. The recovery may have grown. */
static void old_members_boot_first(sim_t *sim, member_t *survivor)
{
    unsigned old = founders(sim) & ~set_of(survivor);
    lose_quorum(survivor, sim_chance(sim, 700));
    force(survivor);
    form(sim, set_of(survivor) | (sim_chance(sim, 300) ? set_of(spare(sim)) : 0));
    sim->accident->unused = old;
    boot_before_uplink(sim, old);
    isolate(sim, 0);
    while (sim_chance(sim, 500)) {
        restart(sim, (unsigned)prng_next(&sim->prng) & (old | set_of(survivor)));
        run_up_to(sim, ACCIDENT_GRACE_US);
    }
    expect_stopped(sim, old);
    sim->accident->unused = 0;
    sim->accident->split_until_us = 0;
}

/* A sole voter boots after its replica was forced. */
static void standby_takes_over(sim_t *sim, member_t *voter)
{
    form(sim, everyone(sim));
    old_members_boot_first(sim, spare(sim));
    discard(sim, set_of(voter));
    sim->accident->rightful = everyone(sim);
}

/* Clients write to both sides, in either order, and may then fall silent. */
static void contested_recovery(sim_t *sim, member_t *victim)
{
    unsigned old = founders(sim) & ~set_of(victim);
    lose_quorum(victim, sim_chance(sim, 700));
    sim->accident->split_until_us = DEADLINE_NONE;
    sim->accident->unused = sim_chance(sim, 500) ? set_of(victim) : 0;
    force(victim);
    boot_before_uplink(sim, old);
    sim->accident->unused = old;
    accident_run_for(sim, A_WHILE_US);
    form(sim, set_of(victim));
    sim->accident->unused = sim_chance(sim, 500) ? founders(sim) : 0;
    expect_standoff(sim, set_of(victim), old);
    discard(sim, old);
}

/* The others acknowledge writes that the victim lacks, and then have no more clients. The victim may be a leader that
 * keeps appending to its log. Returns the others. */
static unsigned leave_behind(member_t *victim)
{
    sim_t *sim = victim->sim;
    unsigned others = founders(sim) & ~set_of(victim);
    isolate(sim, others);
    sim->accident->split_until_us = DEADLINE_NONE;
    sim->accident->rightful = others;
    await_rightful(sim);
    sim->accident->unused = others;
    sim->accident->rightful = 0; /* a member without a quorum may refuse clients */
    return others;
}

/* The operator may repeat the recovery, which forks the history again. */
static void force_and_use(member_t *survivor)
{
    do {
        accident_machine(survivor)->has_forced_note = false;
        force(survivor);
        accident_await_writes(survivor->sim, set_of(survivor), ACCIDENT_PATIENCE_US);
    } while (sim_chance(survivor->sim, 300));
    accident_run_for(survivor->sim, 2 * ELECTION_US);
}

/* A member is forced and used although it is only partitioned. The majority must keep its writes. */
static void healthy_majority(sim_t *sim, member_t *victim)
{
    unsigned majority = leave_behind(victim);
    run_up_to(sim, A_WHILE_US);
    force_and_use(victim);
    expect_standoff(sim, set_of(victim), majority);
    discard(sim, set_of(victim));
}

/* The majority loses power while the survivor lags. Its logs are those of a healthy majority that has restarted, so it
 * serves again, whether or not it meets the survivor first. */
static void lagging_survivor(sim_t *sim, member_t *survivor)
{
    unsigned old = leave_behind(survivor);
    for_each(sim, old, machine_stop);
    force_and_use(survivor);
    sim_chance(sim, 500) ? boot_before_uplink(sim, old) : isolate(sim, 0);
    start(sim, old);
    expect_standoff(sim, set_of(survivor), old);
    discard(sim, set_of(survivor));
}

/* A second survivor is forced behind a partition. It yields only if no client has used it. */
static void two_survivors_forced(sim_t *sim, member_t *victim)
{
    member_t *second = one_of(sim, founders(sim) & ~set_of(victim));
    recover(victim);
    accident_machine(second)->has_force_flag = true;
    sim->accident->unused = sim_chance(sim, 500) ? set_of(second) : 0;
    boot_before_uplink(sim, set_of(second));
    if (sim->accident->unused) {
        isolate(sim, 0);
        expect_stopped(sim, founders(sim) & ~set_of(victim));
    } else {
        expect_standoff(sim, set_of(victim), set_of(second));
    }
    discard(sim, founders(sim) & ~set_of(victim));
}

/* The flag stays after a recovery. It must do nothing until the quorum is lost again. */
static void forgotten_flag(sim_t *sim, member_t *victim)
{
    recover(victim);
    for_each(sim, founders(sim) & ~set_of(victim), move_data_aside);
    form(sim, founders(sim));
    do {
        unsigned machines = sim_chance(sim, 500) ? founders(sim) : set_of(victim);
        for_each(sim, machines, machine_stop);
        isolate(sim, sim_chance(sim, 300) ? set_of(victim) : 0);
        restart(sim, machines);
        run_up_to(sim, ACCIDENT_GRACE_US);
        isolate(sim, 0);
        await_rightful(sim);
        accident_run_for(sim, ELECTION_US);
    } while (sim_chance(sim, 500));
    if (sim_chance(sim, 300)) {
        old_members_return(sim, victim);
    }
}

/* One member cannot complete a restore, so it must not serve even behind a partition. */
static void restored_founder(sim_t *sim, member_t *victim)
{
    restore(victim);
    sim->accident->rightful &= ~set_of(victim);
    isolate(sim, sim_chance(sim, 500) ? set_of(victim) : 0);
    start(sim, set_of(victim));
    run_up_to(sim, A_WHILE_US);
    isolate(sim, 0);
    start_strays(sim, set_of(victim), false);
}

static void contested_restore(sim_t *sim, member_t *victim)
{
    restore(victim);
    start_contest(sim, set_of(victim));
}

/* A founder is down while the others are restored, and then boots with its old data. */
static void missed_restore(sim_t *sim, member_t *victim)
{
    unsigned absent = set_of(one_of(sim, founders(sim) & ~set_of(victim)));
    accident_check_answers(victim);
    restore(victim);
    for_each(sim, absent, machine_stop);
    for_each(sim, founders(sim) & ~absent & ~set_of(victim), move_data_aside);
    accident_run_for(sim, ELECTION_US); /* a frame in flight would be evidence of the old cluster */
    form(sim, founders(sim) & ~absent);
    start_strays(sim, absent, sim_chance(sim, 300));
}

static void cloned_machine(sim_t *sim, member_t *victim)
{
    copy_to_spare(victim);
    start_strays(sim, set_of(spare(sim)), sim_chance(sim, 300));
}

/* The founders cannot know of the stopped replica, so they found a new cluster. */
static void empty_founders(sim_t *sim, member_t *victim)
{
    form(sim, founders(sim) | set_of(spare(sim)));
    accident_check_answers(victim);
    machine_stop(spare(sim));
    for_each(sim, founders(sim), move_data_aside);
    accident_run_for(sim, ELECTION_US); /* a frame in flight would be evidence of the old cluster */
    form(sim, founders(sim));
    start_strays(sim, set_of(spare(sim)), sim_chance(sim, 300));
}

/* The only founder is wiped, and founds a second cluster. Whichever has started first, the majority with the data must
 * serve. The first client may reach the founder just as the others do. If it gets to write, both clusters must keep
 * their data and report each other. */
static void founder_starts_over(sim_t *sim, member_t *victim)
{
    accident_t *self = sim->accident;
    unsigned others = everyone(sim) & ~set_of(victim);
    grow(sim);
    move_data_aside(victim);
    self->rightful = others;
    self->split_until_us = DEADLINE_NONE;
    self->unused = sim_chance(sim, 300) ? set_of(victim) : 0;
    isolate(sim, set_of(victim));
    if (sim_chance(sim, 500)) {
        self->rightful = 0; /* the first to return has no quorum, and may refuse clients */
        for_each(sim, others, machine_stop);
    }
    accident_run_for(sim, ELECTION_US); /* a frame in flight would be evidence of the old cluster */
    start(sim, set_of(victim));
    accident_run_for(sim, A_WHILE_US);
    isolate(sim, 0);
    run_up_to(sim, 2 * HEARTBEAT_US);
    self->unused = 0;
    start(sim, set_of(one_of(sim, others)));
    run_up_to(sim, A_WHILE_US);
    start(sim, others);
    accident_await_writes(sim, others, ACCIDENT_PATIENCE_US);
    form(sim, others);
    const member_t *other = one_of(sim, others);
    if (victim->up &&
        victim->recovered.identity.cluster_id != other->recovered.identity.cluster_id &&
        (!(find_reporting(sim) & set_of(victim)) || !(find_reporting(sim) & others))) {
        sim_fail(sim, "two clusters serve, and do not report each other");
    }
    move_data_aside(victim);
    self->split_until_us = 0;
    form(sim, everyone(sim));
}

/* ---- the legitimate operations ---- */

/* The cluster grows from one machine, which is then replaced. If the others cannot reach the new machine at first, it
 * founds an empty cluster, and must leave that again. Without DNS names, they reach a new address only once they have
 * been restarted with the new --join. */
static void first_machine_replaced(sim_t *sim, member_t *first)
{
    accident_t *self = sim->accident;
    unsigned others = everyone(sim) & ~set_of(first);
    bool moves = sim_chance(sim, 700);
    bool needs_restarts = moves && !sim->join->has_aliases;
    grow(sim);
    move_data_aside(first);
    self->rightful = others;
    await_rightful(sim);
    if (moves) {
        move(first);
    }
    isolate(sim, sim_chance(sim, 500) ? set_of(first) : 0);
    self->unused = self->refounded = self->isolated || needs_restarts ? set_of(first) : 0;
    run_up_to(sim, A_WHILE_US);
    start(sim, set_of(first));
    run_up_to(sim, 2 * A_WHILE_US);
    isolate(sim, 0);
    for (member_t *member = spare(sim); needs_restarts && (others & set_of(member)); member++) {
        restart(sim, set_of(member));
        await_rightful(sim);
    }
    await_voters(sim, everyone(sim));
    self->unused = 0;
    form(sim, everyone(sim));
    self->refounded = 0;
}

static void remove_member(member_t *member, const member_t *survivor)
{
    sim_t *sim = member->sim;
    sim->accident->rightful &= ~set_of(member);
    for (uint64_t until_us = sim->now_us + ACCIDENT_PATIENCE_US;
         find_listed(survivor, true) & set_of(member);) {
        if (sim->now_us > until_us) {
            sim_fail(sim, "m%u cannot be removed", member->slot);
        }
        operator_remove(sim, member->id);
        accident_run_for(sim, 1);
    }
}

/* The cluster shrinks to one member, while a minority is frozen and misses the removals. The survivor restarts around
 * the time at which they wake up. */
static void shrunk_while_frozen(sim_t *sim, member_t *survivor)
{
    unsigned others = founders(sim) & ~set_of(survivor);
    unsigned frozen = 0;
    for (size_t i = 0; i < sim->join->founder_count / 2; i++) {
        member_t *member = one_of(sim, others & ~frozen);
        frozen |= set_of(member);
        member->paused_until_us = sim->now_us + A_WHILE_US + sim_below(sim, A_WHILE_US);
    }
    uint64_t thawed_us = one_of(sim, frozen)->paused_until_us;
    sim->accident->rightful &= ~frozen;
    isolate(sim, sim_chance(sim, 700) ? frozen : 0); /* or the notices wait in their sockets */
    await_rightful(sim);
    for (unsigned rest = others; rest;) {
        member_t *member = one_of(sim, rest & frozen ? rest & frozen : rest);
        rest &= ~set_of(member);
        remove_member(member, survivor);
    }
    await_rightful(sim);
    while (sim->now_us + ACCIDENT_GRACE_US < thawed_us) {
        accident_run_for(sim, 1);
    }
    do {
        run_up_to(sim, ACCIDENT_GRACE_US);
        machine_stop(survivor);
        join_partition(sim, 0);
        restart(sim, set_of(survivor) | (sim_chance(sim, 300) ? frozen : 0));
    } while (sim_chance(sim, 500));
    await_rightful(sim);
    accident_run_for(sim, 2 * A_WHILE_US);
    for (member_t *member = sim->members; member < spare(sim); member++) {
        if (member != survivor && member->up) {
            sim_fail(sim, "m%u does not learn of its removal", member->slot);
        }
    }
}

/* A voter reboots, and a new machine gets its address. That one takes the seat, but the voter must be able to return
 * with its data. Then machines pass their addresses on, and new ones reuse the names of old ones. */
static void names_and_addresses_reused(sim_t *sim, member_t *victim)
{
    uint64_t id = victim->id;
    pass_address(victim, spare(sim));
    sim->accident->rightful = everyone(sim) & ~set_of(victim);
    start(sim, set_of(spare(sim)));
    await_voters(sim, sim->accident->rightful);
    form(sim, everyone(sim));
    if (victim->id != id) {
        sim_fail(sim, "m%u loses its ID together with its address", victim->slot);
    }
    do {
        await_voters(sim, founders(sim));
        member_t *founder = one_of(sim, founders(sim));
        bool is_founder_first = sim_chance(sim, 500);
        member_t *owner = is_founder_first ? founder : spare(sim);
        member_t *heir = is_founder_first ? spare(sim) : founder;
        pass_address(owner, heir);
        if (sim_chance(sim, 500)) {
            move_data_aside(sim_chance(sim, 500) ? owner : heir);
        }
        sim->accident->rightful &= founders(sim) & ~set_of(founder);
        start(sim, set_of(owner) | set_of(heir));
        accident_await_writes(sim, everyone(sim), ACCIDENT_PATIENCE_US);
        form(sim, everyone(sim));
    } while (sim_chance(sim, 500));
}

/* Staging has the same names and --join as production, in another DNS domain. An address passes from one to the other,
 * whose members keep sending to it. The heir may be a member, a new machine, or the founder of a cluster that does not
 * exist yet. Its own cluster may be down when it starts. */
static void unrelated_neighbor(sim_t *sim, member_t *victim)
{
    unsigned ours = founders(sim) | set_of(spare(sim));
    unsigned theirs = everyone(sim) & ~ours;
    form(sim, sim_chance(sim, 300) ? ours : everyone(sim));
    do {
        bool is_ours = sim->accident->rightful == ours || sim_chance(sim, 500);
        unsigned heirs = is_ours ? theirs : ours;
        member_t *owner = one_of(sim, is_ours ? ours : theirs);
        member_t *heir = one_of(sim, heirs);
        pass_address(owner, heir);
        if (sim_chance(sim, 300)) {
            move_data_aside(heir);
        }
        if (sim_chance(sim, 300)) {
            for_each(sim, heirs, machine_stop);
        }
        sim->accident->rightful = everyone(sim) & ~set_of(owner) & ~set_of(heir);
        start(sim, set_of(heir));
        run_up_to(sim, A_WHILE_US);
        start(sim, heirs);
        accident_await_writes(sim, set_of(heir), ACCIDENT_PATIENCE_US);
        accident_run_for(sim, A_WHILE_US);
        if (sim_chance(sim, 500)) {
            restart(sim, (sim_chance(sim, 500) ? ours : theirs) & ~set_of(owner));
            await_rightful(sim);
        }
        start(sim, set_of(owner));
        accident_await_writes(sim, everyone(sim), ACCIDENT_PATIENCE_US);
        await_voters(sim, founders(sim));
        await_voters(sim, founders(sim) << sim->join->neighbor_slot);
    } while (sim_chance(sim, 300));
    sim->accident->rightful = everyone(sim);
    accident_check_answers(victim);
    accident_check_answers(one_of(sim, theirs));
}

static void restore_cluster(member_t *member, kv_t *backup)
{
    sim_t *sim = member->sim;
    for_each(sim, founders(sim), move_data_aside);
    accident_run_for(sim, ELECTION_US); /* a frame in flight would be evidence of the old cluster */
    accident_restore(member, backup);
    start(sim, set_of(member));
    for (member_t *other = sim->members; other < spare(sim); other++) {
        machine_start_after(other, sim_below(sim, A_WHILE_US));
    }
}

static bool has_acknowledged_write(sim_t *sim)
{
    for (member_t *member = sim->members; member < spare(sim); member++) {
        if (accident_machine(member)->wrote_us != 0) {
            return true;
        }
    }
    return false;
}

/* The restored member loses its disk. Until the first write is acknowledged, the operator restores again. From then on
 * the others must have the data. If only one of them votes yet, that one is forced. */
static void restored_member_dies(sim_t *sim, member_t *victim)
{
    unsigned others = founders(sim) & ~set_of(victim);
    accident_check_answers(victim);
    kv_t *backup = accident_back_up(victim);
    sim->accident->rightful = 0;
    do {
        restore_cluster(victim, backup);
        bool dies_early = sim_chance(sim, 300);
        uint64_t until_us =
            sim->now_us + (dies_early ? sim_below(sim, A_WHILE_US) : ACCIDENT_PATIENCE_US);
        while (!has_acknowledged_write(sim) && sim->now_us < until_us) {
            accident_run_for(sim, 1);
        }
        if (!has_acknowledged_write(sim) && !dies_early) {
            sim_fail(sim, "the restored cluster acknowledges no writes");
        }
        machine_stop(victim);
        accident_run_for(sim, 2 * A_WHILE_US);
    } while (!has_acknowledged_write(sim));
    kv_close(&backup);
    unsigned voters = 0;
    for (member_t *member = sim->members; member < spare(sim); member++) {
        voters |= member->up ? find_listed(member, false) & set_of(member) : 0;
    }
    if (!voters) {
        sim_fail(sim, "an acknowledged write is lost with the restored member");
    }
    move_data_aside(victim);
    if (!join_leader(sim)) {
        member_t *survivor = one_of(sim, voters);
        for_each(sim, others & ~set_of(survivor), move_data_aside);
        force(survivor);
    }
    form(sim, founders(sim));
}

/* ---- all of them ---- */

/* clang-format off */
#define SCENARIO(name, founders, spares) {#name, name, founders, spares}
/* clang-format on */
static const accident_scenario_t accidents[] = {
    SCENARIO(forced_copy, 0, 1),
    SCENARIO(forced_member, 0, 1),
    SCENARIO(old_members_return, 0, 1),
    SCENARIO(contested_recovery, 0, 1),
    SCENARIO(forgotten_flag, 0, 1),
    SCENARIO(restored_founder, 0, 1),
    SCENARIO(contested_restore, 0, 1),
    SCENARIO(missed_restore, 0, 1),
    SCENARIO(cloned_machine, 0, 1),
    SCENARIO(empty_founders, 0, 1),
    SCENARIO(founder_starts_over, 1, 2),
    SCENARIO(old_members_boot_first, 0, 1),
    SCENARIO(standby_takes_over, 1, 1),
    SCENARIO(two_survivors_forced, 0, 1),
    SCENARIO(drill_beside_idle_cluster, 0, 1),
    SCENARIO(drill_takes_address, 0, 1),
    SCENARIO(healthy_majority, 0, 1),
    SCENARIO(lagging_survivor, 0, 1),
};

static const accident_scenario_t operations[] = {
    SCENARIO(first_machine_replaced, 1, 2),     SCENARIO(shrunk_while_frozen, 5, 0),
    SCENARIO(names_and_addresses_reused, 0, 1), SCENARIO(unrelated_neighbor, 3, 5),
    SCENARIO(restored_member_dies, 0, 0),
};

static const accident_scenario_t *find_scenario(const char *name, bool is_legitimate, uint64_t seed)
{
    const accident_scenario_t *table = is_legitimate ? operations : accidents;
    size_t count = (is_legitimate ? sizeof operations : sizeof accidents) / sizeof *table;
    for (size_t i = 0; i < count; i++) {
        if (strcmp(name, table[i].name) == 0 || (strcmp(name, "each") == 0 && i == seed % count)) {
            return &table[i];
        }
    }
    (void)fprintf(stderr, "sim: there is no %s %s\n", is_legitimate ? "operation" : "accident",
                  name);
    exit(2);
}

void accident_begin(sim_t *sim, const char *name, bool is_legitimate)
{
    const accident_scenario_t *scenario = find_scenario(name, is_legitimate, sim->seed);
    sim->accident = xcalloc(1, sizeof *sim->accident);
    sim->accident->scenario = scenario;
    sim->accident->is_legitimate = is_legitimate;
    join_world_t *world = sim->join = xcalloc(1, sizeof *world);
    world->rules = join_rules_new();
    size_t drawn = sim->options.members == 5 ? 5 : 3;
    world->founder_count = scenario->founders ? scenario->founders : drawn;
    if (scenario->run == unrelated_neighbor) {
        world->neighbor_slot = (uint32_t)world->founder_count + 1;
    }
    world->has_aliases = sim_chance(sim, 500) || world->neighbor_slot != 0 ||
                         scenario->run == names_and_addresses_reused;
    /* A wrong clock may turn these into a standoff. In the others, it must not change the outcome. */
    sim->has_steady_clocks =
        scenario->run == old_members_return || scenario->run == forgotten_flag ||
        scenario->run == old_members_boot_first || scenario->run == standby_takes_over;
    sim->options.old_permille = 0;
    /* With slower hops or disks and a tiny append window, a follower may never keep up with the constant load. */
    sim->options.slow_hop_us = 5000;
    sim->options.disk_us = sim->options.disk_us < 20000 ? sim->options.disk_us : 20000;
    clients_stop(sim->clients);
    admin_stop(sim->admin);
    nemesis_stop(sim->nemesis);
    network_heal(sim->network);
    while (world->count < world->founder_count + scenario->spares) {
        machine_add(sim);
    }
}

void accident_run(sim_t *sim)
{
    const accident_scenario_t *scenario = sim->accident->scenario;
    form(sim, founders(sim));
    member_t *victim = one_of(sim, founders(sim));
    sim_trace(sim, "SCENARIO %s of m%u", scenario->name, victim->slot);
    scenario->run(sim, victim);
    if (!sim->accident->is_legitimate) {
        remedy(sim);
    } else if (find_reporting(sim)) {
        sim_fail(sim, "a conflict that has ended is still reported");
    }
    accident_check_answers(victim);
}

void accident_destroy(accident_t **self_p)
{
    if (*self_p) {
        free((*self_p)->requests);
        free(*self_p);
        *self_p = NULL;
    }
}
