/* Leading: appends and heartbeats to the followers, and what their answers commit. */
#include <assert.h>
#include <stdlib.h>

#include "actors/replicator/replicator_state.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/limits.h"

/* ---- who follows ---- */

progress_t *replicator_find_follower(replicator_t *self, uint64_t member)
{
    for (size_t i = 0; i < self->follower_count; i++) {
        if (self->followers[i].member == member) {
            return &self->followers[i];
        }
    }
    return NULL;
}

bool replicator_is_alive(const replicator_t *self, const progress_t *follower)
{
    return follower->was_heard && self->now_us - follower->heard_us < self->cfg.election_timeout_us;
}

void replicator_renew_followers(replicator_t *self)
{
    assert(self->lead != 0);
    const configuration_t *configuration = &self->configuration;
    progress_t *renewed = xcalloc(configuration->count + 1, sizeof *renewed);
    size_t count = 0;
    for (size_t i = 0; i < configuration->count; i++) {
        const configuration_member_t *member = &configuration->members[i];
        if (member->id == self->cfg.member_id) {
            continue;
        }
        const progress_t *known = replicator_find_follower(self, member->id);
        progress_t *follower = &renewed[count++];
        if (known) {
            *follower = *known;
        } else {
            progress_init(follower, member->id, raft_log_last_index(&self->log) + 1);
            follower->epoch_ms = self->epoch_ms;
            follower->progress_us = self->now_us;
        }
        follower->is_voter = !member->learner;
        follower->may_vote = follower->is_voter || !replicator_never_votes(self, member->id);
    }
    free(self->followers);
    self->followers = renewed;
    self->follower_count = count;
    free(self->counted);
    self->counted = xcalloc(count + 1, sizeof *self->counted);
}

void replicator_begin_leading(replicator_t *self)
{
    self->follower_count = 0;
    self->round = 0;
    self->tick_round = 0;
    self->lagging.bytes_per_s = 0;
    self->lagging.tick_applied = self->applied;
    self->tick_us = self->now_us;
    replicator_renew_followers(self);
}

/* ---- what a quorum has ---- */

/* The highest number that a quorum of the voters has reached, given this member's own. */
static uint64_t count_quorum(replicator_t *self, uint64_t own, uint64_t (*of)(const progress_t *))
{
    assert(self->lead != 0);
    size_t voters = 0;
    if (replicator_is_voter(self)) {
        self->counted[voters++] = own;
    }
    for (size_t i = 0; i < self->follower_count; i++) {
        if (!self->followers[i].is_voter) {
            continue;
        }
        uint64_t value = of(&self->followers[i]);
        size_t at = voters++;
        for (; at > 0 && self->counted[at - 1] < value; at--) {
            self->counted[at] = self->counted[at - 1];
        }
        self->counted[at] = value;
    }
    size_t quorum = configuration_quorum(&self->configuration);
    assert(quorum <= voters);
    return self->counted[quorum - 1];
}

static uint64_t match_of(const progress_t *follower)
{
    return follower->match;
}

static uint64_t applied_of(const progress_t *follower)
{
    return follower->standing.condition.applied;
}

static uint64_t round_of(const progress_t *follower)
{
    return follower->round;
}

static uint64_t epoch_of(const progress_t *follower)
{
    return follower->epoch_ms;
}

static uint64_t inverted_epoch_of(const progress_t *follower)
{
    return follower->epoch_ms ? ~follower->epoch_ms : 0;
}

uint64_t replicator_quorum_match(replicator_t *self)
{
    return count_quorum(self, self->durable, match_of);
}

uint64_t replicator_quorum_applied(replicator_t *self)
{
    return count_quorum(self, self->applied, applied_of);
}

/* The leader's own copy is one acknowledgement among the voters'; alone it is the quorum. */
void replicator_advance_commit(replicator_t *self)
{
    if (self->lead == 0 || self->open != self->fence) {
        return;
    }
    uint64_t index = replicator_quorum_match(self);
    uint64_t alone_until = replicator_alone_until(self);
    index = index > alone_until ? index : alone_until;
    if (index >= self->lead_first) {
        /* Raft paper, 5.4.2: only an entry of the leader's own term is committed by counting. */
        assert(index <= self->commit || raft_log_at(&self->log, index)->term == self->lead);
        replicator_raise_commit(self, index);
    }
}

