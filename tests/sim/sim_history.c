/* --lost-history: while some members are down, a bare majority commits writes. One of its disks is rolled back, and the
 * rest of it (the witnesses) goes away. The others write a new history, often in a term that was used before. Then the
 * witnesses return. Rules:
 *
 *     1. A witness gets no read index while it has the lost history. It wins no election either, unless a clock that
 *        was set back hides the contradiction from the voters. After such an election, nothing more is checked.
 *     2. It reports the conflict. If the leader no longer knows how the new history began, it may instead install a
 *        snapshot and keep its old store.
 *     3. A witness whose lost entries were not committed replaces them, and reports nothing.
 *     4. The new majority keeps running and committing, and everything that is applied belongs to its history.
 *     5. In runs without an accident, no member even suspects another history.
 *
 * The other checkers assume a single history, so they are off. Requests go straight to the replicators. */
#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "actors/replicator/replicator.h"
#include "base/buf.h"
#include "base/encoding/crc32c.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/raft_log/operations.h"
#include "tests/sim/sim.h"
#include "tests/support/generations_memory.h"

enum { ENTRIES_MAX = 4096, POLL_US = 20000, PATIENCE_US = 60000000, FREEZE_US = 30000000 };

typedef enum { AWAY_CRASHED, AWAY_PARTITIONED, AWAY_FROZEN, AWAY_KINDS } absence_t;

typedef struct {
    bool is_witness, is_away, has_lost_history, is_in_conflict;
    uint64_t commit;     /* the last entry that it has delivered or installed */
    uint64_t generation; /* of the store with the lost history */
} participant_t;

struct lost_history {
    sim_t *sim;
    participant_t members[SIM_MEMBERS_MAX];
    member_t *elected; /* the last winner of an election */
    uint64_t elected_term;
    uint64_t writes;
    bool is_rolled_back;
    unsigned new_leaders;
    uint64_t lost_ms, new_ms;        /* the latest timestamps, up to the return of the witnesses */
    uint64_t new_term, first_new_ms; /* of the first new leader, which keeps that entry's mark */
    bool have_returned;
    bool is_undetectable;            /* the members may lack the evidence, so the rules are off */
    uint32_t checksums[ENTRIES_MAX]; /* of the new history, by index */
};

/* ---- rules ---- */

void history_check_line(const member_t *member, const char *text)
{
    const lost_history_t *self = member->sim->history;
    bool may_differ = member->sim->accident || (self && self->is_rolled_back);
    if (!may_differ && strcmp(text, REPLICATOR_OTHER_HISTORY) == 0) {
        sim_fail(member->sim, "m%u suspects another history, but there is only one", member->slot);
    }
}

static void check_committed(lost_history_t *self, const member_t *member, const entry_t *entry)
{
    participant_t *state = &self->members[member->slot];
    state->commit = entry->index;
    bool is_lost = !self->is_rolled_back || state->has_lost_history;
    uint64_t *latest_ms = is_lost ? &self->lost_ms : &self->new_ms;
    if (entry->time_ms > *latest_ms && !self->have_returned) {
        *latest_ms = entry->time_ms;
    }
    if (is_lost) {
        return;
    }
    if (entry->term == self->new_term && self->first_new_ms == 0) {
        self->first_new_ms = entry->time_ms;
    }
    assert(entry->index < ENTRIES_MAX);
    slice_t payload = bytes_slice(entry->payload);
    uint32_t checksum = crc32c((uint32_t)entry->term << 1, payload.data, payload.len) | 1;
    if (self->checksums[entry->index] && self->checksums[entry->index] != checksum) {
        sim_fail(self->sim, "m%u applies entry %" PRIu64 " of another history", member->slot,
                 entry->index);
    }
    self->checksums[entry->index] = checksum;
}

static void check_elected(lost_history_t *self, member_t *member, uint64_t term)
{
    const participant_t *state = &self->members[member->slot];
    if (state->has_lost_history && self->new_ms > self->lost_ms) {
        sim_fail(self->sim, "m%u wins an election with the lost history", member->slot);
    }
    self->is_undetectable = state->has_lost_history;
    self->elected = member;
    if (self->is_rolled_back && self->new_leaders++ == 0) {
        self->new_term = term;
    }
}

