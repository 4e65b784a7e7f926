#include "actors/replicator/replicator.h"

#include <assert.h>
#include <stdlib.h>

#include "actors/replicator/replicator_state.h"
#include "base/containers/table.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/remedies.h"

/* ---- life ---- */

replicator_t *replicator_new(const replicator_cfg_t *cfg, metrics_t *metrics)
{
    assert(cfg->member_id != 0);
    assert(cfg->heartbeat_us > 0 && cfg->election_timeout_us > cfg->heartbeat_us);
    replicator_t *self = xcalloc(1, sizeof *self);
    self->cfg = *cfg;
    self->smallest_budget = cfg->memory ? atomic_load(&cfg->memory->smallest_limit) : 0;
    self->metrics = metrics;
    self->is_in_conflict = cfg->is_in_conflict;
    self->join = replicator_join_new();
    replicator_init_placement(self);
    self->behind.rule.election_timeout_us = cfg->election_timeout_us;
    self->behind.term_due_us = DEADLINE_NONE;
    raft_log_init(&self->log, cfg->base_index, cfg->base_term, cfg->configuration_index,
                  cfg->configuration);
    self->latest_ms = cfg->latest_ms;
    for (size_t i = 0; i < cfg->entries->count; i++) {
        raft_log_append(&self->log, &cfg->entries->items[i]);
        replicator_note_time(self, cfg->entries->items[i].time_ms);
    }
    replicator_adopt_configuration(self);
    self->fence = cfg->term;
    self->open = cfg->term;
    self->durable = raft_log_last_index(&self->log);
    self->written = self->durable;
    /* What the store has applied was committed, though the log may not have been told yet. */
    self->commit = cfg->commit > cfg->applied ? cfg->commit : cfg->applied;
    replicator_raise_commit(self, replicator_alone_until(self));
    self->applied = cfg->applied;
    self->delivered = cfg->applied;
    self->replay.last = cfg->base_index;
    self->unapplied_bytes = raft_log_bytes_above(&self->log, self->applied);
    self->lsn = cfg->last_lsn;
    self->forward_id = peer_first_id(hash_u64(cfg->incarnation));
    self->asked_id = self->forward_id;
    self->snapshot_id = self->forward_id;
    self->answered_id = self->forward_id;
    assert(self->commit <= self->durable);
    self->cfg.entries = NULL;
    self->cfg.configuration = NULL;
    return self;
}

static void replicator_destroy(void **self_p)
{
    replicator_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        raft_log_deinit(&self->log);
        lease_entries_deinit(&self->lease_entries);
        replicator_forget_snapshot(self);
        configuration_deinit(&self->configuration);
        replicator_join_destroy(&self->join);
        free(self->inflight);
        free(self->pending.items);
        free(self->forwarded.items);
        free(self->origins);
        for (size_t i = 0; i < self->change_count; i++) {
            proposals_free(&self->changes[i].items, self->changes[i].count);
        }
        for (size_t i = 0; i < self->held.count; i++) {
            proposals_free(&self->held.items[i].items, self->held.items[i].count);
        }
        free(self->held.items);
        free(self->reads);
        free(self->sendings);
        free(self->followers);
        free(self->counted);
        free(self);
    }
}

/* ---- talking to members ---- */

void replicator_complain(replicator_t *self, const msg_peer_t *peer, const char *what,
                         outbox_t *out)
{
    metrics_add(self->metrics, METRIC_PEER_NONSENSE, 1);
    if (log_pause_is_active(&self->complaint_pause, self->now_us)) {
        return;
    }
    log_pause_start(&self->complaint_pause, self->now_us);
    outbox_log(out, LEVEL_WARN, what,
               LOG_FIELDS(log_hex("member", peer->member),
                          log_text("kind", peer_kind_name(peer->content->kind)),
                          log_u64("term", peer->content->term), log_u64("own-term", self->open),
                          log_u64("commit", self->commit),
                          log_u64("last", raft_log_last_index(&self->log))));
}

void replicator_say(uint64_t member, peer_msg_t **content_p, outbox_t *out)
{
    msg_t *msg = msg_new(MSG_PEER);
    msg->u.peer = (msg_peer_t){.member = member, .content = *content_p};
    *content_p = NULL;
    if (outbox_room(out, ACTOR_PEER)) {
        outbox_put(out, ACTOR_PEER, &msg);
    }
    msg_free(&msg); /* what members say may always be lost */
}

