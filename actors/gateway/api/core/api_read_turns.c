/* Decides whose reads run in a turn of the gateway.
 *
 * Reads that have just become ready start in order of arrival, for up to half of the turn's budget. The rest wait in
 * their client's queue. Clients then take turns by the work that their reads have cost, however many calls each has.
 * Work is counted in keys. Where there is a clock, time counts too, because a read may have to wait for the disk. */
#include <assert.h>

#include "actors/gateway/api/core/core_private.h"

enum { KEYS_PER_US = LIMIT_TURN_KEYS / 1000 }; /* a turn's reads take about a millisecond */

bool api_has_reads(const api_t *self)
{
    const api_core_t *core = self->core;
    if (core->stall.is_stalled || core->stall.applier.count) {
        return false;
    }
    return core->clients.long_read_count ||
           (self->store && (core->reads_ready.count || core->clients.read_count));
}

uint64_t api_read_progress(const api_t *self, const call_t *call)
{
    return call->phase == PHASE_READ_TURN ? self->core->read_progress_us : 0;
}

/* Returns the cost of the work since the clock read `since_us`, but at least `keys`. */
static size_t measure(api_t *self, uint64_t since_us, size_t keys)
{
    if (self->clock_us == since_us) { /* a get has just read the clock for its own metric */
        self->clock_us = metrics_clock_us(self->metrics, self->now_us);
    }
    size_t by_time = (size_t)metrics_elapsed_us(since_us, self->clock_us) * KEYS_PER_US;
    keys = keys > READ_START_KEYS ? keys : READ_START_KEYS;
    return by_time > keys ? by_time : keys;
}

/* Fetching a record from memory takes as long as several reads, so the next reads of a list fetch theirs together. */
static void prefetch(const api_t *self, call_t *call)
{
    slice_t keys[KV_EXPECT_MAX];
    size_t count = 0;
    for (size_t i = 0; i < KV_EXPECT_MAX && call && !call->is_prefetched; i++, call = call->next) {
        call->is_prefetched = true;
        if (call->ops->prefetches && call->range.key.len > 0 && call->range.range_end.len == 0) {
            keys[count++] = call->range.key;
        }
    }
    mvcc_expect(self->view->reader, keys, count);
}

/* `quoralctl migrate` lists the keys of its copy with serializable ranges, and health checks decide for themselves.
 * Other parts of this member would keep what they read, although its revision may be incomplete. */
static bool may_read_copy(const call_t *call)
{
    return call->local ? (call->flags & CALL_HEALTH_CHECK) != 0
                       : call->ops->reads_copy && call->range.serializable;
}

/* Starts the first read of the list, and returns its cost. */
static size_t start_read(api_t *self, call_list_t *list, bool *has_held_calls)
{
    uint64_t since_us = self->clock_us;
    prefetch(self, list->first);
    call_t *call = call_list_take(list);
    assert(self->view->head.applied_index >= call->read_index);
    api_load_resume(self, call);
    if (call->held.count) { /* it only waited to have its token checked */
        call->caller->confirmed_index = self->view->head.applied_index;
        *has_held_calls = true;
    } else if (api_is_refused_as_copying(self, call->ops) && !may_read_copy(call)) {
        api_fail(self, call, API_COPYING);
    } else if (call->held_op) {
        api_write_resume(self, call); /* its permission is checked when it is applied */
    } else if ((!self->view->rights && !self->cfg.secret) || api_may_read(self, call)) {
        call->skips_recheck = true; /* a later denial is a revocation */
        call->ops->read(self, call);
    }
    api_load_stop(self);
    return measure(self, since_us, 0);
}

/* Runs a slice of the first long read of the list, moves it to the end, and returns the cost. */
static size_t run_slice(api_t *self, call_list_t *list)
{
    uint64_t since_us = self->clock_us;
    call_t *call = call_list_take(list);
    call_list_add(list, PHASE_READING, call);
    api_load_resume(self, call);
    size_t keys = call->ops->slice(self, call);
    api_load_stop(self);
    return measure(self, since_us, keys);
}

/* The member's own reads, which include health probes, never wait. */
static size_t start_new_reads(api_t *self, bool *has_held_calls)
{
    call_list_t *ready = &self->core->reads_ready;
    size_t keys = 0;
    while (ready->first && !outbox_fatal_text(self->out)) {
        api_client_t *client = ready->first->client;
        if (ready->first->is_own || (keys < LIMIT_TURN_KEYS / 2 && client->reads.count == 0)) {
            keys += start_read(self, ready, has_held_calls);
        } else {
            call_list_add(&client->reads, PHASE_READ_TURN, call_list_take(ready));
            fair_enter(&client->read_turn, READ_START_KEYS);
        }
    }
    return keys;
}

static void take_turns(api_t *self, size_t budget, bool *has_held_calls)
{
    api_clients_t *clients = &self->core->clients;
    fair_node_t *turn = NULL;
    for (size_t keys = 0; keys < budget && !outbox_fatal_text(self->out) &&
                          (turn = fair_next(&clients->read_turns));) {
        api_client_t *client = turn->owner;
        if (client->reads.count == 0 && client->long_reads.count == 0) {
            fair_leave(turn); /* calls leave these lists without notice */
            continue;
        }
        bool slices = client->long_reads.count && (client->slices_next || client->reads.count == 0);
        client->slices_next = !slices;
        client->refs++; /* its last call may end */
        size_t cost = slices ? run_slice(self, &client->long_reads)
                             : start_read(self, &client->reads, has_held_calls);
        fair_charge(turn, cost);
        keys += cost;
        clients_unref(clients, &client);
    }
}

bool api_serve_reads(api_t *self)
{
    api_core_t *core = self->core;
    if (!api_has_reads(self) || !api_can_read(self)) {
        return false;
    }
    int rc = core->reads_ready.count || core->clients.read_count ? api_refresh_view(self) : 0;
    if (rc < 0) {
        api_broken(self, rc);
        return false;
    }
    self->clock_us = metrics_clock_us(self->metrics, self->now_us);
    core->read_progress_us = self->now_us;
    bool has_held_calls = false;
    size_t keys = start_new_reads(self, &has_held_calls);
    take_turns(self, LIMIT_TURN_KEYS - (keys < LIMIT_TURN_KEYS / 2 ? keys : LIMIT_TURN_KEYS / 2),
               &has_held_calls);
    if (memory_is_exhausted(self->cfg.memory)) {
        /* Waiting responses must not keep the views that these reads have used (view.h). */
        core->responses.check_us = self->now_us;
    }
    return has_held_calls;
}
