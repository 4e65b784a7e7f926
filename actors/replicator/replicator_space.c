/* Connects space_rule.h to this member's disk and log. A follower may ignore any append, because the leader repeats
 * it, and may learn of a commit late (Raft paper, section 5.3). Its votes are not affected. */
#include "actors/replicator/replicator_state.h"

enum {
    MEASURE_US = 10000, /* at most; an idle member measures with each heartbeat */
    /* Writes are fast if they amount to a quarter of the reserve within this time. Slower ones leave a compaction
     * enough time before the disk is full. */
    FAST_WRITES_US = 10000000,
    /* Members that share a disk all report it as full within this many heartbeats. */
    REPORT_HEARTBEATS = 4
};

static uint64_t gauge(const replicator_t *self, actor_id_t actor, metric_t metric)
{
    return self->cfg.all_metrics ? metrics_get(&self->cfg.all_metrics[actor], metric) : 0;
}

static uint64_t wal_spare_bytes(const replicator_t *self)
{
    const metrics_t *all = self->cfg.all_metrics;
    return all ? atomic_load(&all[ACTOR_WAL_WRITER].wal_spare_bytes) : 0;
}

uint64_t replicator_store_bytes(const replicator_t *self)
{
    return gauge(self, ACTOR_MAINTENANCE, METRIC_STORE_USED);
}

static void measure(replicator_t *self)
{
    own_space_t *space = &self->space;
    space->measured_us = self->now_us;
    /* Each call returns the measurement that the previous one started. Newer allocations still count as free there. */
    space->spare_bytes = space->next_spare_bytes;
    space->next_spare_bytes = wal_spare_bytes(self);
    space->disk = self->cfg.disk(self->cfg.disk_context);
    uint64_t wal_bytes = gauge(self, ACTOR_WAL_WRITER, METRIC_WAL_BYTES);
    bool is_fast = wal_bytes - space->wal_bytes > space->disk.reserve / 4;
    if (is_fast) {
        space->fast_until_us = self->now_us + FAST_WRITES_US;
    }
    if (is_fast || self->now_us - space->wal_us >= FAST_WRITES_US) {
        space->wal_bytes = wal_bytes;
        space->wal_us = self->now_us;
    }
}

/* A new leader needs one election timeout to decide. */
static bool has_just_frozen(const replicator_t *self)
{
    return self->now_us - self->space.serving_us < 2 * self->cfg.election_timeout_us;
}

static bool have_all_reported(const replicator_t *self)
{
    return self->now_us - self->space.serving_us >= REPORT_HEARTBEATS * self->cfg.heartbeat_us;
}

static space_facts_t gather_facts(const replicator_t *self)
{
    const own_space_t *space = &self->space;
    bool is_behind = self->behind.rule.is_behind;
    uint64_t wal_free_bytes = gauge(self, ACTOR_WAL_WRITER, METRIC_WAL_FREE);
    /* The spare may have become the current segment since the measurement. */
    uint64_t spare_bytes = wal_spare_bytes(self);
    spare_bytes = spare_bytes < space->spare_bytes ? spare_bytes : space->spare_bytes;
    return (space_facts_t){.disk = space->disk,
                           .store_bytes = replicator_store_bytes(self),
                           .wal_free_bytes = wal_free_bytes,
                           .wal_spare_bytes = spare_bytes,
                           .unapplied_bytes = self->unapplied_bytes,
                           .leader = space->leader,
                           .is_leader = self->lead != 0,
                           .is_behind = is_behind,
                           .may_reclaim = self->cfg.compacts_when_full && !is_behind &&
                                          space->ample_us < space->fast_until_us &&
                                          self->now_us - space->ample_us < SPACE_RECLAIM_US,
                           .has_just_frozen = has_just_frozen(self)};
}

static void change_state(replicator_t *self, space_state_t state, outbox_t *out)
{
    own_space_t *space = &self->space;
    bool is_frozen = space_is_frozen(state);
    if (is_frozen != space_is_frozen(space->state)) {
        outbox_log(out, is_frozen ? LEVEL_WARN : LEVEL_INFO,
                   is_frozen ? "paused replication to this member, because its disk is full"
                             : "resumed replication to this member",
                   LOG_FIELDS(log_u64("free-bytes", disk_capacity_free(space->disk)),
                              log_u64("reserve-bytes", space->disk.reserve)));
        self->members_due = true; /* the election actor lets other members campaign first */
        space->is_flush_due = is_frozen;
    }
    space->state = state;
    self->heartbeat_ack_due |= self->leader != 0;
    metrics_set(self->metrics, METRIC_DISK_FROZEN, is_frozen);
}