uint64_t replicator_confirmed_round(replicator_t *self)
{
    return count_quorum(self, self->round, round_of);
}

uint64_t replicator_quorum_epoch(replicator_t *self, uint64_t own_ms)
{
    return count_quorum(self, own_ms, epoch_of);
}

uint64_t replicator_quorum_epoch_bound(replicator_t *self, uint64_t own_ms)
{
    return ~count_quorum(self, own_ms ? ~own_ms : 0, inverted_epoch_of);
}

/* ---- appends ---- */

static const entry_t *entry_at(const replicator_t *self, const entries_t *read, uint64_t index)
{
    if (!read) {
        return raft_log_at(&self->log, index);
    }
    uint64_t offset = index - read->items[0].index;
    return offset < read->count ? &read->items[offset] : NULL;
}

void replicator_send_append(replicator_t *self, progress_t *follower, const entries_t *read,
                            size_t bytes_max, outbox_t *out)
{
    assert(self->lead != 0 && self->lead == self->fence);
    log_mark_t prev =
        read ? log_mark_of(entry_at(self, read, follower->next - 1), (log_fingerprint_t){0})
             : raft_log_mark(&self->log, follower->next - 1);
    peer_msg_t *content = peer_msg_new(PEER_APPEND, self->lead);
    peer_append_t *append = &content->u.append;
    append->prev_index = follower->next - 1;
    append->prev_term = prev.term;
    append->prev_fingerprint = prev.fingerprint;
    append->committed = replicator_commit_mark(self);
    append->commit = self->commit;
    append->round = self->round;
    uint64_t last = append->prev_index;
    const entry_t *entry = NULL;
    while (append->entries.count < LIMIT_APPEND_ENTRIES && append->entries.bytes < bytes_max &&
           (entry = entry_at(self, read, last + 1))) {
        entries_append(&append->entries, entry);
        last++;
    }
    size_t bytes = append->entries.bytes + append->entries.count * LIMIT_ENTRY_OVERHEAD_BYTES;
    progress_sent(follower, last, bytes, self->now_us + self->cfg.heartbeat_us);
    follower->commit_told = self->commit < last ? self->commit : last;
    replicator_say(follower->member, &content, out);
}

/* A follower cannot drop uncommitted entries, and a replica may have less memory than the smallest voter. No commit
 * waits for a replica (Raft dissertation, 4.2.1), so it can wait for the commit instead. */
static uint64_t last_to_send(const replicator_t *self, const progress_t *follower)
{
    bool must_wait =
        !follower->is_voter && self->unapplied_bytes > replicator_follower_share(follower);
    return must_wait ? self->commit : raft_log_last_index(&self->log);
}

/* As far as its window goes. A probe that was not answered is repeated without entries: it may be down. */
static void send_appends(replicator_t *self, progress_t *follower, outbox_t *out)
{
    while (outbox_room(out, ACTOR_PEER) && progress_may_send(follower, self->now_us)) {
        bool is_probe = follower->state == PROGRESS_PROBE;
        if (!is_probe && follower->next > last_to_send(self, follower)) {
            return;
        }
        if (follower->next <= self->log.base_index) {
            replicator_serve_lagging(self, follower, out);
            return;
        }
        bool is_repeated = is_probe && follower->is_repeated;
        replicator_send_append(self, follower, NULL, is_repeated ? 0 : LIMIT_PEER_APPEND_BYTES,
                               out);
    }
}

/* Have the appends in flight arrived? An empty one after them is refused if not. */
static void ask_after(replicator_t *self, progress_t *follower, outbox_t *out)
{
    if (follower->next <= self->log.base_index) {
        replicator_serve_lagging(self, follower, out);
    } else if (outbox_room(out, ACTOR_PEER)) {
        replicator_send_append(self, follower, NULL, 0, out);
    }
}

/* ---- heartbeats ---- */

/* Never above `match`: followers rely on that to detect that they have lost entries. */
static uint64_t committed_there(const replicator_t *self, const progress_t *follower)
{
    return self->commit < follower->match ? self->commit : follower->match;
}