static void on_peer(replicator_t *self, const msg_peer_t *peer, outbox_t *out)
{
    if (peer->member == 0 || peer->member == self->cfg.member_id ||
        !replicator_shares_history(self, peer, out)) {
        return;
    }
    replicator_hear_majority(self, peer->content);
    if (!replicator_term_is_open(self, peer, out)) {
        return;
    }
    switch (peer->content->kind) {
    case PEER_APPEND: replicator_on_append(self, peer, out); break;
    case PEER_HEARTBEAT: replicator_on_heartbeat(self, peer, out); break;
    case PEER_APPEND_ACK: replicator_on_append_ack(self, peer, out); break;
    case PEER_HB_ACK: replicator_on_heartbeat_ack(self, peer, out); break;
    case PEER_PROPOSE_FWD: replicator_on_forward(self, peer, out); break;
    case PEER_PROPOSE_ACK:
    case PEER_PROPOSE_REJ: replicator_on_forward_reply(self, peer, out); break;
    case PEER_READ_FWD: replicator_on_read_forward(self, peer, out); break;
    case PEER_READ_FWD_AT: replicator_on_read_answer(self, peer, out); break;
    case PEER_SNAP_META: replicator_on_snap_meta(self, peer, out); break;
    default: replicator_complain(self, peer, "ignored a peer message of an unexpected kind", out);
    }
}

/* ---- the core ---- */

/* A member's own pause says nothing about the others, so a follower does not count it as its leader's silence. A leader
 * may have been replaced meanwhile, and would then lose what it appends. It holds proposals until a quorum has
 * confirmed a new round, as it always does for reads (Raft dissertation, 6.4). */
static void mind_pause(replicator_t *self, uint64_t now_us, outbox_t *out)
{
    uint64_t gap_us = now_us - self->now_us;
    self->now_us = now_us;
    if (self->leader && now_us > replicator_leader_due_us(self) + self->cfg.heartbeat_us) {
        self->heard_us += gap_us;
    }
    if (self->lead == 0 || gap_us <= self->cfg.election_timeout_us || replicator_is_quorum(self)) {
        return;
    }
    outbox_log(out, LEVEL_WARN, "this process was paused, and checks that it is still the leader",
               LOG_FIELDS(log_u64("term", self->lead), log_u64("micros", gap_us)));
    self->pause_round = ++self->round;
}

/* A leader that removed itself leads until that is committed, and the others know. */
static void leave(replicator_t *self, outbox_t *out)
{
    if (self->lead) {
        replicator_report(self, MSG_RESIGNED, self->lead, self->cfg.member_id, out);
        replicator_stop_leading(self, out);
    }
    outbox_end_node(out, replicator_is_managed(self) ? REMOVED_MANAGED_REMEDY : REMOVED_REMEDY);
}

/* The invariants of replicator_state.h that hold between any two steps. */
static void assert_invariants(const replicator_t *self)
{
    uint64_t last = raft_log_last_index(&self->log);
    assert(self->acked_term <= self->open && self->open <= self->fence);
    /* A fence ends leading and following at once (rules 1 to 3). */
    assert(self->lead == 0 || (self->lead == self->fence && self->lead == self->open));
    assert(self->leader == 0 || (self->lead == 0 && self->open == self->fence));
    assert(self->lead != 0 || self->follower_count == 0);
    assert(self->lead == 0 || !replicator_is_marking(self));
    assert(self->durable <= self->written && self->written <= last);
    assert(self->log.base_index <= self->commit && self->commit <= last);
    /* A crash must not leave the store ahead of the log. */
    assert(self->delivered <= self->commit && self->delivered <= self->durable);
    assert(self->applied <= self->delivered);
    assert(self->forwarded.indexed <= self->forwarded.count);
}

