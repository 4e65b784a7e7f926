/* Reads: when they may run, and on which view.
 *
 *   linearizable:  reads_next -> a round (READ sent) -> READ_AT -> reads_applying -> reads_ready
 *                  a member without others needs no round: reads_next -> reads_ready
 *   serializable:  reads_ready, and from there, if the store is behind what they want, reads_behind
 *
 * reads_ready run at the end of the turn, on one view, or wait for their client's turn (api_read_turns.c).
 *
 * The view of the last turn is used again as long as nothing newer has been heard of: it is fresh
 * enough for a read index it has reached, and for a client that has seen no later result. */
#include "actors/gateway/api/core/core_private.h"

enum { HEALTH_POLL_US = 20000 };

/* ---- minimum revisions ---- */

bool api_awaits_revision(api_t *self, call_t *call)
{
    if (self->view->head.revision >= call->min_revision) {
        return false;
    }
    uint64_t due_us = earlier(call->due_us, self->now_us + LIMIT_NATIVE_BEHIND_US);
    call_heap_set(&self->core->heap, call, due_us);
    if (self->core->reads_behind.count == 0 || call->min_revision < self->core->behind_min) {
        self->core->behind_min = call->min_revision;
    }
    call_list_add(&self->core->reads_behind, PHASE_REVISION, call);
    return true;
}

static void wake_behind(api_t *self)
{
    if (self->core->reads_behind.count == 0 || self->revision < self->core->behind_min) {
        return;
    }
    self->core->behind_min = INT64_MAX;
    call_t *next = NULL;
    for (call_t *call = self->core->reads_behind.first; call; call = next) {
        next = call->next;
        if (call->min_revision <= self->revision) {
            call_list_leave(call);
            call_list_add(&self->core->reads_ready, PHASE_READY, call);
        } else if (call->min_revision < self->core->behind_min) {
            self->core->behind_min = call->min_revision;
        }
    }
}

/* ---- health checks ----
 *
 * A large entry occupies the appliers of all members at once, so failing their health checks would leave a load
 * balancer with no member at all. A check discards the result of its read. It therefore runs on the older store once a
 * quorum has confirmed its read index and the applier has written a part of a large entry during the check. A member
 * whose applier is stuck or far behind still fails. The applier sends no messages during an entry, so the check
 * polls. */

static void sample_parts(api_t *self)
{
    api_core_t *core = self->core;
    uint64_t parts = atomic_load_explicit(&self->cfg.applier->parts_written, memory_order_relaxed);
    if (parts != core->parts_seen) {
        core->parts_grew_after_us = core->parts_sampled_us;
    }
    core->parts_seen = parts;
    core->parts_sampled_us = self->now_us;
}

static void poll_later(api_t *self, call_t *call)
{
    call_heap_set(&self->core->heap, call, self->now_us + HEALTH_POLL_US);
}

static bool is_polled(const api_t *self, const call_t *call)
{
    return (call->flags & CALL_HEALTH_CHECK) && self->cfg.applier;
}

bool api_poll_health_check(api_t *self, call_t *call)
{
    if (!is_polled(self, call) || self->now_us >= call->started_us + self->cfg.request_timeout_us) {
        return false;
    }
    sample_parts(self);
    if (call->phase == PHASE_APPLY && self->store &&
        self->core->parts_grew_after_us >= call->started_us &&
        call->read_index <= self->applied_index + LIMIT_APPLY_BACKLOG) {
        call->read_index = 0;
        call_list_leave(call);
        call_list_add(&self->core->reads_ready, PHASE_READY, call);
    }
    poll_later(self, call);
    return true;
}

/* ---- read indexes ---- */

static read_round_t *round_of(api_t *self, uint64_t id)
{
    for (size_t i = 0; i < LIMIT_READ_ROUNDS; i++) {
        if (self->core->rounds[i].id == id && self->core->rounds[i].calls.count) {
            return &self->core->rounds[i];
        }
    }
    return NULL;
}

/* Returns a free round, or NULL if the new reads must wait for more reads or for a response. A round needs a minimum
 * share of the reads in flight. That spreads the rounds over the round trip at any rate of reads. Otherwise a busy
 * gateway would use them all at once, and then have none until the responses arrive. */
static read_round_t *next_round(api_t *self)
{
    enum { ROUNDS_PER_ROUND_TRIP = 32 };
    read_round_t *unused = NULL;
    size_t in_flight = 0;
    for (size_t i = 0; i < LIMIT_READ_ROUNDS; i++) {
        read_round_t *round = &self->core->rounds[i];
        in_flight += round->calls.count;
        if (!unused && round->calls.count == 0) {
            unused = round;
        }
    }
    return self->core->reads_next.count >= in_flight / ROUNDS_PER_ROUND_TRIP ? unused : NULL;
}

