/* Directed scenarios for --join: the ways in which automatic membership has failed in other systems, and situations
 * that random faults rarely reach. The seed still chooses the timing. The rules of sim_join_rules.c do most of the
 * checking, and each scenario ends with the same healing as a random run. */
#include <stdio.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "tests/sim/sim_join.h"

/* Long enough for founding, and for any replacement or promotion. */
enum { A_WHILE_US = 10 * SECOND_US, PAST_EXPIRY_US = 620 * SECOND_US };

/* --strict-reconfig-check wants the members to be connected for this long. */
enum { CONNECTED_US = 5 * SECOND_US };

struct join_scenario {
    const char *name;
    size_t founders, others;
    void (*run)(sim_t *sim, member_t *m); /* m[i] is machine i */
};

static void expect(sim_t *sim, bool holds, const char *otherwise)
{
    if (!holds) {
        sim_fail(sim, "%s: %s", sim->join->scenario->name, otherwise);
    }
}

/* Starts the first `count` machines, and waits until the cluster has data. */
static void form(sim_t *sim, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        machine_start_after(&sim->members[i], sim_below(sim, SECOND_US));
    }
    join_await_settled(sim);
    join_run_for(sim, 2 * SECOND_US);
}

static void set_voters(sim_t *sim, uint32_t voters)
{
    operator_set_voters(sim, voters);
    join_run_for(sim, SECOND_US);
    expect(sim, join_committed(sim)->voters == voters, "the target does not change");
}

static void come_back_empty(member_t *member)
{
    machine_wipe(member);
    machine_start(member);
}

static bool votes(const member_t *member)
{
    const Quoral__ConfigurationMember *entry = join_entry(join_committed(member->sim), member->id);
    return entry && !entry->learner;
}

static void expect_writes(sim_t *sim, uint64_t micros)
{
    uint64_t index = reference_index(sim->reference);
    join_run_for(sim, micros);
    expect(sim, join_leader(sim), "writes stop");
    /* The clients choose members at random, and may all be waiting for one that is cut off. */
    for (int s = 0; s < 120 && reference_index(sim->reference) == index; s++) {
        join_run_for(sim, SECOND_US);
    }
    expect(sim, reference_index(sim->reference) > index, "writes stop");
}

static void expect_no_commits(sim_t *sim)
{
    join_run_for(sim, 3 * SECOND_US);
    uint64_t index = reference_index(sim->reference);
    join_run_for(sim, A_WHILE_US);
    expect(sim, !join_leader(sim) && reference_index(sim->reference) == index,
           "the cluster runs without a quorum");
}

static member_t *some_follower(sim_t *sim, size_t count)
{
    return &sim->members[(join_leader(sim)->slot + 1 + sim_below(sim, count - 1)) % count];
}

/* ---- founding ---- */

/* Crashes, wipes, partitions and delays at every step of founding. */
static void troubled_founding(sim_t *sim, member_t *m)
{
    sim->join->crash_permille = 100 + (uint32_t)sim_below(sim, 200);
    sim->join->is_reckless = true;
    for (size_t i = 0; i < sim->join->count; i++) {
        machine_start_after(&m[i], sim_below(sim, SECOND_US));
    }
    while (!join_was_led(sim) && sim->now_us < 3 * A_WHILE_US) {
        join_run_for(sim, SECOND_US);
    }
}

/* A founder is wiped just after its promise, which reaches only one of the other two, and late. That one then founds
 * the cluster. The third must have kept its own promise, or the cluster would never have a quorum. */
static void late_promise(sim_t *sim, member_t *m)
{
    machine_start(&m[0]);
    machine_start(&m[2]);
    machine_start_after(&m[1], SECOND_US);
    while (!machine_of(&m[1])->promise) {
        sim_step(sim);
        expect(sim, sim->now_us < A_WHILE_US, "the founders do not promise");
    }
    network_cut(sim->network, 0, 1, true);
    network_cut(sim->network, 1, 0, true);
    network_hold(sim->network, 1, 2, A_WHILE_US, SECOND_US);
    join_run_for(sim, SECOND_US / 2);
    come_back_empty(&m[1]);
    network_heal(sim->network);
    network_cut(sim->network, 0, 2, true);
    network_cut(sim->network, 2, 0, true);
    join_run_for(sim, 2 * SECOND_US);
}

/* hashicorp/raft#122: two empty servers formed a new cluster, and rolled the survivor back. The survivor is down at
 * first, and then runs. */
