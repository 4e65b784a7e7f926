/* The safety rules of --join. They use only what the members write and send, and never ask the leader's policy. The
 * rules of the other files apply as well: no acknowledged write is lost, and only voters form a quorum. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "tests/sim/sim_join.h"

/* The product's delays, less some tolerance for slow clocks and for messages on their way through a member. */
enum { SILENT_US = 2 * ELECTION_US, RECENT_US = ELECTION_US / 2, EXPIRY_US = 500 * ELECTION_US };

typedef Quoral__Configuration members_t;
typedef Quoral__ConfigurationMember entry_of_member_t;

/* The history of one member ID. */
typedef struct {
    uint64_t id;
    uint32_t promiser;
    uint64_t promised_cluster_id;
    bool is_released; /* its founder deleted the promise, although the disk was not wiped */
    bool has_lost_log;
    bool is_committed, is_removed;
    bool is_added_by_operator;
    /* By the slot of a leader, in its present term: */
    uint64_t heard_us[SIM_MEMBERS_MAX], acknowledged[SIM_MEMBERS_MAX];
} id_record_t;

struct join_rules {
    id_record_t *ids;
    size_t id_count, id_capacity;
    members_t *committed;
    uint64_t lead_us[SIM_MEMBERS_MAX];
    bool was_led, has_lost_log;
};

join_rules_t *join_rules_new(void)
{
    return xcalloc(1, sizeof(join_rules_t));
}

void join_rules_destroy(join_rules_t **self_p)
{
    quoral__configuration__free_unpacked((*self_p)->committed, NULL);
    free((*self_p)->ids);
    free(*self_p);
    *self_p = NULL;
}

/* The result is valid until the next call. */
static id_record_t *record_of(const sim_t *sim, uint64_t id)
{
    join_rules_t *self = sim->join->rules;
    for (size_t i = 0; i < self->id_count; i++) {
        if (self->ids[i].id == id) {
            return &self->ids[i];
        }
    }
    self->ids = xgrow(self->ids, &self->id_capacity, self->id_count + 1, sizeof *self->ids);
    self->ids[self->id_count] = (id_record_t){.id = id};
    return &self->ids[self->id_count++];
}

const members_t *join_committed(const sim_t *sim)
{
    return sim->join->rules->committed;
}

bool join_was_led(const sim_t *sim)
{
    return sim->join->rules->was_led;
}

const entry_of_member_t *join_entry(const members_t *configuration, uint64_t id)
{
    for (size_t i = 0; configuration && i < configuration->n_members; i++) {
        if (configuration->members[i]->id == id) {
            return configuration->members[i];
        }
    }
    return NULL;
}

size_t join_count_voters(const members_t *configuration)
{
    size_t voters = 0;
    for (size_t i = 0; i < configuration->n_members; i++) {
        voters += !configuration->members[i]->learner;
    }
    return voters;
}

static bool votes_in(const members_t *configuration, uint64_t id)
{
    const entry_of_member_t *entry = join_entry(configuration, id);
    return entry && !entry->learner;
}

/* ---- founding ---- */

void join_rules_promised(member_t *member, uint64_t member_id, uint64_t cluster_id)
{
    id_record_t *history = record_of(member->sim, member_id);
    if (history->promised_cluster_id) {
        sim_fail(member->sim, "m%u promises twice with ID %" PRIx64, member->slot, member_id);
    }
    history->promised_cluster_id = cluster_id;
    history->promiser = member->slot;
}

/* A cluster whose founders have all kept their disks can count on every one of its IDs. */
static void check_no_desertion(sim_t *sim)
{
    const join_rules_t *self = sim->join->rules;
    for (size_t i = 0; !self->has_lost_log && i < self->id_count; i++) {
        const id_record_t *history = &self->ids[i];
        if (history->is_released && history->promised_cluster_id == sim->join->cluster_id) {
            sim_fail(sim, "m%u gives up its promise to a cluster that is founded",
                     history->promiser);
        }
    }
}

void join_rules_released(member_t *member)
{
    join_rules_t *self = member->sim->join->rules;
    member->sim->counts[COUNT_PROMISES_RELEASED]++;
    for (size_t i = self->id_count; i-- > 0;) {
        if (self->ids[i].promised_cluster_id && self->ids[i].promiser == member->slot) {
            self->ids[i].is_released = true;
            break;
        }
    }
    check_no_desertion(member->sim);
}