static void send_heartbeat(replicator_t *self, progress_t *follower, outbox_t *out)
{
    assert(self->lead != 0 && self->lead == self->fence);
    assert(follower->round <= self->round);
    follower->round_sent = self->round; /* if it is lost, the next heartbeat repeats it */
    if (!outbox_room(out, ACTOR_PEER)) {
        metrics_add(self->metrics, METRIC_HEARTBEAT_FAILURES, 1);
        return;
    }
    peer_msg_t *content = peer_msg_new(PEER_HEARTBEAT, self->lead);
    content->u.heartbeat.commit = committed_there(self, follower);
    content->u.heartbeat.committed =
        follower->evidence.index ? follower->evidence : replicator_commit_mark(self);
    content->u.heartbeat.heard_incarnation = follower->incarnation % LIMIT_PEER_NUMBER;
    content->u.heartbeat.round = self->round;
    content->u.heartbeat.is_handing_over = replicator_is_handing_over(self);
    content->u.heartbeat.binds_forwards = true;
    content->u.heartbeat.clock_ms = replicator_clock_ms(self);
    content->u.heartbeat.typical = self->placement.typical;
    content->u.heartbeat.may_be_unready = follower->standing.may_be_unready;
    content->u.heartbeat.majority = replicator_majority(self, follower->standing.condition.sent_us);
    content->u.heartbeat.space = follower->space;
    /* The follower first reports the budget that it remembers, which this one would overwrite. */
    content->u.heartbeat.budgets.smallest_bytes = follower->was_heard ? self->smallest_budget : 0;
    follower->commit_told = content->u.heartbeat.commit;
    replicator_say(follower->member, &content, out);
}

/* A follower applies an entry once it learns that the entry is committed (Raft paper, section 5.3). A client's next
 * call may go to any member, so the commit index does not wait for the next append. */
static void tell_commit(replicator_t *self, progress_t *follower, outbox_t *out)
{
    if (follower->state == PROGRESS_REPLICATE &&
        committed_there(self, follower) > follower->commit_told && outbox_room(out, ACTOR_PEER)) {
        send_heartbeat(self, follower, out);
    }
}

/* Does a quorum still answer? Once per heartbeat interval, for election's check of the quorum. */
static void report_quorum(replicator_t *self, uint64_t since_us, outbox_t *out)
{
    size_t heard = replicator_is_voter(self);
    for (size_t i = 0; i < self->follower_count; i++) {
        const progress_t *follower = &self->followers[i];
        heard += follower->is_voter && follower->was_heard && follower->heard_us >= since_us;
    }
    if (heard >= configuration_quorum(&self->configuration)) {
        replicator_report(self, MSG_QUORUM_SEEN, self->lead, self->cfg.member_id, out);
    }
}

static uint64_t tick_due_us(const replicator_t *self)
{
    return self->follower_count ? self->tick_us + self->cfg.heartbeat_us : DEADLINE_NONE;
}

uint64_t replicator_lead_due_us(const replicator_t *self)
{
    return earlier(tick_due_us(self), replicator_round_due_us(self));
}

static void lead_follower(replicator_t *self, progress_t *follower, bool is_tick, bool is_notified,
                          outbox_t *out)
{
    bool is_paused = space_is_paused(follower->standing.condition.space);
    bool has_new_need = follower->need != follower->space.need;
    if (is_tick || has_new_need) {
        replicator_serve_full(self, follower, out);
    }
    if (is_tick) {
        if (progress_tick(follower) && !is_paused) {
            ask_after(self, follower, out);
        }
        replicator_run_repair(self, follower, out);
    }
    if (is_tick || is_notified || has_new_need || replicator_round_asks(self, follower)) {
        send_heartbeat(self, follower, out);
    }
    if (!is_paused) {
        send_appends(self, follower, out);
    }
    tell_commit(self, follower, out);
}