static void one_survivor(sim_t *sim, member_t *m)
{
    form(sim, 3);
    machine_stop(&m[2]);
    come_back_empty(&m[0]);
    come_back_empty(&m[1]);
    expect_no_commits(sim);
    machine_start(&m[2]);
    expect_no_commits(sim);
}

/* All that is left of the cluster is one founder's damaged data. */
static void damaged_survivor(sim_t *sim, member_t *m)
{
    form(sim, 3);
    machine_damage(&m[2], sim_chance(sim, 500));
    come_back_empty(&m[0]);
    come_back_empty(&m[1]);
    machine_start(&m[2]);
    expect_no_commits(sim);
    expect(sim, machine_of(&m[2])->is_damaged, "the last copy of the data is set aside");
}

/* All that is left is data that one founder has set aside. */
static void set_aside_survivor(sim_t *sim, member_t *m)
{
    form(sim, 3);
    machine_damage(&m[2], true);
    machine_start(&m[2]);
    join_await_settled(sim);
    machine_lose_log(&m[2]);
    come_back_empty(&m[0]);
    come_back_empty(&m[1]);
    machine_start(&m[2]);
    expect_no_commits(sim);
}

/* The only founder comes back empty. It can learn of the cluster only from the replica's PINGs, and must remember it
 * when the replica stops. */
static void replica_survives(sim_t *sim, member_t *m)
{
    form(sim, 2);
    come_back_empty(&m[0]);
    expect_no_commits(sim);
    machine_stop(&m[1]);
    expect_no_commits(sim);
}

/* The only founder comes back empty, but the other two voters keep the cluster running. */
static void only_founder_returns(sim_t *sim, member_t *m)
{
    form(sim, 3);
    operator_grow_from_one(sim);
    join_await_settled(sim);
    come_back_empty(&m[0]);
    join_await_settled(sim);
}

/* cozystack/etcd-operator#355: the first member came back empty, and started a cluster of its own. */
static void first_member_empty(sim_t *sim, member_t *m)
{
    form(sim, 3);
    join_partition(sim, 1);
    come_back_empty(&m[0]);
    expect_writes(sim, A_WHILE_US);
    network_heal(sim->network);
    join_await_settled(sim);
}

/* ---- replacing ---- */

/* hashicorp/consul#5922 and #8118: removing dead servers shrank the quorum, and a rolling reboot then lost it. */
static void rolling_reboot(sim_t *sim, member_t *m)
{
    form(sim, 4);
    uint64_t changes = sim->counts[COUNT_MEMBER_CHANGES];
    for (size_t i = 0; i < 4; i++) {
        machine_stop(&m[i]);
        expect_writes(sim, A_WHILE_US);
        machine_start(&m[i]);
    }
    expect(sim, sim->counts[COUNT_MEMBER_CHANGES] == changes, "a reboot changes the members");
}

/* A voter keeps its seat however long it is away. A replica expires, and returns with its ID. */
static void long_absence(sim_t *sim, member_t *m)
{
    form(sim, 4);
    clients_stop(sim->clients);
    uint64_t replica_id = m[3].id;
    machine_stop(&m[2]);
    sim_chance(sim, 500) ? machine_stop(&m[3]) : join_partition(sim, 1 << 3);
    join_run_for(sim, PAST_EXPIRY_US);
    expect(sim, votes(&m[2]), "a voter loses its seat");
    expect(sim, !m[3].belongs, "a replica does not expire");
    network_heal(sim->network);
    machine_start(&m[3]);
    join_await_settled(sim);
    expect(sim, m[3].id == replica_id, "an expired replica loses its ID");
}

/* All members restart at new addresses, as pods that advertise their IP addresses do. Only --join still leads to the
 * founders. */
static void all_move(sim_t *sim, member_t *m)
{
    sim->join->has_aliases = true;
    form(sim, 4);
    for (size_t i = 0; i < 4; i++) {
        machine_stop(&m[i]);
        machine_of(&m[i])->address = ++sim->join->last_address;
        machine_start_after(&m[i], sim_below(sim, SECOND_US));
    }
    join_await_settled(sim);
}

/* Two of five voters are wiped together. The second returns while the first is catching up. */
static void two_wiped(sim_t *sim, member_t *m)
{
    form(sim, 5);
    come_back_empty(&m[1]);
    machine_wipe(&m[3]);
    machine_start_after(&m[3], 4 * SECOND_US + sim_below(sim, 2 * SECOND_US));
    join_await_settled(sim);
}