/* The earlier cluster never had a leader, and nothing is left of it. So the checks start afresh. */
static void begin_cluster(sim_t *sim, uint64_t cluster_id)
{
    join_rules_t *self = sim->join->rules;
    sim->cluster_id = sim->join->cluster_id = cluster_id;
    sim->counts[COUNT_FOUNDINGS]++;
    reference_destroy(&sim->reference);
    sim->reference = reference_new(sim, NULL);
    consensus_destroy(&sim->consensus);
    sim->consensus = consensus_new(sim);
    quoral__configuration__free_unpacked(self->committed, NULL);
    self->committed = NULL;
    self->has_lost_log = false;
}

static void check_founding(member_t *member, const joiner_action_t *action)
{
    sim_t *sim = member->sim;
    members_t *configuration = join_configuration_decode(bytes_slice(action->bytes));
    for (size_t i = 0; i < configuration->n_members; i++) {
        const entry_of_member_t *founder = configuration->members[i];
        if (record_of(sim, founder->id)->promised_cluster_id != action->cluster_id) {
            sim_fail(sim, "m%u founds a cluster that %s has not promised", member->slot,
                     founder->name);
        }
    }
    quoral__configuration__free_unpacked(configuration, NULL);
    if (action->cluster_id == sim->join->cluster_id) {
        return;
    }
    bool is_second = join_was_led(sim);
    for (size_t i = 0; i < sim->join->count; i++) {
        is_second |= sim->members[i].exists;
    }
    if (is_second) {
        sim_fail(sim, "m%u founds a second cluster", member->slot);
    }
    begin_cluster(sim, action->cluster_id);
    check_no_desertion(sim);
}

/* ---- joining ---- */

static void check_joining(member_t *member, const joiner_action_t *action)
{
    sim_t *sim = member->sim;
    const machine_t *machine = machine_of(member);
    if (machine->is_damaged && !record_of(sim, machine->damaged_id)->is_removed &&
        join_entry(join_committed(sim), machine->damaged_id)) {
        sim_fail(sim, "m%u sets its data aside before its removal is committed", member->slot);
    }
    if (machine->is_damaged && machine->has_set_aside) {
        sim_fail(sim, "m%u sets its data aside for the second time", member->slot);
    }
    const id_record_t *history = record_of(sim, action->member_id);
    if (!history->is_committed && !history->is_added_by_operator) {
        sim_fail(sim, "m%u joins before its admission is committed", member->slot);
    }
}

void join_rules_creates_log(member_t *member, const joiner_action_t *action)
{
    if (record_of(member->sim, action->member_id)->has_lost_log) {
        sim_fail(member->sim, "m%u reuses ID %" PRIx64 ", which could vote twice", member->slot,
                 action->member_id);
    }
    if (action->kind == JOINER_FOUND) {
        check_founding(member, action);
    } else {
        check_joining(member, action);
    }
}

void join_rules_loses_log(member_t *member)
{
    /* A promise is still on disk only if the member has never run. */
    record_of(member->sim, member->id)->has_lost_log = !machine_of(member)->promise;
    member->sim->join->rules->has_lost_log = true;
}

/* ---- changes, when the leader appends them ---- */

static uint64_t silence_us(const member_t *leader, uint64_t id)
{
    const sim_t *sim = leader->sim;
    uint64_t heard_us = record_of(sim, id)->heard_us[leader->slot];
    uint64_t lead_us = sim->join->rules->lead_us[leader->slot];
    return sim->now_us - (heard_us > lead_us ? heard_us : lead_us);
}

static bool was_heard(const member_t *leader, uint64_t id, uint64_t within_us)
{
    uint64_t heard_us = record_of(leader->sim, id)->heard_us[leader->slot];
    return id == leader->id || (heard_us && leader->sim->now_us - heard_us < within_us);
}

static void check_one_at_a_time(const member_t *leader, const members_t *before)
{
    for (size_t i = 0; join_count_voters(before) < before->voters && i < before->n_members; i++) {
        const entry_of_member_t *entry = before->members[i];
        if (entry->is_managed && entry->learner && !entry->never_votes &&
            was_heard(leader, entry->id, RECENT_US)) {
            sim_fail(leader->sim, "a voter is replaced while %s still waits for a free seat",
                     entry->name);
        }
    }
}

static void check_live_quorum(const member_t *leader, const members_t *after)
{
    size_t live = 0;
    for (size_t i = 0; i < after->n_members; i++) {
        live += !after->members[i]->learner && was_heard(leader, after->members[i]->id, SILENT_US);
    }
    if (live <= join_count_voters(after) / 2) {
        sim_fail(leader->sim, "m%u changes the voters without a live quorum", leader->slot);
    }
}