void replicator_lead(replicator_t *self, bool notifies_voters, outbox_t *out)
{
    replicator_apply_budgets(self);
    if (self->follower_count == 0) {
        self->lagging.bytes_per_s = 0;
        return;
    }
    bool is_tick = self->now_us >= tick_due_us(self);
    if (is_tick) {
        report_quorum(self, self->tick_us, out);
        self->tick_us = self->now_us;
        self->tick_round = self->round;
        replicator_observe_lagging(self, out);
        replicator_measure_majority(self);
    }
    bool announces = self->handover.is_settling && !self->handover.is_announced;
    self->handover.is_announced |= announces;
    /* Voters come first: commits wait for them, and the other members could use up the credit for the peer actor. */
    for (size_t i = 0; i < self->follower_count; i++) {
        if (self->followers[i].is_voter) {
            lead_follower(self, &self->followers[i], is_tick, notifies_voters || announces, out);
        }
    }
    for (size_t i = 0; i < self->follower_count; i++) {
        if (!self->followers[i].is_voter) {
            lead_follower(self, &self->followers[i], is_tick, announces, out);
        }
    }
    replicator_read_for_lagging(self, out);
    replicator_say_taken(self, out);
}

/* ---- answers ---- */

/* Everything of the term that is led proves that the member follows. NULL: none of its followers, or nonsense. */
static progress_t *heard(replicator_t *self, const msg_peer_t *peer, uint64_t round,
                         uint64_t clock_ms, outbox_t *out)
{
    if (self->lead == 0 || self->lead != peer->content->term) {
        return NULL; /* late: acknowledgements of a term that nobody leads any more count for nothing */
    }
    progress_t *follower = replicator_find_follower(self, peer->member);
    if (!follower) {
        return NULL; /* was removed */
    }
    if (round > self->round) {
        replicator_complain(self, peer,
                            "ignored an acknowledgment of a heartbeat round that was never started",
                            out);
        return NULL;
    }
    progress_heard(follower, peer->content->incarnation, self->now_us);
    if (round > follower->round) {
        follower->round = round;
        follower->round_order = ++self->round_acks;
    }
    follower->epoch_ms = clock_ms ? replicator_epoch_of(self, clock_ms) : follower->epoch_ms;
    return follower;
}

/* Where our log may agree with one that holds (hint_term at hint_index), and refused what came after more. */
static uint64_t agree_at(const replicator_t *self, const peer_append_ack_t *ack)
{
    /* The terms in the WAL cannot be searched, but the logs agree on what the follower has committed. */
    if (ack->hint_index < self->log.base_index && ack->committed.index) {
        return earlier(ack->hint_index, ack->committed.index);
    }
    if (ack->hint_index <= self->log.base_index) {
        return ack->hint_index;
    }
    return raft_log_last_with_term(&self->log, ack->hint_index, ack->hint_term);
}

void replicator_on_append_ack(replicator_t *self, const msg_peer_t *peer, outbox_t *out)
{
    const peer_append_ack_t *ack = &peer->content->u.append_ack;
    progress_t *follower = heard(self, peer, ack->round, ack->clock_ms, out);
    if (!follower) {
        return;
    }
    follower->repair_above = ack->repair_above;
    follower->standing.condition = ack->condition;
    follower->budgets = ack->budgets;
    if (!ack->ok) {
        progress_refused(follower, ack->index, agree_at(self, ack));
    } else if (ack->index > raft_log_last_index(&self->log)) {
        replicator_complain(self, peer,
                            "ignored an acknowledgment of entries beyond the end of the log", out);
    } else {
        if (progress_acked(follower, ack->index)) {
            replicator_advance_commit(self);
        }
        bool needs_none = replicator_can_send_after(self, follower, follower->match);
        if (follower->state == PROGRESS_SNAPSHOT && needs_none) {
            progress_snapshot_ended(follower, follower->match, 0);
        }
    }
}

void replicator_on_heartbeat_ack(replicator_t *self, const msg_peer_t *peer, outbox_t *out)
{
    const peer_heartbeat_t *ack = &peer->content->u.heartbeat;
    progress_t *follower = heard(self, peer, ack->round, ack->clock_ms, out);
    if (follower) {
        follower->repair_above = ack->repair_above;
        follower->standing.condition = ack->condition;
        follower->budgets = ack->budgets;
    }
}