/* A second machine is started with the name of a running voter. */
static void same_name(sim_t *sim, member_t *m)
{
    form(sim, 3);
    memcpy(machine_of(&m[3])->name, machine_of(some_follower(sim, 3))->name, sizeof "m0");
    machine_start(&m[3]);
    join_expect_calm(sim, A_WHILE_US);
    machine_stop(&m[3]);
    memcpy(machine_of(&m[3])->name, "m3", sizeof "m3");
}

/* A voter comes back empty, and with --replica by mistake. */
static void voter_returns_as_replica(sim_t *sim, member_t *m)
{
    form(sim, 3);
    operator_grow_from_one(sim);
    join_await_settled(sim);
    member_t *member = join_leader(sim) == &m[1] ? &m[2] : &m[1];
    machine_of(member)->never_votes = true;
    come_back_empty(member);
    join_expect_calm(sim, A_WHILE_US);
    machine_stop(member);
    machine_of(member)->never_votes = false;
}

/* Starts a stopped voter of three, and stops the other follower as soon as the leader has appended the replacement. */
static void interrupt_replacement(sim_t *sim, member_t *returning)
{
    member_t *other = &sim->members[3 - returning->slot - join_leader(sim)->slot];
    join_run_for(sim, 4 * SECOND_US);
    machine_start(returning);
    while (machine_of(join_leader(sim))->configuration_index == sim->join->committed_index) {
        sim_step(sim);
        expect(sim, join_leader(sim) && sim->now_us < 3 * A_WHILE_US, "nothing is replaced");
    }
    machine_stop(other);
    expect_no_commits(sim);
}

/* An empty member does not join while its admission may still be undone. */
static void wipe_without_quorum(sim_t *sim, member_t *m)
{
    (void)m;
    form(sim, 3);
    member_t *wiped = some_follower(sim, 3);
    machine_wipe(wiped);
    interrupt_replacement(sim, wiped);
}

/* A member is damaged while the others have no quorum without it. Its data stays until they have. */
static void damage_without_quorum(sim_t *sim, member_t *m)
{
    (void)m;
    form(sim, 3);
    member_t *damaged = some_follower(sim, 3);
    machine_damage(damaged, sim_chance(sim, 500));
    interrupt_replacement(sim, damaged);
    expect(sim, machine_of(damaged)->is_damaged, "data is set aside without a quorum");
}

/* The second damage on one machine needs an operator. */
static void damaged_twice(sim_t *sim, member_t *m)
{
    form(sim, 3);
    machine_damage(&m[2], true);
    machine_start(&m[2]);
    join_await_settled(sim);
    machine_damage(&m[2], sim_chance(sim, 500));
    machine_start(&m[2]);
    expect_writes(sim, A_WHILE_US);
    expect(sim, machine_of(&m[2])->was_refused, "the member does not exit");
}

/* Crashes, wipes and partitions at every step of joining, replacing, promoting and demoting. */
static void troubled_changes(sim_t *sim, member_t *m)
{
    form(sim, 3);
    sim->join->crash_permille = 100 + (uint32_t)sim_below(sim, 200);
    machine_start(&m[3]);
    machine_start(&m[4]);
    join_faults_wipe(&m[sim_below(sim, 3)]);
    join_run_for(sim, A_WHILE_US);
    operator_set_voters(sim, 5);
    join_run_for(sim, A_WHILE_US);
    join_faults_damage(&m[sim_below(sim, 5)]);
    join_run_for(sim, A_WHILE_US);
    operator_set_voters(sim, 3);
    join_run_for(sim, A_WHILE_US);
}

/* docker/compose#8223: a second project has the same names and the same --join, and shares a network with the first.
 * Its founders and its replica get no data, whichever members of the first are down. */
