/* The accidents. Each begins with three or five founders that have been serving for a while, and a spare machine. The
 * seed chooses the victim, the timing, the partitions and the restarts. The manual's remedy must then give one healthy
 * cluster. */
#include <stdio.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "tests/sim/sim_accident.h"

/* Long enough for a cluster to count as established, a quorum as lost, and a conflict as permanent. */
enum { A_WHILE_US = 9 * ELECTION_US };
/* A member that does not answer within an election timeout counts as partitioned. */
enum { CONNECT_US = ELECTION_US * 9 / 10 };

/* ---- machines ---- */

static unsigned founders(const sim_t *sim)
{
    return (1U << sim->join->founder_count) - 1;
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

/* Both sides serve, and then meet amid restarts and shifting partitions. Either may continue, but only one. If both
 * yield at first, it takes a while to decide whose history is lost. */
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
    sim->accident->stale_until_us += A_WHILE_US;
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
    if (spare(sim)->up && !(stopped & set_of(spare(sim)))) {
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

/* All founders but one fail, and that one is forced. */
static void recover(member_t *survivor)
{
    sim_t *sim = survivor->sim;
    accident_check_answers(survivor); /* a recovery may lose the latest writes */
    sim->accident->rightful = set_of(survivor);
    for_each(sim, founders(sim) & ~set_of(survivor), machine_stop);
    accident_run_for(sim, A_WHILE_US);
    accident_machine(survivor)->has_force_flag = true;
    restart(sim, set_of(survivor));
    await_rightful(sim);
    run_up_to(sim, A_WHILE_US);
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

/* A recovery drill on the spare machine. The original returns before or after it. */
static void forced_copy(sim_t *sim, member_t *victim)
{
    machine_stop(victim);
    copy_to_spare(victim);
    accident_machine(spare(sim))->has_force_flag = true;
    if (sim_chance(sim, 500)) {
        start(sim, set_of(victim));
    } else {
        sim->accident->rightful &= ~set_of(victim);
    }
    start_strays(sim, set_of(spare(sim)), sim_chance(sim, 700));
    sim->accident->rightful = founders(sim);
    start(sim, set_of(victim));
}

/* The operator wrongly believes that the other members are gone. If they answer, the member must simply rejoin. */
static void forced_member(sim_t *sim, member_t *victim)
{
    machine_stop(victim);
    accident_machine(victim)->has_force_flag = true;
    if (sim_chance(sim, 700)) {
        start_strays(sim, set_of(victim), true);
    } else {
        form(sim, founders(sim));
    }
}

static void old_members_return(sim_t *sim, member_t *victim)
{
    recover(victim);
    start_strays(sim, founders(sim) & ~set_of(victim), false);
}

static void contested_recovery(sim_t *sim, member_t *victim)
{
    recover(victim);
    start_contest(sim, founders(sim) & ~set_of(victim));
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

static void restored_founder(sim_t *sim, member_t *victim)
{
    accident_restore(victim);
    start_strays(sim, set_of(victim), sim_chance(sim, 500));
}

static void contested_restore(sim_t *sim, member_t *victim)
{
    accident_restore(victim);
    start_contest(sim, set_of(victim));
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

static const struct {
    const char *name;
    void (*run)(sim_t *sim, member_t *victim);
} accidents[] = {
    {"forced_copy", forced_copy},
    {"forced_member", forced_member},
    {"old_members_return", old_members_return},
    {"contested_recovery", contested_recovery},
    {"forgotten_flag", forgotten_flag},
    {"restored_founder", restored_founder},
    {"contested_restore", contested_restore},
    {"cloned_machine", cloned_machine},
    {"empty_founders", empty_founders},
};

static size_t find_accident(const char *name, uint64_t seed)
{
    size_t count = sizeof accidents / sizeof *accidents;
    for (size_t i = 0; i < count; i++) {
        if (strcmp(name, accidents[i].name) == 0 ||
            (strcmp(name, "each") == 0 && i == seed % count)) {
            return i;
        }
    }
    (void)fprintf(stderr, "sim: there is no accident %s\n", name);
    exit(2);
}

void accident_begin(sim_t *sim, const char *name)
{
    sim->accident = xcalloc(1, sizeof *sim->accident);
    sim->accident->number = find_accident(name, sim->seed);
    sim->join = xcalloc(1, sizeof *sim->join);
    sim->join->rules = join_rules_new();
    sim->join->founder_count = sim->options.members == 5 ? 5 : 3;
    sim->join->has_aliases = sim_chance(sim, 500);
    sim->options.old_permille = 0;
    /* With slower hops and a tiny append window, a follower may never keep up with the constant load. */
    sim->options.slow_hop_us = 5000;
    clients_stop(sim->clients);
    admin_stop(sim->admin);
    nemesis_stop(sim->nemesis);
    network_heal(sim->network);
    while (sim->join->count <= sim->join->founder_count) {
        machine_add(sim);
    }
}

void accident_run(sim_t *sim)
{
    form(sim, founders(sim));
    member_t *victim = one_of(sim, founders(sim));
    sim_trace(sim, "ACCIDENT %s of m%u", accidents[sim->accident->number].name, victim->slot);
    accidents[sim->accident->number].run(sim, victim);
    remedy(sim);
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
