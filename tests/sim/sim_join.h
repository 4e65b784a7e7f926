/* sim --join: clusters that form and repair themselves. Private header of tests/sim.
 *
 *   sim_join_machine.c    a machine: its disk, its address, and the shell around the real joiner
 *   sim_join_rules.c      the safety rules of docs/internals/consensus.md#joining
 *   sim_join_faults.c     random layouts, faults and operator commands, in addition to those of the nemesis
 *   sim_join_scenarios.c  directed scenarios
 *   sim_join_founding.c   more of them, about founding
 *   sim_join_finish.c     what must hold once all faults are healed
 *
 * A slot of sim->members is a machine with a fixed name. Its member_t exists while the machine has a usable log, and
 * gets a new ID each time. */
#pragma once

#include "messages/peer/join_messages.h"
#include "server/joining/joiner.h"
#include "tests/sim/sim.h"

enum { MACHINE_URL_BYTES = 32, SECOND_US = 1000000 };
enum { OPERATOR = 255 }; /* the low byte of its calls, as in sim_admin.c */

typedef struct join_rules join_rules_t;
typedef struct join_scenario join_scenario_t;

typedef struct {
    /* The command line: */
    char name[8];
    unsigned address;
    /* Unless it is 0, a founder's name resolves to this address too. Nothing answers there if the record is stale. */
    unsigned second_address;
    bool is_second_stale;
    bool has_join, never_votes;
    bool lists_all; /* its --join has every machine, and not only the founders */
    uint64_t priority;
    bool is_off; /* nothing starts it but machine_start */

    /* What its disk has besides the member's data: */
    bytes_t *promise, *evidence;
    bool has_set_aside, is_damaged;
    uint64_t damaged_id;
    bytes_t *damaged_configuration; /* NULL if the identity cannot be read either */

    /* The process: */
    joiner_t *joiner; /* it registers if the member is up */
    uint64_t incarnation, timer_at_us, leader_seen_us;
    unsigned unseen_records; /* one bit for each machine that its DNS answer lacks */
    bool was_refused;        /* the last process exited with FAIL */

    /* For the rules: */
    bytes_t *configuration, *previous_configuration; /* the newest two in the member's log */
    uint64_t configuration_index;
    bool is_barred; /* an operator has removed it, and has not added it again */
} machine_t;

struct join_world {
    machine_t machines[SIM_MEMBERS_MAX];
    size_t count, founder_count; /* the founders come first */
    bool has_aliases;  /* --join has stable names, and founders advertise other addresses */
    uint32_t expected; /* --bootstrap-expect; unless 0, --join is one name for all founders */
    /* Unless it is 0, the machines from this slot on are another deployment. It has the same names and the same
     * --join, in its own DNS domain. */
    uint32_t neighbor_slot;
    bool shares_dns; /* with the neighbor: a name resolves to the running founders of both, as in a Docker network */
    unsigned last_address;
    uint32_t crash_permille; /* the chance of each fault at a critical moment */
    bool is_reckless;        /* wipes may destroy the quorum */
    bool began_static;       /* the cluster was started with --initial-cluster */
    uint64_t last_call;
    uint64_t cluster_id;      /* 0 until a cluster is founded */
    uint64_t committed_index; /* of the reference's configuration */
    const join_scenario_t *scenario;
    join_rules_t *rules;
};

static inline machine_t *machine_of(const member_t *member)
{
    return &member->sim->join->machines[member->slot];
}

/* Returns the first slot of the deployment to which this slot belongs. */
static inline uint32_t join_first_slot(const join_world_t *world, uint32_t slot)
{
    return slot >= world->neighbor_slot ? world->neighbor_slot : 0;
}

/* Whether this is the newest configuration in the member's log. */
static inline bool join_has_configuration(const member_t *member, const bytes_t *configuration)
{
    return slice_equal(bytes_slice(machine_of(member)->configuration), bytes_slice(configuration));
}

/* ---- sim_join_machine.c ---- */

/* Adds a machine that is off. */
member_t *machine_add(sim_t *sim);
/* Gives all machines the data of a cluster that was started with --initial-cluster. */
void machines_bootstrap(sim_t *sim, size_t count);
void machine_url(const machine_t *machine, char url[MACHINE_URL_BYTES]);
/* These do nothing if the machine is in that state already. */
void machine_start(member_t *member);
void machine_stop(member_t *member);
/* These stop the machine first. A wipe deletes everything; losing the log keeps what was set aside. */
void machine_wipe(member_t *member);
void machine_lose_log(member_t *member);
void machine_damage(member_t *member, bool keeps_identity);
void machine_start_after(member_t *member, uint64_t delay_us);

/* ---- sim_join_rules.c ---- */

join_rules_t *join_rules_new(void);
void join_rules_destroy(join_rules_t **self_p);
/* The machine's joiner has stored its promise, or is about to delete it. */
void join_rules_promised(member_t *member, uint64_t member_id, uint64_t cluster_id);
void join_rules_released(member_t *member);
/* The machine is about to create its log, after FOUND or JOIN. */
void join_rules_creates_log(member_t *member, const joiner_action_t *action);
void join_rules_loses_log(member_t *member);
/* Returns the committed configuration, or NULL before a cluster is founded. It is valid until the next step. */
const Quoral__Configuration *join_committed(const sim_t *sim);
/* Accepts NULL for the configuration. */
const Quoral__ConfigurationMember *join_entry(const Quoral__Configuration *configuration,
                                              uint64_t id);
size_t join_count_voters(const Quoral__Configuration *configuration);
/* Whether any member has ever led the present cluster. */
bool join_was_led(const sim_t *sim);

/* ---- sim_join_faults.c ---- */

void join_faults_begin(sim_t *sim);
/* The critical moments: a joiner takes a durable step, or a member's log gets or commits a configuration. */
void join_faults_after_action(member_t *member);
void join_faults_after_change(member_t *member);
/* These restart the machine soon. They do nothing if the fault would be one of the documented limits. */
void join_faults_wipe(member_t *member);
void join_faults_damage(member_t *member);
/* Separates the machines in `side`, which has one bit for each, from the rest. */
void join_partition(sim_t *sim, unsigned side);
/* The operator's commands. They are sent once, and may fail. */
void operator_set_voters(sim_t *sim, uint32_t voters);
void operator_remove(sim_t *sim, uint64_t id);
void operator_add(member_t *member, bool is_learner);
/* Gives a running sole founder a target of three voters, which it must refuse until its --join is longer. The list then
 * reverts, as in clusters that an earlier version has let grow. */
void operator_grow_from_one(sim_t *sim);

/* ---- sim_join_founding.c ---- */

void founder_restarts(sim_t *sim, member_t *m);
void one_name_appears(sim_t *sim, member_t *m);
void one_name_partitioned(sim_t *sim, member_t *m);
void one_name_moves(sim_t *sim, member_t *m);

/* ---- sim_join_finish.c ---- */

/* Whether a majority of the voters, not counting `excluded`, still has its log, in every configuration in use. */
bool join_has_quorum(const sim_t *sim, const member_t *excluded);
/* Returns the running member that leads the highest term, or NULL. */
member_t *join_leader(sim_t *sim);
/* Returns NULL if the cluster has the members and voters that it should have, and otherwise what is wrong. Machines
 * that are off are not expected. */
const char *join_find_unsettled(sim_t *sim);
void join_run_for(sim_t *sim, uint64_t micros);
/* Fails if the cluster does not settle in time. */
void join_await_settled(sim_t *sim);
/* Runs for this long, and fails if the configuration or the leader changes. */
void join_expect_calm(sim_t *sim, uint64_t micros);