static void two_projects(sim_t *sim, member_t *m)
{
    enum { FOUNDERS = 3, REPLICA = 2 * FOUNDERS };
    sim->join->has_aliases = true;
    form(sim, FOUNDERS);
    sim->join->neighbor_slot = FOUNDERS;
    sim->join->shares_dns = true;
    machine_of(&m[REPLICA])->never_votes = true;
    for (size_t i = 0; i < FOUNDERS; i++) {
        memcpy(machine_of(&m[FOUNDERS + i])->name, machine_of(&m[i])->name, sizeof "m0");
        machine_start(&m[FOUNDERS + i]);
        join_run_for(sim, sim_below(sim, SECOND_US));
    }
    machine_start(&m[REPLICA]);
    member_t *absent = &m[sim_below(sim, FOUNDERS)];
    machine_stop(absent);
    expect_writes(sim, A_WHILE_US);
    for (size_t i = 0; i < FOUNDERS; i++) {
        machine_stop(&m[i]);
    }
    join_run_for(sim, A_WHILE_US);
    for (size_t i = 0; i < FOUNDERS; i++) {
        machine_start(&m[i]);
    }
    join_run_for(sim, A_WHILE_US);
    for (size_t i = FOUNDERS; i <= REPLICA; i++) {
        expect(sim, !m[i].exists, "the second project gets the data of the first");
        machine_wipe(&m[i]);
        (void)snprintf(machine_of(&m[i])->name, sizeof machine_of(&m[i])->name, "m%zu", i);
    }
    expect(sim, join_committed(sim)->n_members == FOUNDERS, "the second project is admitted");
    sim->join->neighbor_slot = 0;
    sim->join->shares_dns = false;
}

/* Each founder's name has two addresses: the machine is on two networks, or a record is stale. The cluster forms,
 * admits another member, and replaces a founder. */
static void two_addresses(sim_t *sim, member_t *m)
{
    sim->join->has_aliases = true;
    for (size_t i = 0; i < 3; i++) {
        machine_of(&m[i])->second_address = ++sim->join->last_address;
        machine_of(&m[i])->is_second_stale = sim_chance(sim, 500);
    }
    form(sim, 4);
    come_back_empty(&m[sim_below(sim, 3)]);
    join_await_settled(sim);
}

/* ---- the operator ---- */

/* A removed member stays out, also with an empty disk, until the operator adds it again. */
static void operator_removal(sim_t *sim, member_t *m)
{
    (void)m;
    form(sim, 4);
    join_run_for(sim, CONNECTED_US);
    member_t *removed = some_follower(sim, 4);
    operator_remove(sim, removed->id);
    join_run_for(sim, A_WHILE_US);
    expect(sim, removed->removed, "the member is not removed");
    come_back_empty(removed);
    join_run_for(sim, A_WHILE_US);
    expect(sim, machine_of(removed)->was_refused, "the removed member is not refused");
    operator_add(removed, true);
    join_run_for(sim, A_WHILE_US);
    expect(sim, removed->belongs && !machine_of(removed)->is_barred, "the member cannot return");
}

/* A member that the operator has added runs and is wiped. It then reaches only a voter that has missed all of that, and
 * that still shows its ID as unused. */
static void added_then_wiped(sim_t *sim, member_t *m)
{
    form(sim, 2);
    join_run_for(sim, CONNECTED_US);
    member_t *leader = join_leader(sim);
    member_t *lagging = some_follower(sim, 2);
    operator_add(&m[2], false);
    join_run_for(sim, SECOND_US);
    machine_start(&m[2]);
    while (!m[2].exists) {
        sim_step(sim);
        expect(sim, sim->now_us < 3 * A_WHILE_US, "the added member does not start");
    }
    machine_stop(lagging);
    join_await_settled(sim);
    machine_stop(leader);
    machine_start(lagging);
    come_back_empty(&m[2]);
    expect_no_commits(sim);
}

/* tikv/pd#11236: adding a voter to a single member stopped writes. Here, the new member fails once it is added. */
static void grow_from_one(sim_t *sim, member_t *m)
{
    form(sim, 1);
    operator_grow_from_one(sim);
    uint64_t elections = sim->counts[COUNT_ELECTIONS];
    machine_start(&m[1]);
    while (join_committed(sim)->n_members == 1) {
        sim_step(sim);
        expect(sim, sim->now_us < 2 * A_WHILE_US, "the member is not admitted");
    }
    machine_stop(&m[1]);
    for (int i = 0; i < 6; i++) {
        expect_writes(sim, 4 * SECOND_US);
        if (i == 2) {
            machine_start(&m[1]);
            machine_start(&m[2]);
        }
    }
    expect(sim, votes(&m[1]) && votes(&m[2]), "the cluster does not grow");
    expect(sim, sim->counts[COUNT_ELECTIONS] == elections, "the leader changes");
}