static void end_of_burst(replicator_t *self, outbox_t *out)
{
    assert_invariants(self);
    replicator_check_stall(self, out);
    if (self->pause_round &&
        (!self->lead || replicator_confirmed_round(self) >= self->pause_round)) {
        self->pause_round = 0;
    }
    replicator_check_space(self, out);
    replicator_release_held(self, out);
    replicator_make_changes(self, out);
    if (self->lead) {
        replicator_run_placement(self, out);
    }
    replicator_mind_handover(self, out);
    replicator_tell_conflict(self, out);
    replicator_tell_members(self, out);
    replicator_write_log(self, out);
    replicator_mind_install(self, out); /* before anything behind it is delivered */
    replicator_deliver(self, out);
    replicator_measure(self, out);
    bool must_leave = replicator_must_leave(self);
    replicator_confirm_reads(self, out);
    if (self->lead) {
        replicator_lead(self, must_leave, out);
    } else {
        replicator_follow(self, out);
    }
    if (must_leave) {
        leave(self, out);
    }
    replicator_mind_sendings(self, out);
    replicator_keep_log(self, out);
    replicator_report_behind(self, out);
    replicator_limit_proof_wait(self, out);
    if (replicator_log_memory(self) > replicator_cache_share(self)) {
        replicator_trim(self);
    }
    metrics_set(self->metrics, METRIC_MEMORY_LOG, replicator_log_memory(self) + self->held.bytes);
    metrics_set(self->metrics, METRIC_PROPOSALS_PENDING,
                self->pending.count + self->forwarded.count);
    assert_invariants(self);
}

static void replicator_step(void *context, const step_in_t *in, outbox_t *out)
{
    replicator_t *self = context;
    msg_t *msg = in->msg;
    mind_pause(self, in->now_us, out);
    if (!msg) {
        end_of_burst(self, out);
        return;
    }
    switch (msg->kind) {
    case MSG_PROPOSE: replicator_on_propose(self, msg, out); break;
    case MSG_READ: replicator_on_read(self, msg, out); break;
    case MSG_RECALLED: replicator_on_recalled(self, msg->from); break;
    case MSG_LOG_DURABLE: replicator_on_log_durable(self, &msg->u.log_durable, out); break;
    case MSG_LOG_ENTRIES: replicator_on_log_entries(self, &msg->u.log_entries, out); break;
    case MSG_APPLIED: replicator_on_applied(self, &msg->u.applied); break;
    case MSG_FENCE: replicator_on_fence(self, &msg->u.fence, out); break;
    case MSG_QUERY_POS: replicator_send_position(self, MSG_POS, &msg->u.fence, out); break;
    case MSG_OPEN: replicator_on_open(self, msg->u.term.term); break;
    case MSG_LEAD: replicator_on_lead(self, &msg->u.term, out); break;
    case MSG_STEP_DOWN:
        if (msg->u.term.term == self->lead) {
            replicator_stop_leading(self, out);
        }
        break;
    case MSG_PEER: on_peer(self, &msg->u.peer, out); break;
    case MSG_PEER_ENDED: replicator_on_peer_ended(self, msg->u.peer_ended.member); break;
    case MSG_UNSENT: replicator_on_unsent(self, &msg->u.unsent, out); break;
    case MSG_SNAP_DONE: replicator_on_snap_done(self, &msg->u.snap); break;
    case MSG_SNAP_RECEIVED: replicator_on_snap_received(self, &msg->u.snap, out); break;
    case MSG_SNAP_INSTALLED: replicator_on_snap_installed(self, &msg->u.snap); break;
    case MSG_TRANSFER: replicator_on_transfer(self, msg, out); break;
    case MSG_APPLICATION: replicator_on_application(self, &msg->u.application); break;
    case MSG_STOP: replicator_on_stop(self, out); break;
    default: assert(!"a message that the wiring table does not send to replicator");
    }
}

static uint64_t replicator_deadline(const void *context)
{
    const replicator_t *self = context;
    uint64_t due_us = earlier(replicator_stall_due_us(self), replicator_handover_due_us(self));
    due_us = earlier(due_us, slowness_due_us(&self->slowness));
    due_us = earlier(due_us, replicator_behind_due_us(self));
    if (self->lead) {
        due_us = earlier(due_us, replicator_held_due_us(self));
        return earlier(due_us, replicator_lead_due_us(self));
    }
    due_us = earlier(due_us, replicator_leader_due_us(self));
    due_us = earlier(due_us, replicator_proof_due_us(self));
    return earlier(due_us, replicator_reads_due_us(self));
}

const core_ops_t replicator_ops = {
    .step = replicator_step,
    .deadline = replicator_deadline,
    .destroy = replicator_destroy,
};