void history_look(member_t *member, actor_id_t to, const msg_t *msg)
{
    lost_history_t *self = member->sim->history;
    participant_t *state = &self->members[member->slot];
    if (self->is_undetectable) {
        return;
    }
    if (msg->kind == MSG_COMMITTED) {
        for (size_t i = 0; i < msg->u.committed.entries.count; i++) {
            check_committed(self, member, &msg->u.committed.entries.items[i]);
        }
    } else if (msg->kind == MSG_PEER && to == ACTOR_REPLICATOR && state->is_witness) {
        /* A restarted leader has no fingerprint for the entry before the first one in its memory. */
        const peer_msg_t *content = msg->u.peer.content;
        self->is_undetectable = content->kind == PEER_APPEND && self->new_leaders > 1 &&
                                content->u.append.prev_fingerprint.time_ms == 0;
    } else if (msg->kind == MSG_LEAD) {
        self->elected_term = msg->u.term.term;
        check_elected(self, member, msg->u.term.term);
    } else if (msg->kind == MSG_READ_AT) {
        if (state->has_lost_history && msg->u.read.read_id == UINT64_MAX) {
            sim_fail(self->sim, "m%u may read from the lost history", member->slot);
        }
    } else if (msg->kind == MSG_SNAP_INSTALLED) {
        if (state->has_lost_history && self->new_leaders == 1 &&
            self->first_new_ms > self->lost_ms) {
            sim_fail(self->sim, "a snapshot replaces the lost history of m%u", member->slot);
        }
        state->has_lost_history = false;
        state->commit = msg->u.snap.index;
    } else if (msg->kind == MSG_CONFLICT && to == ACTOR_PEER) {
        if (!state->has_lost_history) {
            sim_fail(self->sim, "m%u stops serving without a lost history", member->slot);
        }
        state->is_in_conflict = true;
    }
}

/* ---- requests ---- */

static void ask(member_t *member, msg_t *msg)
{
    msg->from = ACTOR_MAINTENANCE;
    if (member->up && member->paused_until_us <= member->sim->now_us) {
        member_step(member, ACTOR_REPLICATOR, msg);
        member_step(member, ACTOR_REPLICATOR, NULL);
    }
    msg_free(&msg);
}

static void propose(lost_history_t *self, member_t *member)
{
    char key[24];
    snprintf(key, sizeof key, "%" PRIu64, ++self->writes);
    buf_t put = {0};
    buf_t request = {0};
    buf_field_bytes(&put, PB_PUT_REQUEST_KEY, slice_str(key));
    buf_field_bytes(&request, OP_PUT, buf_slice(&put));
    msg_t *msg = msg_new(MSG_PROPOSE);
    msg->u.propose = (msg_propose_t){.items = xcalloc(1, sizeof(proposal_t)), .count = 1};
    msg->u.propose.items[0] = (proposal_t){.req_id = UINT64_MAX, .payload = buf_bytes(&request)};
    buf_deinit(&put);
    buf_deinit(&request);
    ask(member, msg);
}

/* Meanwhile, the witnesses that have returned ask for read indexes. */
static void pass_time(lost_history_t *self, uint64_t micros)
{
    sim_t *sim = self->sim;
    for (uint64_t end_us = sim->now_us + micros; sim->now_us < end_us;) {
        for (size_t i = 0; i < sim->member_count; i++) {
            if (self->members[i].has_lost_history && !self->members[i].is_away) {
                msg_t *msg = msg_new(MSG_READ);
                msg->u.read.read_id = UINT64_MAX;
                ask(&sim->members[i], msg);
            }
        }
        for (uint64_t next_us = sim->now_us + POLL_US; sim->now_us < next_us && sim_step(sim);) {
        }
    }
}

/* Returns a member that has neither reached the index nor reported a conflict, or NULL. */
static const member_t *find_straggler(const lost_history_t *self, uint64_t index)
{
    for (size_t i = 0; i < self->sim->member_count; i++) {
        const participant_t *state = &self->members[i];
        if (!self->is_undetectable && !state->is_away && !state->is_in_conflict &&
            (state->commit < index || state->has_lost_history)) {
            return &self->sim->members[i];
        }
    }
    return NULL;
}