static void check_policy(const member_t *leader, const members_t *before, const members_t *after)
{
    sim_t *sim = leader->sim;
    bool is_replacement = after->n_members == before->n_members;
    for (size_t i = 0; i < before->n_members; i++) {
        const entry_of_member_t *old = before->members[i];
        const entry_of_member_t *now = join_entry(after, old->id);
        if (!now && silence_us(leader, old->id) < (is_replacement ? SILENT_US : EXPIRY_US)) {
            sim_fail(sim, "%s is removed, but has not been silent for long", old->name);
        }
        if (!now && !old->learner && is_replacement) {
            check_one_at_a_time(leader, before);
        }
        if (now && old->learner && !now->learner &&
            (!was_heard(leader, old->id, SILENT_US) ||
             record_of(sim, old->id)->acknowledged[leader->slot] == 0)) {
            sim_fail(sim, "%s is promoted before it has caught up", old->name);
        }
        if (!old->learner != votes_in(after, old->id)) {
            check_live_quorum(leader, after);
        }
    }
}

static void check_appended(const member_t *leader, const entry_t *entry)
{
    const machine_t *machine = machine_of(leader);
    const bytes_t *earlier_one = join_has_configuration(leader, entry->payload)
                                     ? machine->previous_configuration
                                     : machine->configuration;
    members_t *before = join_configuration_decode(bytes_slice(earlier_one));
    members_t *after = join_configuration_decode(bytes_slice(entry->payload));
    if (after->origin == 0) {
        check_policy(leader, before, after);
    }
    for (size_t i = 0; after->origin != 0 && i < after->n_members; i++) {
        record_of(leader->sim, after->members[i]->id)->is_added_by_operator |=
            !join_entry(before, after->members[i]->id);
    }
    quoral__configuration__free_unpacked(before, NULL);
    quoral__configuration__free_unpacked(after, NULL);
}

/* ---- changes, when they are committed ---- */

static bool share_address(const entry_of_member_t *a, const entry_of_member_t *b)
{
    return strcmp(a->peer_urls[0], b->peer_urls[0]) == 0;
}

static bool is_successor(const entry_of_member_t *old, const entry_of_member_t *added)
{
    return added && !added->never_votes &&
           (old->name[0] ? strcmp(added->name, old->name) == 0 : share_address(old, added));
}

/* A replica that has been given a voter's address may take its seat. */
static bool has_lost_address(const members_t *configuration, const entry_of_member_t *voter)
{
    for (size_t i = 0; i < configuration->n_members; i++) {
        const entry_of_member_t *entry = configuration->members[i];
        if (entry->learner && !entry->never_votes && share_address(entry, voter)) {
            return true;
        }
    }
    return false;
}

static void set_barred(sim_t *sim, const char *name, bool is_barred)
{
    for (size_t i = 0; i < sim->join->count; i++) {
        if (strcmp(sim->join->machines[i].name, name) == 0) {
            sim->join->machines[i].is_barred = is_barred;
        }
    }
}

/* Returns the member that the change adds, or NULL. */
static const entry_of_member_t *check_addition(sim_t *sim, const members_t *before,
                                               const members_t *after)
{
    const entry_of_member_t *added = NULL;
    for (size_t i = 0; i < after->n_members; i++) {
        const entry_of_member_t *entry = after->members[i];
        const entry_of_member_t *old = join_entry(before, entry->id);
        added = old ? added : entry;
        if (old && !old->is_managed && entry->is_managed) {
            sim->counts[COUNT_ADOPTIONS]++;
            set_barred(sim, entry->name, false);
        }
    }
    if (!added || after->origin != 0) {
        return added;
    }
    sim->counts[COUNT_ADMISSIONS]++;
    if (!added->learner) {
        sim_fail(sim, "%s is admitted as a voter", added->name);
    }
    for (size_t i = 0; i < before->n_removed_ids; i++) {
        if (before->removed_ids[i] == added->id) {
            sim_fail(sim, "%s returns with a removed ID", added->name);
        }
    }
    for (size_t i = 0; i < sim->join->count; i++) {
        if (sim->join->machines[i].is_barred &&
            strcmp(sim->join->machines[i].name, added->name) == 0) {
            sim_fail(sim, "%s returns although an operator has removed it", added->name);
        }
    }
    return added;
}

