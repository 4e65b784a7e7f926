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
    WEIGHING_US = 5000,   /* about one round of the write window */
    MEMORY_POLL_US = 2000 /* no message tells a gateway that another one has freed memory */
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
    read_memory_share_limits(&core->responses.memory, siblings, self->cfg.sibling_index);
    core->space.proposed.total = &siblings->proposed_bytes;
    core->siblings.weight.total = &siblings->write_weights;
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

void api_siblings_begin_flush(api_t *self)
{
    /* Another gateway may have read a span that the applier has written but not published yet. */
    self->core->view_stale = true;
    uint64_t commit = self->cfg.applier->newest_commit;
    self->commit_index = commit > self->commit_index ? commit : self->commit_index;
    uint64_t index = api_newest_index(self);
    int64_t revision = api_newest_revision(self);
    if (self->store && index > self->applied_index && !api_has_missed_announcement(self)) {
        self->revision = revision;
        api_on_applied(self, index);
    }
    read_memory_poll(&self->core->responses.memory);
}

/* The write window needs every APPLIED too, to tell a slow disk from the other gateways' writes. */
static bool needs_every_span(const api_core_t *core)
{
    return core->reads_applying.count || core->reads_behind.count || core->users.held_count ||
           core->clients.write_count;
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

/* ---- the write window ---- */

/* A gateway that measured its base latency behind the others' writes would aim at a longer queue and crowd them out. */
static uint64_t exchange_base_latency(const api_t *self, uint64_t own_us)
{
    _Atomic uint64_t *latencies_us = self->cfg.siblings->base_latencies_us;
    uint64_t lowest_us = 0;
    latencies_us[self->cfg.sibling_index] = own_us;
    for (size_t i = 0; own_us && i < LIMIT_GATEWAYS; i++) {
        uint64_t latency_us = latencies_us[i];
        lowest_us = latency_us && (!lowest_us || latency_us < lowest_us) ? latency_us : lowest_us;
    }
    return lowest_us;
}

/* Gives the window the fraction of the member's waiting clients that wait at this gateway. */
static void weigh_writers(api_t *self)
{
    api_core_t *core = self->core;
    sibling_state_t *state = &core->siblings;
    if (self->now_us < state->weighed_us + WEIGHING_US ||
        (!core->clients.write_count && !state->weight.published)) {
        return;
    }
    state->weighed_us = self->now_us;
    size_t weight = clients_weigh_writers(&core->clients);
    tally_set(&state->weight, weight, 1);
    write_window_t *window = &core->writes.window;
    uint64_t base_us = exchange_base_latency(self, weight ? window->base_us + 1 : 0);
    if (weight) {
        write_window_share(window, weight, weight + tally_others(&state->weight), base_us);
    } else {
        write_window_share(window, 1, 1, 0);
    }
}

void api_siblings_end_turn(api_t *self)
{
    update_subscription(self);
    weigh_writers(self);
    view_unref(&self->view); /* no APPLIED may come to release it */
}

uint64_t api_siblings_deadline(const api_t *self)
{
    const api_core_t *core = self->core;
    const sibling_state_t *state = &core->siblings;
    uint64_t due_us = state->is_subscribed ? state->subscribed_until_us : DEADLINE_NONE;
    if (state->weight.published) {
        due_us = earlier(due_us, state->weighed_us + WEIGHING_US);
    }
    if (read_memory_has_waiters(&core->responses.memory)) {
        due_us = earlier(due_us, self->now_us + MEMORY_POLL_US);
    }
    return due_us;
}