static void commit_writes(lost_history_t *self, uint64_t count)
{
    sim_t *sim = self->sim;
    uint64_t end_us = sim->now_us + PATIENCE_US;
    while (!self->elected && sim->now_us < end_us) {
        pass_time(self, POLL_US);
    }
    pass_time(self, ELECTION_US);
    if (!self->elected) {
        sim_fail(sim, "no leader is elected");
    }
    uint64_t index = self->members[self->elected->slot].commit + count;
    for (const member_t *late; (late = find_straggler(self, index)) != NULL;) {
        if (sim->now_us >= end_us) {
            sim_fail(sim, "m%u neither catches up nor reports a conflict", late->slot);
        }
        /* Without later timestamps, the contradiction may show only once the logs overlap. */
        bool needs_overlap = self->have_returned && self->new_ms <= self->lost_ms;
        if (self->members[self->elected->slot].commit < index || needs_overlap) {
            propose(self, self->elected);
        }
        pass_time(self, POLL_US);
    }
}

/* ---- the accident ---- */

/* Stops at the step in which the next leader is elected. */
static void force_election(lost_history_t *self)
{
    sim_t *sim = self->sim;
    member_t *leader = self->elected;
    leader->paused_until_us = sim->now_us + 3 * ELECTION_US;
    uint64_t step_down_us = leader->paused_until_us + HEARTBEAT_US;
    self->elected = NULL;
    for (uint64_t end_us = sim->now_us + PATIENCE_US; !self->elected;) {
        if (sim->now_us >= step_down_us) { /* the others have no quorum without it, so it has stayed */
            step_down_us = UINT64_MAX;
            msg_t *msg = msg_new(MSG_STEP_DOWN);
            msg->u.term.term = self->elected_term;
            ask(leader, msg);
        }
        if (sim->now_us >= end_us || !sim_step(sim)) {
            sim_fail(sim, "no leader is elected");
        }
    }
}

static void partition(sim_t *sim, uint32_t slot, bool is_cut)
{
    for (uint32_t other = 0; other < sim->member_count; other++) {
        network_cut(sim->network, slot, other, is_cut);
        network_cut(sim->network, other, slot, is_cut);
    }
}

static member_t *pick_follower(lost_history_t *self)
{
    for (;;) {
        member_t *member = &self->sim->members[sim_below(self->sim, self->sim->member_count)];
        if (member->up && member != self->elected) {
            return member;
        }
    }
}

/* Returns whether the entries were committed. */
static bool write_lost_history(lost_history_t *self)
{
    sim_t *sim = self->sim;
    bool should_commit = sim_chance(sim, 750);
    const participant_t *first_leader = &self->members[self->elected->slot];
    uint64_t shared_commit = first_leader->commit;
    for (size_t i = 0; i < sim->member_count / 2; i++) {
        member_t *behind = pick_follower(self);
        member_crash(behind, CRASH_PROCESS);
        self->members[behind->slot].is_away = true;
    }
    for (uint64_t terms = should_commit ? sim_below(sim, 4) : 1; terms > 0; terms--) {
        force_election(self);
    }
    uint64_t count = 3 + sim_below(sim, 40);
    /* Before it steps down, the leader may commit an entry that no client has proposed. */
    if (should_commit || first_leader->commit > shared_commit) {
        commit_writes(self, count);
        pass_time(self, ELECTION_US);
        commit_writes(self, 1); /* takes the commit index to the disks */
        return true;
    }
    partition(sim, self->elected->slot, true);
    pass_time(self, HEARTBEAT_US);
    while (count-- > 0) {
        propose(self, self->elected);
    }
    pass_time(self, HEARTBEAT_US);
    return false;
}

static void send_away(member_t *witness)
{
    sim_t *sim = witness->sim;
    partition(sim, witness->slot, true);
    absence_t absence = (absence_t)sim_below(sim, AWAY_KINDS);
    if (absence == AWAY_CRASHED) {
        member_crash(witness, CRASH_PROCESS);
    } else if (absence == AWAY_FROZEN) {
        /* The clock of a suspended VM stands still, so a leader does not notice the pause. */
        witness->paused_until_us = sim->now_us + FREEZE_US;
        witness->clock_offset_us -= FREEZE_US;
    }
}

