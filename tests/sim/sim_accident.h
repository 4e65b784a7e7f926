/* sim --accident: an operator's mistakes that can split a --join cluster (docs/internals/consensus.md#conflicts).
 * sim --operation: legitimate operations that resemble them. Private header of tests/sim. The simulator owns the one
 * instance.
 *
 *   sim_accident_scenarios.c  the accidents and their remedy, and the operations
 *   sim_accident_disks.c      copied and restored data directories, and the shell around --force-new-cluster
 *   sim_accident_rules.c      the clients, and the rules
 *
 * The other checkers assume a single history, so they are off. A set of machines has one bit for each slot. */
#pragma once

#include "tests/sim/sim_join.h"

#define ACCIDENT_KEY "k" /* the only key; each put has a new value */

/* Processes that can reach each other find their conflict within this time. */
enum { ACCIDENT_GRACE_US = 4 * ELECTION_US };
/* Enough for any election, and for replacing all members but one. */
enum { ACCIDENT_PATIENCE_US = 60 * ELECTION_US };

typedef struct accident_request accident_request_t;
typedef struct accident_scenario accident_scenario_t;

typedef struct {
    bool has_force_flag, has_forced_note;
    uint64_t led_us;   /* when the process last had a leader; 0 = never */
    uint64_t wrote_us; /* when the latest put that it has acknowledged began */
    uint64_t requests;
    conflict_t conflict; /* as the process has last reported it */
    bool reports_others;
} accident_machine_t;

struct accident {
    const accident_scenario_t *scenario;
    bool is_legitimate;
    accident_machine_t machines[SIM_MEMBERS_MAX];
    unsigned isolated;  /* the machines behind the partition */
    unsigned rightful;  /* the machines that must keep serving; the others are strays */
    unsigned unused;    /* no client sends requests to these machines */
    unsigned refounded; /* these may found an empty cluster in a legitimate operation */
    /* A stray may answer from a history of its own until these times: any request, or a serializable read. */
    uint64_t split_until_us, stale_until_us;
    accident_request_t *requests;
    size_t request_count, request_capacity;
    /* The highest in any answer that the rules cover, by the first slot of the deployment. */
    int64_t revisions[SIM_MEMBERS_MAX];
};

static inline accident_machine_t *accident_machine(const member_t *member)
{
    return &member->sim->accident->machines[member->slot];
}

static inline unsigned set_of(const member_t *member)
{
    return 1U << member->slot;
}

/* ---- sim_accident_disks.c ---- */

/* Gives an empty machine a copy of another's data directory. The original may be running. */
void accident_copy(const member_t *original, member_t *copy);
/* Returns a copy of the running member's store. The caller closes it. */
kv_t *accident_back_up(const member_t *member);
/* Replaces the member's data with the backup, restored as a new cluster of one. */
void accident_restore(member_t *member, kv_t *backup);
/* Starts the machine, unless it is running or quorald would refuse to start. */
void accident_start(member_t *member);
/* Deletes NOTE_FORCED while the running member has lost its quorum. */
void accident_follow_quorum(member_t *member);

/* ---- sim_accident_rules.c ---- */

/* Meanwhile, clients write to and read from every running member. */
void accident_run_for(sim_t *sim, uint64_t micros);
/* Runs until each of the machines has acknowledged a new write, and fails if that takes longer than `micros`. */
void accident_await_writes(sim_t *sim, unsigned machines, uint64_t micros);
/* Checks its deployment's answers so far against this member's history, and forgets them. */
void accident_check_answers(const member_t *survivor);