/* The cluster goes from three voters to five. It goes back while two founders are down, and then they return. */
static void three_five_three(sim_t *sim, member_t *m)
{
    machine_of(&m[5])->never_votes = true;
    form(sim, 6);
    set_voters(sim, 6);
    join_await_settled(sim);
    join_expect_calm(sim, A_WHILE_US);
    uint32_t leader = join_leader(sim)->slot;
    machine_stop(&m[(leader + 1) % 3]);
    machine_stop(&m[(leader + 2) % 3]);
    join_run_for(sim, 2 * SECOND_US);
    set_voters(sim, 3);
    expect_writes(sim, A_WHILE_US);
    expect(sim, join_count_voters(join_committed(sim)) == 3, "the cluster does not shrink");
}

/* The leader crashes, and only the voter that it was demoting has that change. This voter has to lead until the change
 * is committed, but no longer. */
static void demoted_voter_leads(sim_t *sim, member_t *m)
{
    (void)m;
    form(sim, 2);
    member_t *leader = join_leader(sim);
    uint64_t index = machine_of(leader)->configuration_index;
    operator_set_voters(sim, 1);
    for (int changes = 0; changes < 2; index = machine_of(leader)->configuration_index) {
        sim_step(sim);
        changes += machine_of(leader)->configuration_index != index;
        expect(sim, sim->now_us < 2 * A_WHILE_US, "no voter is demoted");
    }
    leader->disk_stuck_until_us = sim->now_us + SECOND_US;
    join_run_for(sim, SECOND_US / 2);
    machine_stop(leader);
}

/* The leader and all replicas are a majority of the members, but not of the voters. */
static void replicas_with_leader(sim_t *sim, member_t *m)
{
    form(sim, 6);
    member_t *leader = join_leader(sim);
    sim->options.think_us = 5000;
    sim->options.ends_are_seen = true;
    join_run_for(sim, SECOND_US / 2);
    /* The others then elect a leader before this one steps down. */
    network_close(sim->network, leader->slot);
    join_partition(sim, 1u << leader->slot | 7u << 3);
    join_run_for(sim, 2 * SECOND_US);
    sim->options.think_us = SECOND_US / 2;
    expect_writes(sim, A_WHILE_US); /* the rules compare the reads on both sides */
    expect(sim, api_status(leader->apis[0]).role != ROLE_LEADER,
           "replicas keep a leader in office");
    expect(sim, join_leader(sim) < &m[3], "a replica leads");
}

/* tikv/pd#4402: priorities made the leadership flap. The preferred member is in a crash loop, and then recovers. */
static void preferred_leader_crashes(sim_t *sim, member_t *m)
{
    machine_of(&m[0])->priority = 0;
    machine_of(&m[2])->priority = 9;
    form(sim, 3);
    /* Lost messages can interrupt the time for which it must have been healthy. */
    for (int i = 0; i < 2 || (i < 6 && join_leader(sim) != &m[2]); i++) {
        join_run_for(sim, A_WHILE_US);
    }
    expect(sim, join_leader(sim) == &m[2], "the preferred member does not lead");
    machine_stop(&m[2]);
    join_run_for(sim, 3 * A_WHILE_US);
    expect(sim, join_leader(sim) == &m[1], "the member with priority 0 leads");
    uint64_t elections = sim->counts[COUNT_ELECTIONS];
    for (int i = 0; i < 10; i++) {
        machine_start(&m[2]);
        join_run_for(sim, SECOND_US + sim_below(sim, SECOND_US));
        machine_stop(&m[2]);
        join_run_for(sim, SECOND_US + sim_below(sim, SECOND_US));
    }
    expect(sim, sim->counts[COUNT_ELECTIONS] == elections, "the leadership flaps");
    machine_start(&m[2]);
    join_run_for(sim, 6 * A_WHILE_US);
    expect(sim, join_leader(sim) == &m[2] && sim->counts[COUNT_ELECTIONS] == elections + 1,
           "the leadership does not return exactly once");
}

/* The member with priority 0 has the only complete log. It must win the election, and then hand over. */
static void tie_breaker_has_the_log(sim_t *sim, member_t *m)
{
    machine_of(&m[0])->priority = 0;
    form(sim, 3);
    join_run_for(sim, A_WHILE_US);
    member_t *leader = join_leader(sim);
    expect(sim, leader != &m[0], "the member with priority 0 leads");
    member_t *lagging = &m[3 - leader->slot];
    machine_stop(lagging);
    expect_writes(sim, 4 * SECOND_US);
    machine_stop(leader);
    machine_start(lagging);
    expect_writes(sim, 3 * A_WHILE_US);
    expect(sim, join_leader(sim) == lagging, "the member with priority 0 does not hand over");
}

/* ---- slow members ---- */