/* The old copy is the one that the member was created with. */
static void roll_back(lost_history_t *self, bool is_committed)
{
    sim_t *sim = self->sim;
    member_t *victim = pick_follower(self);
    sim_trace(sim, "m%u IS ROLLED BACK", victim->slot);
    member_destroy(victim);
    member_create(victim, reference_configuration(sim->reference), false);
    victim->options.pre_vote = true; /* or it could repeat the first term, before any timestamp */
    for (size_t i = 0; i < sim->member_count; i++) {
        member_t *member = &sim->members[i];
        self->members[i] = (participant_t){.is_witness = member->up,
                                           .is_away = member->up,
                                           .has_lost_history = member->up && is_committed,
                                           .generation = generations_current(member->generations)};
        if (member->up) {
            send_away(member);
        }
    }
    /* Frames that are still in flight must not reach the new majority. */
    sim_schedule(sim, HEARTBEAT_US, (occurrence_t){.kind = EVENT_BURST, .life = UINT32_MAX});
    for (uint64_t end_us = sim->now_us + HEARTBEAT_US; sim->now_us < end_us && sim_step(sim);) {
    }
    self->is_rolled_back = true;
}

static void restart_majority(lost_history_t *self)
{
    self->elected = NULL;
    for (size_t i = 0; i < self->sim->member_count; i++) {
        member_t *member = &self->sim->members[i];
        if (!self->members[i].is_witness) {
            if (member->up) {
                member_crash(member, CRASH_PROCESS);
            }
            member_start(member);
        }
    }
}

static void bring_back_witnesses(lost_history_t *self)
{
    sim_t *sim = self->sim;
    for (uint32_t i = 0; i < sim->member_count; i++) {
        while (sim->members[i].paused_until_us > sim->now_us + HEARTBEAT_US) {
            pass_time(self, POLL_US);
        }
    }
    sim_trace(sim, "THE WITNESSES RETURN: lost until %" PRIu64 " ms, new from %" PRIu64 " ms",
              self->lost_ms, self->first_new_ms);
    self->have_returned = true;
    for (uint32_t i = 0; i < sim->member_count; i++) {
        partition(sim, i, false);
        self->members[i].is_away = false;
        if (!sim->members[i].up) {
            member_start(&sim->members[i]);
            /* Without a committed entry in memory, a witness has only its term to compare. */
            const wal_recovered_t *log = &sim->members[i].bounded;
            self->is_undetectable |= log->commit <= log->evicted.index;
        }
    }
}

static void check_kept(const lost_history_t *self)
{
    for (uint32_t i = 0; i < self->sim->member_count; i++) {
        const participant_t *state = &self->members[i];
        const generations_t *stores = self->sim->members[i].generations;
        if (state->is_witness && generations_current(stores) != state->generation &&
            !generations_memory_is_kept(stores, state->generation)) {
            sim_fail(self->sim, "m%u has deleted the lost history", i);
        }
    }
}

/* Voids the events of the clients, the operator and the nemesis. */
static void take_over(sim_t *sim)
{
    clients_stop(sim->clients);
    for (size_t i = 0; i < sim->member_count; i++) {
        member_crash(&sim->members[i], CRASH_PROCESS);
    }
    for (size_t i = 0; i < sim->heap_count; i++) {
        occurrence_t *event = &sim->heap[i];
        event->kind = event->p ? event->kind : EVENT_BURST;
        event->slot = 0;
        event->life = UINT32_MAX;
    }
}

void history_options(sim_options_t *options)
{
    options->members = options->members == 5 ? 5 : 3;
    options->old_permille = 0;
    options->corrupt_check_us = 0;
    options->has_lost_history = true;
}

void history_run(sim_t *sim)
{
    lost_history_t self = {.sim = sim};
    take_over(sim);
    sim->history = &self;
    restart_majority(&self);
    commit_writes(&self, 5);
    commit_writes(&self, 1);
    pass_time(&self, 2 * ELECTION_US);

    bool is_committed = write_lost_history(&self);
    roll_back(&self, is_committed);
    restart_majority(&self);
    commit_writes(&self, 1 + sim_below(sim, sim_chance(sim, 500) ? 10 : 100));
    if (sim_chance(sim, 250)) {
        restart_majority(&self);
    }
    commit_writes(&self, 2);

    bring_back_witnesses(&self);
    if (!self.is_undetectable && sim_chance(sim, 300)) {
        force_election(&self);
    }
    commit_writes(&self, 1);
    commit_writes(&self, 1);
    if (is_committed && !self.is_undetectable) {
        pass_time(&self, ELECTION_US);
        check_kept(&self);
    }
    sim->history = NULL;
}
