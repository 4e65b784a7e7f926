/* The log's way to the disk. A record says "replace everything from `first` on"
 * (docs/internals/consensus.md, rule 4 and "An append"); its lsn, never an index, tells what has become durable. */
#include <assert.h>

#include "actors/replicator/replicator_state.h"
#include "base/xalloc.h"
#include "messages/limits.h"

void replicator_append(replicator_t *self, const entry_t *entry)
{
    assert(self->open == self->fence && entry->term > 0 && entry->term <= self->open); /* S7 */
    assert(self->lead == 0 || entry->term == self->lead);
    assert(!replicator_is_marking(self));
    raft_log_append(&self->log, entry);
    replicator_note_time(self, entry->time_ms);
    self->unapplied_bytes += bytes_len(entry->payload);
    if (entry->type == ENTRY_CONFIGURATION) {
        replicator_adopt_configuration(self);
    }
}

void replicator_cut(replicator_t *self, uint64_t from)
{
    assert(from > self->commit && self->commit >= self->delivered); /* S2 */
    assert(self->lead == 0); /* Raft paper, figure 3, Leader Append-Only */
    assert(from > self->match);
    assert(!replicator_is_marking(self));
    uint64_t configuration = raft_log_configuration(&self->log)->index;
    self->unapplied_bytes -= raft_log_bytes_above(&self->log, from - 1);
    raft_log_cut(&self->log, from);
    self->durable = self->durable < from ? self->durable : from - 1;
    self->written = self->written < from ? self->written : from - 1;
    for (size_t i = 0; i < self->inflight_count; i++) {
        inflight_t *record = &self->inflight[i];
        record->is_superseded |= !record->is_mark && record->last_index >= from;
    }
    if (raft_log_configuration(&self->log)->index != configuration) {
        replicator_adopt_configuration(self);
    }
}

void replicator_push_inflight(replicator_t *self, bool is_mark)
{
    self->inflight = xgrow(self->inflight, &self->inflight_capacity, self->inflight_count + 1,
                           sizeof *self->inflight);
    self->inflight[self->inflight_count++] = (inflight_t){
        .lsn = self->lsn, .last_index = self->written, .sent_us = self->now_us, .is_mark = is_mark};
}

static void send_append_log(replicator_t *self, outbox_t *out)
{
    msg_t *msg = msg_new(MSG_APPEND_LOG);
    msg_append_log_t *record = &msg->u.append_log;
    record->lsn = ++self->lsn;
    record->first = self->written + 1;
    record->commit = self->commit;
    uint64_t last = raft_log_last_index(&self->log);
    while (self->written < last && record->entries.count < LIMIT_APPEND_ENTRIES &&
           record->entries.bytes < LIMIT_APPEND_BYTES) {
        entries_append(&record->entries, raft_log_at(&self->log, ++self->written));
    }
    replicator_push_inflight(self, false);
    outbox_put(out, ACTOR_WAL_WRITER, &msg);
}

void replicator_write_log(replicator_t *self, outbox_t *out)
{
    while (self->written < raft_log_last_index(&self->log) && outbox_room(out, ACTOR_WAL_WRITER)) {
        send_append_log(self, out);
    }
}

void replicator_on_log_durable(replicator_t *self, const msg_log_durable_t *notice, outbox_t *out)
{
    assert(notice->lsn <= self->lsn);
    size_t done = 0;
    for (; done < self->inflight_count && self->inflight[done].lsn <= notice->lsn; done++) {
        const inflight_t *record = &self->inflight[done];
        if (record->is_mark) {
            replicator_marked(self);
        } else if (!record->is_superseded) {
            assert(record->last_index >= self->durable);
            self->durable = record->last_index;
        }
    }
    assert(self->durable <= self->written);
    self->inflight_count -= done;
    memmove(self->inflight, self->inflight + done, self->inflight_count * sizeof *self->inflight);
    if (self->stalled) {
        self->stalled = false;
        msg_t *msg = msg_new(MSG_DISK_OK);
        outbox_put(out, ACTOR_ELECTION, &msg);
    }
    if (self->lead) {
        replicator_advance_commit(self);
    } else {
        self->ack_due |= self->leader != 0 && self->match > 0;
    }
}

static void report_stall(replicator_t *self, outbox_t *out)
{
    if (self->stalled || self->inflight_count == 0) {
        return;
    }
    uint64_t age_us = self->now_us - self->inflight[0].sent_us;
    if (age_us >= self->cfg.election_timeout_us) {
        self->stalled = true;
        msg_t *msg = msg_new(MSG_DISK_STALL);
        msg->u.stall.age_us = age_us;
        outbox_put(out, ACTOR_ELECTION, &msg);
        outbox_log(out, LEVEL_WARN, "the disk of the write-ahead log is slow",
                   LOG_FIELDS(log_u64("oldest-write-age-us", age_us)));
    }
}