void api_on_recall(api_t *self)
{
    self->core->skips_read_index = false;
    self->core->recall_due = true;
}

static void answer_recall(api_t *self)
{
    if (self->core->recall_due && outbox_room(self->out, ACTOR_REPLICATOR)) {
        self->core->recall_due = false;
        msg_t *msg = msg_new(MSG_RECALLED);
        outbox_put(self->out, ACTOR_REPLICATOR, &msg);
    }
}

/* Reads wait while no leader is known, as in etcd, until they time out. */
static void ask_read_index(api_t *self)
{
    read_round_t *round = NULL;
    if (self->core->reads_next.count == 0 || self->role.leader == 0 ||
        self->now_us < self->core->again_us) {
        return;
    }
    if (self->core->skips_read_index && self->store &&
        self->applied_index >= self->core->skips_from_index) {
        /* The other gateway may have answered a write of which this one has not heard. */
        self->core->view_stale = true;
        call_list_move(&self->core->reads_ready, PHASE_READY, &self->core->reads_next);
        return;
    }
    if (!outbox_room(self->out, ACTOR_REPLICATOR) || !(round = next_round(self))) {
        return;
    }
    round->id = ++self->core->last_read_id;
    call_list_move(&round->calls, PHASE_READ_INDEX, &self->core->reads_next);
    msg_t *msg = msg_new(MSG_READ);
    msg->u.read.read_id = round->id;
    outbox_put(self->out, ACTOR_REPLICATOR, &msg);
}

void api_on_read_at(api_t *self, const msg_read_t *read)
{
    (void)cluster_time_follow(&self->time, read->time_ms, self->now_us);
    if (read->is_free && !self->core->skips_read_index) {
        self->core->skips_read_index = true;
        self->core->skips_from_index = read->index;
    }
    if (api_recheck_on_read_at(self, read)) {
        return;
    }
    read_round_t *round = round_of(self, read->read_id);
    if (!round) { /* all its calls have ended */
        metrics_add(self->metrics, METRIC_READ_INDEXES_SLOW, 1);
        return;
    }
    for (call_t *call = round->calls.first; call; call = call->next) {
        call->read_index = read->index;
        if (is_polled(self, call)) {
            sample_parts(self);
            poll_later(self, call);
        }
    }
    bool applied = self->store && read->index <= self->applied_index;
    if (applied) {
        call_list_move(&self->core->reads_ready, PHASE_READY, &round->calls);
    } else {
        call_list_move(&self->core->reads_applying, PHASE_APPLY, &round->calls);
    }
}

/* Reading twice does no harm: when the leader was lost, its reads get another index from the next one,
 * behind those that came meanwhile. */
void api_on_read_fail(api_t *self, const msg_read_t *read)
{
    api_recheck_on_read_fail(self);
    read_round_t *round = round_of(self, read->read_id);
    if (!round) {
        return;
    }
    metrics_add(self->metrics, METRIC_READ_INDEXES_FAILED, 1);
    if (read->error == API_LEADER_CHANGED || api_has_no_leader(read->error)) {
        call_list_move(&self->core->reads_next, PHASE_READ_INDEX, &round->calls);
        api_wait_for_leader(self);
        return;
    }
    call_t *call = NULL;
    while ((call = round->calls.first)) {
        api_fail(self, call, read->error ? read->error : API_LEADER_CHANGED);
    }
}

void api_on_applied(api_t *self, uint64_t index)
{
    self->core->view_stale = true;
    if (index > self->applied_index) {
        self->applied_index = index;
    }
    if (self->applied_index > self->commit_index) {
        self->commit_index = self->applied_index;
    }
    while (self->store && self->core->reads_applying.first &&
           self->core->reads_applying.first->read_index <= self->applied_index) {
        call_list_add(&self->core->reads_ready, PHASE_READY,
                      call_list_take(&self->core->reads_applying));
    }
    wake_behind(self);
    if (self->core->users.held_count) {
        api_resume_held(self);
    }
}

/* ---- execution ---- */

void api_run_reads(api_t *self)
{
    answer_recall(self);
    ask_read_index(self);
    if (api_serve_reads(self)) {
        api_resume_held(self);
        ask_read_index(self); /* for the linearizable reads among them */
    }
    /* Only the gateway that publishes the member is notified of every write. The other one unsubscribes when it has no
     * clients, so its view would never become stale, and would keep the files of deleted data on disk. */
    bool may_miss_writes = !self->cfg.publishes && self->core->call_count == 0;
    if (self->core->view_stale || may_miss_writes) {
        view_retire(&self->view); /* pins nothing while nobody reads */
    }
}