static bool is_unready(const member_t *member)
{
    return metrics_get(&member->metrics[ACTOR_REPLICATOR], METRIC_SLOW_UNREADY) != 0;
}

/* Every sync of a follower takes 300 ms. It fails /readyz, but only while the other two voters are ready. */
static void slow_follower(sim_t *sim, member_t *m)
{
    sim->options.disk_us = sim->options.slow_hop_us = 5000; /* the others are clearly faster */
    form(sim, 3);
    member_t *slow = some_follower(sim, 3);
    member_t *other = &m[3 - slow->slot - join_leader(sim)->slot];
    slow->disk_delay_us = 300000;
    sim->options.think_us = SECOND_US / 2;
    join_expect_calm(sim, 6 * A_WHILE_US);
    expect(sim, is_unready(slow), "the slow member stays ready");
    machine_stop(other);
    expect_writes(sim, 4 * SECOND_US);
    expect(sim, !is_unready(slow), "a majority of the voters is unready");
    slow->disk_delay_us = 0;
}

/* ---- all scenarios ---- */

/* clang-format off */
#define SCENARIO(name, founders, others) {#name, founders, others, name}
/* clang-format on */
static const join_scenario_t scenarios[] = {
    SCENARIO(troubled_founding, 3, 0),
    SCENARIO(late_promise, 3, 0),
    SCENARIO(one_survivor, 3, 0),
    SCENARIO(damaged_survivor, 3, 0),
    SCENARIO(set_aside_survivor, 3, 0),
    SCENARIO(replica_survives, 1, 1),
    SCENARIO(founder_restarts, 1, 1),
    SCENARIO(one_name_appears, 5, 0),
    SCENARIO(one_name_partitioned, 6, 0),
    SCENARIO(one_name_moves, 4, 0),
    SCENARIO(only_founder_returns, 1, 2),
    SCENARIO(first_member_empty, 3, 0),
    SCENARIO(rolling_reboot, 3, 1),
    SCENARIO(long_absence, 3, 1),
    SCENARIO(all_move, 3, 1),
    SCENARIO(two_wiped, 5, 0),
    SCENARIO(same_name, 3, 1),
    SCENARIO(voter_returns_as_replica, 1, 2),
    SCENARIO(wipe_without_quorum, 3, 0),
    SCENARIO(damage_without_quorum, 3, 0),
    SCENARIO(damaged_twice, 3, 0),
    SCENARIO(troubled_changes, 3, 2),
    SCENARIO(operator_removal, 3, 1),
    SCENARIO(added_then_wiped, 2, 1),
    SCENARIO(grow_from_one, 1, 2),
    SCENARIO(three_five_three, 3, 3),
    SCENARIO(demoted_voter_leads, 2, 0),
    SCENARIO(replicas_with_leader, 3, 3),
    SCENARIO(preferred_leader_crashes, 3, 0),
    SCENARIO(tie_breaker_has_the_log, 3, 0),
    SCENARIO(slow_follower, 3, 0),
    SCENARIO(two_projects, 3, 4),
    SCENARIO(two_addresses, 3, 1),
};

static const join_scenario_t *find_scenario(const char *name, uint64_t seed)
{
    size_t count = sizeof scenarios / sizeof *scenarios;
    for (size_t i = 0; i < count; i++) {
        if (strcmp(name, scenarios[i].name) == 0 ||
            (strcmp(name, "each") == 0 && i == seed % count)) {
            return &scenarios[i];
        }
    }
    (void)fprintf(stderr, "sim: there is no scenario %s\n", name);
    exit(2);
}

void join_begin(sim_t *sim, const char *scenario)
{
    join_world_t *world = sim->join = xcalloc(1, sizeof *world);
    world->rules = join_rules_new();
    admin_stop(sim->admin);
    if (!scenario) {
        join_faults_begin(sim);
        return;
    }
    world->scenario = find_scenario(scenario, sim->seed);
    world->founder_count = world->scenario->founders;
    world->has_aliases = sim_chance(sim, 500);
    sim->options.old_permille = 0;
    nemesis_stop(sim->nemesis);
    network_heal(sim->network);
    while (world->count < world->founder_count + world->scenario->others) {
        machine_add(sim);
    }
}

bool join_run_scenario(sim_t *sim)
{
    if (sim->join->scenario) {
        sim_trace(sim, "SCENARIO %s", sim->join->scenario->name);
        sim->join->scenario->run(sim, sim->members);
    }
    return sim->join->scenario != NULL;
}