/* A leader can commit without its own disk (Raft dissertation, 10.2.1), but it applies nothing meanwhile, and its
 * heartbeats prevent an election. An election helps only if the other disks work. If all disks pause together, it would
 * only fail the pending writes and restart every lease's TTL. The heartbeat timer repeats this check. */
static void step_down_if_overtaken(replicator_t *self, outbox_t *out)
{
    assert(self->lead != 0);
    if (self->durable >= self->majority_index) {
        self->majority_index = replicator_quorum_match(self);
        self->majority_us = self->now_us;
    } else if (self->stalled && self->now_us - self->majority_us >= self->cfg.election_timeout_us) {
        outbox_log(out, LEVEL_WARN,
                   "stepped down: the disk of the write-ahead log is not responding",
                   LOG_FIELDS(log_u64("term", self->lead)));
        replicator_report(self, MSG_RESIGNED, self->lead, self->cfg.member_id, out);
        replicator_stop_leading(self, out);
    }
}

/* Whether the follower needs entries from the leader's WAL, or a snapshot of its store. */
static bool needs_disk(const replicator_t *self, const progress_t *follower)
{
    return follower->next <= self->log.base_index || follower->repair_above != 0;
}

/* Whether the follower is a healthy voter that is ahead of the leader, or waits for the leader's disk. The latter has
 * nothing to sync. It shows that its own disk hangs only by a latency that keeps rising. */
static bool is_held_up(const replicator_t *self, const progress_t *follower)
{
    const peer_condition_t *condition = &follower->standing.condition;
    bool is_stalled = condition->latency.sync_ms > follower->checked_sync_ms &&
                      condition->latency.sync_ms > self->cfg.election_timeout_us / 1000;
    bool is_ahead = follower->match > self->durable || condition->applied > self->applied;
    return follower->is_voter && replicator_is_alive(self, follower) && !follower->has_closed &&
           !is_stalled && !space_is_frozen(condition->space) &&
           (is_ahead || needs_disk(self, follower));
}

/* A follower that waits for a hung disk can never overtake it. So the leader also gives way if it applies nothing
 * while it holds up a majority. A transfer (Raft dissertation, 3.10) goes to a voter with the whole log, so it needs
 * neither this member's vote nor its disk, and a member whose store alone hangs cannot win the election. */
static void hand_over_if_in_the_way(replicator_t *self, outbox_t *out)
{
    assert(self->lead != 0);
    /* After a pause of this process, its disk has not yet had the time to answer. */
    bool starts_over = self->applied != self->checked_applied || self->pause_round != 0;
    size_t held_up = 0;
    bool is_awaited = false;
    bool has_successor = false;
    for (size_t i = 0; i < self->follower_count; i++) {
        progress_t *follower = &self->followers[i];
        if (starts_over || !is_held_up(self, follower)) {
            follower->held_up_us = self->now_us;
        }
        follower->checked_sync_ms = follower->standing.condition.latency.sync_ms;
        if (self->now_us - follower->held_up_us >=
            SLOWNESS_STALL_INTERVALS * self->cfg.election_timeout_us) {
            held_up++;
            is_awaited |= needs_disk(self, follower);
            /* If all disks pause together, one follower may be ahead by chance, but it syncs nothing newer. */
            has_successor |=
                !needs_disk(self, follower) && follower->match >= self->placement.interval_last;
        }
    }
    self->checked_applied = self->applied;
    if (held_up >= configuration_quorum(&self->configuration) && is_awaited && has_successor &&
        !self->is_to_hand_over) {
        self->is_to_hand_over = true;
        outbox_log(out, LEVEL_WARN,
                   "giving up the leadership: the disk is not responding, and a follower needs "
                   "data from it",
                   LOG_FIELDS(log_u64("term", self->lead)));
    }
}

/* A leader with too many uncommitted entries holds all further writes, so no follower can get ahead of it. */
bool replicator_could_miss_stall(const replicator_t *self)
{
    assert(self->lead != 0);
    bool is_awaited = false;
    for (size_t i = 0; i < self->follower_count; i++) {
        const progress_t *follower = &self->followers[i];
        /* The latency of a follower whose own disk hangs rises more often than this. */
        is_awaited |= needs_disk(self, follower) &&
                      self->now_us - follower->held_up_us >= 2 * self->cfg.election_timeout_us;
    }
    return is_awaited && self->durable == raft_log_last_index(&self->log) &&
           self->unapplied_bytes > replicator_cluster_share(self) &&
           !replicator_lacks_space_to_lead(self);
}

void replicator_check_stall(replicator_t *self, outbox_t *out)
{
    report_stall(self, out);
    if (self->lead && !replicator_is_quorum(self)) {
        hand_over_if_in_the_way(self, out);
        step_down_if_overtaken(self, out);
    } else {
        self->majority_index = 0;
    }
}

uint64_t replicator_stall_due_us(const replicator_t *self)
{
    if (self->stalled || self->inflight_count == 0) {
        return DEADLINE_NONE;
    }
    return self->inflight[0].sent_us + self->cfg.election_timeout_us;
}
