/* What must hold once all faults are healed. If a quorum of the voters still has its log, then every machine that no
 * operator has removed becomes a member, the voters reach their target with founders first, and the cluster stops
 * changing. Otherwise it stays without a leader, because a lost quorum is never recovered automatically. */
#include <inttypes.h>
#include <stdio.h>

#include "base/big_endian.h"
#include "tests/sim/sim_join.h"

enum { SETTLE_US = 120 * SECOND_US, CALM_US = 12 * SECOND_US, LOOK_US = 500000 };

void join_run_for(sim_t *sim, uint64_t micros)
{
    uint64_t until_us = sim->now_us + micros;
    while (sim->now_us < until_us && sim_step(sim)) {
    }
}

member_t *join_leader(sim_t *sim)
{
    member_t *leader = NULL;
    for (size_t i = 0; i < sim->join->count; i++) {
        member_t *member = &sim->members[i];
        if (member->up && api_status(member->apis[0]).role == ROLE_LEADER &&
            (!leader || member->leads > leader->leads)) {
            leader = member;
        }
    }
    return leader;
}

/* ---- is recovery possible? ---- */

/* A founder that has promised, but has no log yet, can still create it. */
static bool is_intact(const sim_t *sim, const Quoral__ConfigurationMember *voter,
                      const member_t *excluded)
{
    for (size_t i = 0; i < sim->join->count; i++) {
        const member_t *member = &sim->members[i];
        const machine_t *machine = &sim->join->machines[i];
        bool is_promised = machine->promise && !machine->is_damaged &&
                           read_be(bytes_slice(machine->promise).data, 8) == voter->id;

        if (member != excluded && (member->id == voter->id || is_promised)) {
            return true;
        }
    }
    return false;
}

/* An ID from `member add` counts only once it has a log: it may need a majority of the others to get one. */
static bool is_quorum_intact(const sim_t *sim, const bytes_t *encoded, const member_t *excluded)
{
    Quoral__Configuration *configuration = join_configuration_decode(bytes_slice(encoded));
    size_t intact = 0;
    for (size_t i = 0; i < configuration->n_members; i++) {
        const Quoral__ConfigurationMember *entry = configuration->members[i];
        intact += !entry->learner && is_intact(sim, entry, excluded);
    }
    bool is_enough = intact > join_count_voters(configuration) / 2;
    quoral__configuration__free_unpacked(configuration, NULL);
    return is_enough;
}

bool join_has_quorum(const sim_t *sim, const member_t *excluded)
{
    bool has_logs = false;
    bool has_quorum = true;
    for (size_t i = 0; i < sim->join->count; i++) {
        const machine_t *machine = &sim->join->machines[i];
        has_logs |= sim->members[i].exists;
        if (sim->members[i].exists && machine->configuration_index > 0 &&
            (machine->configuration_index >= sim->join->committed_index || !join_was_led(sim))) {
            has_quorum &= is_quorum_intact(sim, machine->configuration, excluded);
        }
    }
    if (join_committed(sim) && (has_logs || join_was_led(sim))) {
        has_quorum &= is_quorum_intact(sim, reference_configuration(sim->reference), excluded);
    }
    return has_quorum;
}

/* ---- the settled cluster ---- */

static const char *find_unsettled_machine(const member_t *member)
{
    const machine_t *machine = machine_of(member);
    const Quoral__ConfigurationMember *entry = join_entry(join_committed(member->sim), member->id);
    char url[MACHINE_URL_BYTES];
    machine_url(machine, url);
    if (!member->up || !entry) {
        return "a machine is not a member";
    }
    if (!entry->is_managed || strcmp(entry->peer_urls[0], url) != 0) {
        return "a member's entry is not up to date";
    }
    if (machine->configuration_index < member->sim->join->committed_index) {
        return "a member does not have the committed configuration";
    }
    return machine->joiner ? "a member has not registered" : NULL;
}

