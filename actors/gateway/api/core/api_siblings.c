/* Keeps a request core in step with the member's other gRPC gateways. None of this runs if it is the only one.
 *
 * A client may get a response from one gateway and send its next request to another, which must then know of everything
 * that the response has shown. The applier therefore publishes its position before it sends any result, and each
 * gateway reads that in every turn. Changes that a position does not convey are announced in messages
 * (actors/applier/gateway_report.c). */
#include <assert.h>

#include "actors/gateway/api/core/core_private.h"

enum {
    /* A gateway stays subscribed this long after a call has waited for the store, since more are likely to. */
    SUBSCRIPTION_US = 20000,
    WEIGHING_US = 5000, /* about one round of the write window */
    /* No message tells a gateway that another one has freed room in the write window. */
    WINDOW_POLL_US = 1000
};

void api_siblings_init(api_t *self)
{
    siblings_t *siblings = self->cfg.siblings;
    if (!siblings) {
        return;
    }
    assert(self->cfg.applier && self->cfg.sibling_index < LIMIT_GATEWAYS);
    api_core_t *core = self->core;
    clients_share_limits(&core->clients, siblings);
    core->space.proposed.total = &siblings->proposed_bytes;
    write_window_share(&core->writes.window, siblings);
    core->siblings.weight_tally.total = &siblings->write_weights;
    core->siblings.clock_offset = 1; /* a published clock is never 0 */
}

/* ---- the store's position ---- */

bool api_has_missed_announcement(const api_t *self)
{
    return self->cfg.siblings && self->cfg.applier->announced_index > self->applied_index;
}

uint64_t api_newest_index(const api_t *self)
{
    uint64_t index = self->cfg.siblings ? self->cfg.applier->newest_index : 0;
    return index > self->applied_index ? index : self->applied_index;
}

int64_t api_newest_revision(const api_t *self)
{
    int64_t revision = self->cfg.siblings ? self->cfg.applier->newest_revision : 0;
    return revision > self->revision ? revision : self->revision;
}

/* Queued writes wait for the other gateways' proposals too, so their results keep them from timing out. */
static void note_progress_of_others(api_t *self)
{
    api_core_t *core = self->core;
    size_t delivered = tally_others(&core->writes.window.delivered_tally);
    if (delivered != core->siblings.others_delivered) {
        core->siblings.others_delivered = delivered;
        core->writes.progress_us = self->now_us;
    }
}

uint64_t api_siblings_begin_flush(api_t *self)
{
    note_progress_of_others(self);
    /* Another gateway may have read a span that the applier has written but not published yet. */
    self->core->view_stale = true;
    uint64_t commit = self->cfg.applier->newest_commit;
    self->commit_index = commit > self->commit_index ? commit : self->commit_index;
    uint64_t index = api_newest_index(self);
    int64_t revision = api_newest_revision(self);
    if (self->store && index > self->applied_index && !api_has_missed_announcement(self)) {
        self->revision = revision;
        return index;
    }
    return 0;
}

/* The write window needs every APPLIED too, to tell a slow disk from the other gateways' writes. */
static bool needs_every_span(const api_core_t *core)
{
    return core->reads_applying.count || core->reads_behind.count || core->users.held_count ||
           core->recheck.count || core->clients.write_count;
}

static void update_subscription(api_t *self)
{
    sibling_state_t *state = &self->core->siblings;
    if (needs_every_span(self->core)) {
        state->subscribed_until_us = self->now_us + SUBSCRIPTION_US;
    }
    bool is_wanted = self->now_us < state->subscribed_until_us;
    if (is_wanted != state->is_subscribed) {
        state->is_subscribed = is_wanted;
        msg_t *msg = msg_new(MSG_SUBSCRIBE_APPLIED);
        msg->u.subscribe_applied.wanted = is_wanted;
        outbox_put(self->out, ACTOR_APPLIER, &msg);
    }
}