/* Returns whether the member has gained or lost its vote. */
static bool check_member(sim_t *sim, const members_t *before, const members_t *after,
                         const entry_of_member_t *old, const entry_of_member_t *added)
{
    const entry_of_member_t *now = join_entry(after, old->id);
    if (after->origin != 0) {
        if (!now && old->is_managed) {
            sim->counts[COUNT_OPERATOR_REMOVALS]++;
            set_barred(sim, old->name, true);
        }
    } else if (!now) {
        sim->counts[COUNT_REPLACEMENTS] += added != NULL;
        if (!old->learner && !is_successor(old, added)) {
            sim_fail(sim, "the voter %s is removed without a successor", old->name);
        }
    } else if (now->learner && !old->learner) {
        sim->counts[COUNT_DEMOTIONS]++;
        if (join_count_voters(before) + has_lost_address(before, old) <= before->voters) {
            sim_fail(sim, "%s is demoted, although there are not too many voters", old->name);
        }
    } else if (old->learner && !now->learner) {
        sim->counts[COUNT_PROMOTIONS]++;
        if (old->never_votes || !old->is_managed) {
            sim_fail(sim, "%s is promoted, although it must not vote", old->name);
        }
    }
    return !old->learner != votes_in(after, old->id);
}

void join_rules_committed(sim_t *sim)
{
    join_rules_t *self = sim->join->rules;
    members_t *before = self->committed;
    members_t *after =
        join_configuration_decode(bytes_slice(reference_configuration(sim->reference)));
    self->committed = after;
    sim->join->committed_index = reference_index(sim->reference);
    if (!before) {
        return;
    }
    const entry_of_member_t *added = check_addition(sim, before, after);
    size_t changed = added && !added->learner;
    for (size_t i = 0; i < before->n_members; i++) {
        changed += check_member(sim, before, after, before->members[i], added);
    }
    if (changed > 1) {
        sim_fail(sim, "one change affects %zu voters", changed);
    }
    quoral__configuration__free_unpacked(before, NULL);
}

/* ---- messages ---- */

static void note_committed(sim_t *sim, const bytes_t *encoded)
{
    members_t *configuration = join_configuration_decode(bytes_slice(encoded));
    for (size_t i = 0; i < configuration->n_members; i++) {
        record_of(sim, configuration->members[i]->id)->is_committed = true;
    }
    for (size_t i = 0; i < configuration->n_removed_ids; i++) {
        record_of(sim, configuration->removed_ids[i])->is_removed = true;
    }
    quoral__configuration__free_unpacked(configuration, NULL);
}

static void note_lead(const member_t *member)
{
    join_rules_t *self = member->sim->join->rules;
    self->was_led = true;
    self->lead_us[member->slot] = member->sim->now_us;
    for (size_t i = 0; i < self->id_count; i++) {
        self->ids[i].heard_us[member->slot] = self->ids[i].acknowledged[member->slot] = 0;
    }
}

void join_rules_look(member_t *member, actor_id_t to, const msg_t *msg)
{
    machine_t *machine = machine_of(member);
    if (msg->kind == MSG_LEAD && to == ACTOR_REPLICATOR) {
        note_lead(member);
    } else if (msg->kind == MSG_PEERS && msg->u.members.is_committed) {
        note_committed(member->sim, msg->u.members.configuration);
        join_faults_after_change(member);
    } else if (msg->kind == MSG_MEMBERS &&
               !join_has_configuration(member, msg->u.members.configuration)) {
        bytes_unref(&machine->previous_configuration);
        machine->previous_configuration = machine->configuration;
        machine->configuration = bytes_ref(msg->u.members.configuration);
        join_faults_after_change(member);
    }
    if (msg->kind == MSG_MEMBERS) {
        machine->configuration_index = msg->u.members.index;
    }
    for (size_t i = 0; msg->kind == MSG_APPEND_LOG && i < msg->u.append_log.entries.count; i++) {
        const entry_t *entry = &msg->u.append_log.entries.items[i];
        if (entry->type == ENTRY_CONFIGURATION && entry->term == member->leads) {
            check_appended(member, entry);
        }
    }
}

void join_rules_delivered(member_t *member, actor_id_t to, const msg_t *msg)
{
    const peer_msg_t *content =
        msg->kind == MSG_PEER && to == ACTOR_REPLICATOR ? msg->u.peer.content : NULL;
    if (!content || content->term != member->leads ||
        (content->kind != PEER_APPEND_ACK && content->kind != PEER_HB_ACK)) {
        return;
    }
    id_record_t *history = record_of(member->sim, msg->u.peer.member);
    history->heard_us[member->slot] = member->sim->now_us;
    if (content->kind == PEER_APPEND_ACK && content->u.append_ack.ok) {
        history->acknowledged[member->slot] = content->u.append_ack.index;
    }
}
