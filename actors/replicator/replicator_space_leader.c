/* The leader's view of the members' disks. It changes no quorum: a paused voter still counts toward the size of the
 * majority that commits an entry (Raft paper, section 5.3). */
#include <assert.h>

#include "actors/replicator/replicator_state.h"

typedef struct {
    size_t ample, reclaiming, storing, unheard; /* voters */
    bool is_reclaiming;
} census_t;

static census_t count_member(uint64_t state, bool is_voter, bool is_alive)
{
    bool counts = is_voter && is_alive;
    return (census_t){.ample = counts && state == SPACE_AMPLE,
                      .reclaiming = counts && state == SPACE_RECLAIMING,
                      .storing = counts && !space_is_frozen(state),
                      .is_reclaiming = is_alive && state == SPACE_RECLAIMING};
}

static census_t count_follower(const replicator_t *self, const progress_t *follower)
{
    uint64_t state = follower->standing.condition.space;
    bool is_too_early = self->now_us - self->space.listening_us < self->cfg.election_timeout_us;
    bool is_alive = replicator_is_alive(self, follower);
    census_t one = count_member(state, follower->is_voter, is_alive);
    one.unheard = follower->is_voter && !is_alive && is_too_early;
    return one;
}

static space_need_t need_for(const census_t *all, census_t one, size_t quorum)
{
    /* A frozen member's alarm would fail the writes that are only waiting for another member. */
    if (all->ample - one.ample + (one.storing ? 0 : all->reclaiming) >= quorum) {
        return NEED_NONE;
    }
    if (all->unheard > 0) {
        return NEED_UNDECIDED;
    }
    return all->storing - one.storing >= quorum ? NEED_SPACE : NEED_QUORUM;
}

static uint64_t bytes_above(const replicator_t *self, uint64_t index)
{
    return raft_log_bytes_above(&self->log, index) +
           (raft_log_last_index(&self->log) - index) * LIMIT_ENTRY_OVERHEAD_BYTES;
}

/* A paused follower acknowledges nothing to a new leader, but what it has applied is committed. */
static uint64_t held_index(const progress_t *follower)
{
    uint64_t applied = follower->standing.condition.applied;
    return follower->match > applied ? follower->match : applied;
}

/* Entries that have left memory are estimated from what has been appended since the last heartbeat. */
static uint64_t missing_bytes(const replicator_t *self, const progress_t *follower)
{
    /* A follower that reports space may still have too little for a snapshot. It is told between two attempts, when
     * no partial copy is growing on its disk. */
    bool has_snapshot_failed = self->now_us < follower->snapshot_retry_us;
    if (!space_is_full(follower->standing.condition.space) && !has_snapshot_failed) {
        return SPACE_MISSING_UNKNOWN;
    }
    uint64_t held = held_index(follower);
    if (held >= self->commit) {
        return 0;
    }
    if (held >= self->log.base_index) {
        return bytes_above(self, held) - bytes_above(self, self->commit);
    }
    if (!replicator_can_send_after(self, follower, held)) {
        return SPACE_MISSING_SNAPSHOT;
    }
    uint64_t sum = follower->space.missing_bytes + self->lagging.appended_bytes -
                   follower->space_sample.appended_bytes;
    uint64_t acked = follower->acked_bytes - follower->space_sample.acked_bytes;
    bool is_known =
        follower->space_sample.now_us && follower->space.missing_bytes < SPACE_MISSING_UNKNOWN;
    return !is_known ? SPACE_MISSING_UNKNOWN : sum > acked ? sum - acked : 1;
}

static space_need_t need_of_follower(const replicator_t *self, const census_t *all,
                                     const progress_t *follower)
{
    /* A decision replaces all that the previous leader has said. Without the follower's position, it could not say
     * that a snapshot is needed, and a frozen follower would resume without the space for one. */
    if (!follower->was_heard) {
        return NEED_UNDECIDED;
    }
    /* A replica has no vote to keep a reserve for, so it serves its clients for as long as it can. One that needs a
     * snapshot cannot, and must wait until that fits. */
    if (!follower->is_voter && replicator_is_managed(self)) {
        return missing_bytes(self, follower) == SPACE_MISSING_SNAPSHOT ? NEED_NONE : NEED_ALWAYS;
    }
    return need_for(all, count_follower(self, follower),
                    configuration_quorum(&self->configuration));
}