const char *join_find_unsettled(sim_t *sim)
{
    const Quoral__Configuration *committed = join_committed(sim);
    const member_t *leader = join_leader(sim);
    if (!committed || !leader) {
        return "there is no leader";
    }
    if (!join_entry(committed, leader->id) || join_entry(committed, leader->id)->learner) {
        return "the leader is not a voter";
    }
    if (committed->n_history == 0) {
        return "the cluster has no history ID";
    }
    size_t candidates = 0;
    bool has_idle_founder = false;
    bool has_other_voter = false;

    for (size_t i = 0; i < sim->join->count; i++) {
        const machine_t *machine = &sim->join->machines[i];
        const Quoral__ConfigurationMember *entry = join_entry(committed, sim->members[i].id);
        if (machine->is_off || (machine->is_barred && !entry)) {
            continue;
        }
        const char *problem = find_unsettled_machine(&sim->members[i]);
        if (problem) {
            return problem;
        }
        candidates += entry->learner && !entry->never_votes;
        has_idle_founder |= entry->learner && entry->is_founder;
        has_other_voter |= !entry->learner && !entry->is_founder;
    }
    size_t voters = join_count_voters(committed);
    if (voters > committed->voters || (voters < committed->voters && candidates > 0)) {
        return "the number of voters is not at its target";
    }
    return has_idle_founder && has_other_voter ? "a founder does not get its seat back" : NULL;
}

/* Does what the manual asks of an operator: deletes the data of a removed member, and data that was set aside. */
static void clear_dead_ends(sim_t *sim)
{
    for (size_t i = 0; sim->healed && i < sim->join->count; i++) {
        member_t *member = &sim->members[i];
        machine_t *machine = machine_of(member);
        if (member->removed || member->ended || (machine->is_barred && machine->is_damaged)) {
            machine_wipe(member);
            machine_start(member);
        }
        machine->has_set_aside &= !machine->is_damaged;
    }
}

/* Returns false if the quorum turns out to be lost. */
static bool settle(sim_t *sim)
{
    uint64_t until_us = sim->now_us + SETTLE_US;
    for (const char *problem; (problem = join_find_unsettled(sim)) != NULL;) {
        if (sim->now_us >= until_us) {
            sim_fail(sim, "the cluster does not settle: %s", problem);
        }
        if (!join_has_quorum(sim, NULL) && !join_leader(sim)) {
            return false;
        }
        clear_dead_ends(sim);
        join_run_for(sim, LOOK_US);
    }
    return true;
}

void join_await_settled(sim_t *sim)
{
    if (!settle(sim)) {
        sim_fail(sim, "the cluster has lost its quorum");
    }
}

/* The leadership may still move to higher priorities, with one election for each step up. */
static bool stays_calm(sim_t *sim, uint64_t micros)
{
    uint64_t changes = sim->counts[COUNT_MEMBER_CHANGES];
    uint64_t elections = sim->counts[COUNT_ELECTIONS];
    uint64_t priority = machine_of(join_leader(sim))->priority;
    join_run_for(sim, micros);
    const member_t *leader = join_leader(sim);
    return leader && sim->counts[COUNT_MEMBER_CHANGES] == changes &&
           priority + (sim->counts[COUNT_ELECTIONS] - elections) <= machine_of(leader)->priority;
}

void join_expect_calm(sim_t *sim, uint64_t micros)
{
    if (!stays_calm(sim, micros)) {
        sim_fail(sim, "the members or the leader change without a reason");
    }
}

static bool has_any_log(const sim_t *sim)
{
    for (size_t i = 0; i < sim->join->count; i++) {
        if (sim->members[i].exists) {
            return true;
        }
    }
    return false;
}

/* A founder that has seen a cluster founds no other until `quoralutl clear-conflict`, even if nothing is left of it. */
static void start_all(sim_t *sim)
{
    if (!has_any_log(sim) && sim->join->cluster_id) {
        join_run_for(sim, 3 * SECOND_US); /* the last frames of that cluster are still on their way */
    }
    bool is_anything_left = has_any_log(sim);
    for (size_t i = 0; i < sim->join->count; i++) {
        member_t *member = &sim->members[i];
        if (!machine_of(member)->has_join || (!is_anything_left && sim->join->cluster_id)) {
            machine_stop(member);
            bytes_unref(&machine_of(member)->evidence);
            machine_of(member)->has_join = true;
        }
        machine_start_after(member, is_anything_left ? 0 : 3 * SECOND_US);
    }
}

bool join_converge(sim_t *sim)
{
    enum { ATTEMPTS = 3 }; /* a last pause or an operator's last request may still take effect */
    start_all(sim);
    for (int attempt = 1; settle(sim); attempt++) {
        if (stays_calm(sim, CALM_US) && !join_find_unsettled(sim)) {
            sim->counts[COUNT_CONVERGED]++;
            return true;
        }
        if (attempt == ATTEMPTS) {
            sim_fail(sim, "the members or the leader keep changing");
        }
    }
    sim_trace(sim, "the quorum is lost");
    join_run_for(sim, CALM_US); /* the safety rules still apply */
    return false;
}
