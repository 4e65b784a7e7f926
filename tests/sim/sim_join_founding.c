/* Directed scenarios in which founders could form a second cluster: they restart, or they find each other through one
 * DNS name. sim_join_rules.c fails the run if they do. */
#include "tests/sim/sim_join.h"

enum { FOUNDING_US = 10 * SECOND_US, EXPECTED = 3 };

static void start_all(sim_t *sim)
{
    for (size_t i = 0; i < sim->join->count; i++) {
        machine_start_after(&sim->members[i], sim_below(sim, SECOND_US));
    }
}

static void publish_all(sim_t *sim)
{
    for (size_t i = 0; i < sim->join->count; i++) {
        sim->join->machines[i].unseen_records = 0;
    }
}

/* The empty founder has heard from the replica. It restarts after the replica has stopped. */
void founder_restarts(sim_t *sim, member_t *m)
{
    start_all(sim);
    join_await_settled(sim);
    machine_wipe(&m[0]);
    machine_start(&m[0]);
    join_run_for(sim, FOUNDING_US);
    machine_stop(&m[1]);
    machine_stop(&m[0]);
    machine_start_after(&m[0], 3 * SECOND_US);
    join_run_for(sim, FOUNDING_US);
}

/* There are more hosts than expected. Each sees only its own record at first, and then the others in its own order. */
void one_name_appears(sim_t *sim, member_t *m)
{
    size_t count = sim->join->count;
    sim->join->expected = EXPECTED;
    for (size_t i = 0; i < count; i++) {
        machine_of(&m[i])->unseen_records = ~(1u << i);
    }
    start_all(sim);
    uint64_t pause_us = 1 + sim_below(sim, SECOND_US);
    for (size_t step = 0; step < 2 * count * count; step++) {
        member_t *member = &m[sim_below(sim, count)];
        machine_of(member)->unseen_records &= ~(1u << sim_below(sim, count));
        if (sim_chance(sim, 100)) {
            machine_stop(member);
            machine_start(member);
        }
        join_run_for(sim, sim_below(sim, pause_us));
    }
    publish_all(sim);
    join_await_settled(sim);
    if (join_count_voters(join_committed(sim)) != EXPECTED) {
        sim_fail(sim, "the number of voters is not that of --bootstrap-expect");
    }
}

/* Each side of a partition has the expected number of hosts. */
void one_name_partitioned(sim_t *sim, member_t *m)
{
    (void)m;
    sim->join->expected = EXPECTED;
    join_partition(sim, (1u << EXPECTED) - 1);
    start_all(sim);
    join_run_for(sim, FOUNDING_US);
    network_heal(sim->network);
    join_await_settled(sim);
}

/* All members restart at new addresses, and one of them has lost its disk. */
void one_name_moves(sim_t *sim, member_t *m)
{
    sim->join->expected = EXPECTED;
    start_all(sim);
    join_await_settled(sim);
    machine_wipe(&m[sim_below(sim, sim->join->count)]);
    for (size_t i = 0; i < sim->join->count; i++) {
        machine_stop(&m[i]);
        machine_of(&m[i])->address = ++sim->join->last_address;
    }
    start_all(sim);
    join_await_settled(sim);
}