/* ---- fair shares of the write window ----
 *
 * The clock of a fair queue (fair_queue.h) is the service that each waiting client has received. The gateways with
 * queued writes keep their clocks close together, so their clients are served as if they waited in one queue. The
 * gateway with the lowest clock never has to yield. */

static uint64_t own_clock(const api_core_t *core)
{
    return core->clients.write_turns.clock + core->siblings.clock_offset;
}

/* A gateway saves no credit while it has no queue. */
static void skip_idle_time(api_t *self)
{
    sibling_state_t *state = &self->core->siblings;
    uint64_t member_clock = self->cfg.siblings->write_clock;
    if (!state->has_queue && member_clock > own_clock(self->core)) {
        state->clock_offset += member_clock - own_clock(self->core);
    }
}

/* Returns UINT64_MAX if no other gateway has queued writes. */
static uint64_t lowest_other_clock(const api_t *self)
{
    uint64_t lowest = UINT64_MAX;
    for (size_t i = 0; i < LIMIT_GATEWAYS; i++) {
        uint64_t clock = self->cfg.siblings->write_clocks[i];
        lowest = clock && i != self->cfg.sibling_index && clock < lowest ? clock : lowest;
    }
    return lowest;
}

uint64_t api_siblings_write_credit(api_t *self)
{
    api_core_t *core = self->core;
    sibling_state_t *state = &core->siblings;
    skip_idle_time(self);
    if (!state->weight || self->now_us >= state->weighed_us + WEIGHING_US) {
        state->weighed_us = self->now_us;
        state->weight = clients_weigh_writers(&core->clients);
    }
    uint64_t lowest = lowest_other_clock(self);
    if (lowest == UINT64_MAX) {
        return UINT64_MAX;
    }
    /* With this lead, the gateways can together fill the window before they must hear from each other again. */
    uint64_t lead = (uint64_t)core->writes.window.control->size * CLIENT_WEIGHT /
                    (state->weight + tally_others(&state->weight_tally));
    uint64_t end = lowest + lead + 1;
    return end > own_clock(core) ? end - own_clock(core) : 0;
}

static void publish_writes(api_t *self)
{
    api_core_t *core = self->core;
    siblings_t *siblings = self->cfg.siblings;
    sibling_state_t *state = &core->siblings;
    write_window_publish(&core->writes.window);
    bool has_queue = core->clients.write_count > 0 && self->role.leader != 0;
    if (has_queue || state->has_queue) {
        skip_idle_time(self);
        state->has_queue = has_queue;
        tally_set(&state->weight_tally, has_queue ? state->weight : 0, 1);
        siblings->write_clocks[self->cfg.sibling_index] = has_queue ? own_clock(core) : 0;
    }
    if (own_clock(core) > siblings->write_clock) {
        uint64_t clock = earlier(own_clock(core), lowest_other_clock(self));
        if (clock >
            siblings->write_clock) { /* a race can set it back a little, which is harmless */
            siblings->write_clock = clock;
        }
    }
}

void api_siblings_end_turn(api_t *self)
{
    update_subscription(self);
    publish_writes(self);
    view_retire(&self->view); /* no APPLIED may come to release it */
}

uint64_t api_siblings_deadline(const api_t *self)
{
    const api_core_t *core = self->core;
    const sibling_state_t *state = &core->siblings;
    uint64_t due_us = state->is_subscribed ? state->subscribed_until_us : DEADLINE_NONE;
    /* The other gateways wait for a lost proposal to expire, even if this one has nothing more to send. */
    due_us = earlier(due_us, write_window_deadline(&core->writes.window));
    if (state->has_queue) {
        due_us = earlier(due_us, self->now_us + WINDOW_POLL_US);
    }
    if (core->clients.paused_count) {
        due_us = earlier(due_us, self->now_us + MEMORY_RETRY_US);
    }
    return due_us;
}