void replicator_check_space(replicator_t *self, outbox_t *out)
{
    own_space_t *space = &self->space;
    if (!self->cfg.disk) {
        return;
    }
    if (!space->has_decision) { /* a member that starts with a full disk may have missed a lot */
        space->leader.need = replicator_is_quorum(self) ? NEED_ALWAYS : NEED_NONE;
    }
    if (space->state == SPACE_UNKNOWN || self->now_us - space->measured_us >= MEASURE_US) {
        measure(self);
    }
    if (self->lead) {
        replicator_decide_needs(self);
    }
    space_facts_t facts = gather_facts(self);
    space_state_t state = space_rule_next(space->state, &facts);
    if (state != space->state) {
        change_state(self, state, out);
    }
    metrics_set(self->metrics, METRIC_DISK_LACKING,
                space_is_frozen(state) ? space_rule_lacking_bytes(&facts) : 0);
    space->ample_us = state == SPACE_AMPLE ? self->now_us : space->ample_us;
    if (!space->has_decision || !(space_is_frozen(state) || replicator_lacks_space_to_lead(self))) {
        space->serving_us = self->now_us;
    }
    self->is_to_hand_over |= replicator_lacks_space_to_lead(self) && have_all_reported(self);
    if (space->is_flush_due && outbox_room(out, ACTOR_APPLIER)) {
        space->is_flush_due = false;
        msg_t *msg = msg_new(MSG_DISK_FULL);
        outbox_put(out, ACTOR_APPLIER, &msg);
    }
}

static bool waits_for_snapshot(const replicator_t *self)
{
    const own_space_t *space = &self->space;
    return space_is_frozen(space->state) && space->leader.missing_bytes == SPACE_MISSING_SNAPSHOT &&
           self->commit == space->commit_then;
}

void replicator_hear_space(replicator_t *self, peer_space_t space)
{
    if (space.need == NEED_UNDECIDED) {
        return;
    }
    /* A new leader learns that entries have left its WAL only when it tries to read them. That attempt can cost this
     * member half of its reserve, which is worthwhile only if the cluster needs it. */
    if (space.need == NEED_NONE && space.missing_bytes == SPACE_MISSING_UNKNOWN &&
        waits_for_snapshot(self)) {
        space.missing_bytes = SPACE_MISSING_SNAPSHOT;
    }
    /* The leader repeats that a snapshot is needed until it has heard of the installation. */
    if (self->space.leader.missing_bytes != SPACE_MISSING_SNAPSHOT) {
        self->space.commit_then = self->commit;
    }
    self->space.leader = space;
    self->space.has_decision = true;
}

/* The writes that this member has already forwarded get their results, if the reserve allows it. */
static bool may_finish_writes(const replicator_t *self)
{
    space_facts_t facts = gather_facts(self);
    return facts.has_just_frozen && self->space.ample_us != 0 &&
           space_rule_can_finish_writes(&facts);
}

bool replicator_is_frozen(const replicator_t *self)
{
    return space_is_frozen(self->space.state) &&
           !(self->forwarded.count > 0 && may_finish_writes(self));
}

/* The leader keeps sending entries for as long as this member may need them to finish a write. */
space_state_t replicator_reported_space(const replicator_t *self)
{
    bool is_finishing = space_is_paused(self->space.state) && may_finish_writes(self);
    return is_finishing ? SPACE_LOG_ONLY : self->space.state;
}

bool replicator_has_space_for(const replicator_t *self, const entries_t *entries)
{
    if (!replicator_is_frozen(self)) {
        return true;
    }
    space_facts_t facts = gather_facts(self);
    uint64_t count = raft_log_last_index(&self->log) - self->durable + entries->count;
    uint64_t bytes = raft_log_bytes_above(&self->log, self->durable) + entries->bytes +
                     count * LIMIT_ENTRY_OVERHEAD_BYTES;
    return self->space.state == SPACE_LOG_ONLY && space_rule_can_log(&facts, bytes);
}

bool replicator_lacks_space_to_forward(const replicator_t *self, actor_id_t from)
{
    return space_is_frozen(self->space.state) && !may_finish_writes(self) &&
           from != ACTOR_MAINTENANCE;
}

bool replicator_lacks_space_to_lead(const replicator_t *self)
{
    return self->lead && self->space.state == SPACE_BORROWING &&
           self->space.leader.need == NEED_NONE;
}

/* An empty member needs a majority of the others to readmit it. An only founder would start a second cluster. */
static bool would_reset_help(const replicator_t *self)
{
    space_facts_t facts = gather_facts(self);
    return self->cfg.uses_join && self->cfg.founder_count > 1 && replicator_is_managed(self) &&
           facts.leader.need == NEED_NONE && space_rule_fits_if_emptied(&facts);
}

void replicator_report_space(const replicator_t *self, behind_t *report)
{
    const own_space_t *space = &self->space;
    report->others_have_space = space->leader.need == NEED_NONE && space->state != SPACE_RECLAIMING;
    report->majority_has_space = self->lead && space->majority_has_space;
    if (space_is_frozen(space->state)) {
        report->cause = BEHIND_FULL;
        report->is_sustained = true;
        report->would_reset_help = would_reset_help(self);
        /* In an idle cluster it misses nothing, but still takes no writes. */
        report->is_timed_out |= self->now_us - space->serving_us >=
                                REQUEST_TIMEOUT_BASE_US + 2 * self->cfg.election_timeout_us;
    }
}