void replicator_decide_needs(replicator_t *self)
{
    assert(self->lead != 0);
    own_space_t *space = &self->space;
    /* After its own stall, all followers look silent, and a full one would be told to raise the alarm. */
    bool was_stalled = self->now_us - space->decided_us > self->cfg.election_timeout_us / 2;
    space->decided_us = self->now_us;
    if (space->term != self->lead || was_stalled) {
        space->term = self->lead;
        space->listening_us = self->now_us;
    }
    const census_t own = count_member(space->state, replicator_is_voter(self), true);
    census_t all = own;
    for (size_t i = 0; i < self->follower_count; i++) {
        census_t one = count_follower(self, &self->followers[i]);
        all.ample += one.ample;
        all.reclaiming += one.reclaiming;
        all.storing += one.storing;
        all.unheard += one.unheard;
        all.is_reclaiming |= one.is_reclaiming;
    }
    size_t quorum = configuration_quorum(&self->configuration);
    space->majority_has_space =
        self->follower_count > 0 && all.ample >= quorum && !all.is_reclaiming;
    replicator_hear_space(self, (peer_space_t){.need = need_for(&all, own, quorum)});
    for (size_t i = 0; i < self->follower_count; i++) {
        self->followers[i].need = need_of_follower(self, &all, &self->followers[i]);
    }
}

/* Returns by how many the running voters that are not frozen exceed the quorum, which may be negative. */
static long spare_voters(replicator_t *self, const configuration_t *members, bool *has_frozen)
{
    long spare = -(long)configuration_quorum(members);
    for (size_t i = 0; i < members->count; i++) {
        const configuration_member_t *member = &members->members[i];
        const progress_t *follower = replicator_find_follower(self, member->id);
        bool is_running =
            follower ? replicator_is_alive(self, follower) : member->id == self->cfg.member_id;
        bool is_frozen = follower && space_is_frozen(follower->standing.condition.space);
        spare += !member->learner && is_running && !is_frozen;
        *has_frozen |= !member->learner && is_frozen;
    }
    return spare;
}

/* A configuration takes effect when it is appended (Raft dissertation, 4.1), so one without a working quorum cannot be
 * undone. The gateways check which voters are connected, but only the leader knows their disks. A change that makes
 * nothing worse, such as the removal of a frozen voter, is allowed. */
bool replicator_would_need_frozen(replicator_t *self, const bytes_t *encoded)
{
    assert(self->lead != 0);
    configuration_t next = {0};
    int rc = configuration_decode(&next, bytes_slice(encoded));
    assert(rc == 0); /* membership_edit has validated it */
    bool has_frozen = false;
    long before = spare_voters(self, &self->configuration, &has_frozen);
    long after = spare_voters(self, &next, &has_frozen);
    configuration_deinit(&next);
    return has_frozen && after < 0 && after < before;
}

void replicator_serve_full(replicator_t *self, progress_t *follower, outbox_t *out)
{
    assert(self->lead != 0);
    const peer_condition_t *condition = &follower->standing.condition;
    follower->space = (peer_space_t){.need = follower->need,
                                     .missing_bytes = missing_bytes(self, follower),
                                     .store_bytes = replicator_store_bytes(self)};
    follower->space_sample =
        (catch_up_sample_t){self->now_us, self->lagging.appended_bytes, follower->acked_bytes};
    if (!space_is_frozen(condition->space) || follower->state == PROGRESS_SNAPSHOT) {
        return;
    }
    /* The entries may fit into its reserve when a snapshot does not. Writes are not slowed for it. */
    bool may_fit = follower->space.missing_bytes < LIMIT_DISK_RESERVE;
    follower->keep_from = may_fit ? held_index(follower) + 1 : 0;
    follower->progress_us = self->now_us;
    catch_up_reset(&follower->catch_up, follower->space_sample);
    if (condition->space == SPACE_WANTS_SNAPSHOT && self->now_us >= follower->repair_after_us) {
        replicator_send_snapshot(self, follower, out);
    }
}
