/* Holds client requests until the member has caught up with its own joining.
 *
 * A new member starts with an empty store and fills it from the leader's log or from a snapshot. Reading that store
 * would show a state from long before the member existed, and a watch "from now" would replay history. Each member
 * publishes its client URLs through the log (api_publish.c). Once the store contains them, it also contains everything
 * that was committed before the member first started, including users and roles. */
#include <stdlib.h>

#include "actors/gateway/api/core/core_private.h"
#include "base/xalloc.h"

enum { MESSAGE_OVERHEAD_BYTES = 64 }; /* so that empty messages count, too */

struct held_requests {
    bytes_t **items; /* in order of arrival */
    size_t count, capacity;
};

bool api_is_refused_as_learner(const api_t *self, const api_method_t *method)
{
    /* A joining voter is a learner in its initial configuration, so the role means nothing yet. */
    return self->has_joined && self->is_learner && !method->for_learners;
}

static size_t cost_of(const bytes_t *message)
{
    return bytes_len(message) + MESSAGE_OVERHEAD_BYTES;
}

bool api_hold_until_joined(api_t *self, call_t *call, bytes_t **message_p)
{
    if (self->has_joined || self->conflict || call->is_own || call->ops->while_joining) {
        return false;
    }
    if (!api_may_keep(self, call, cost_of(*message_p))) {
        return true;
    }
    if (!call->held) {
        call->held = xcalloc(1, sizeof *call->held);
        call_list_add(&self->core->join.calls, call);
        api_set_timeout(self, call, self->now_us);
    }
    held_requests_t *held = call->held;
    api_hold(self, call, API_SHARE_HELD, call->shares[API_SHARE_HELD] + cost_of(*message_p));
    held->items = xgrow(held->items, &held->capacity, held->count + 1, sizeof *held->items);
    held->items[held->count++] = bytes_take(message_p);
    return true;
}

/* A member with a leader is catching up, however long that takes. A keepalive still times out, so that its client can
 * renew the lease at another member. A watch needs no leader unless its client asked for one. */
bool api_keeps_holding(const api_t *self, const call_t *call)
{
    if (!call->held || call->ops->is_urgent) {
        return false;
    }
    bool is_catching_up = self->store && self->role.leader != 0;
    return is_catching_up || (call->ops->works_leaderless && !(call->flags & CALL_REQUIRE_LEADER));
}

/* Detaches the call's held requests and releases their budget. The caller frees the result. */
static held_requests_t take_held(api_t *self, call_t *call)
{
    held_requests_t held = *call->held;
    free(call->held);
    call->held = NULL;
    api_hold(self, call, API_SHARE_HELD, 0);
    return held;
}

void api_drop_held(api_t *self, call_t *call)
{
    if (!call->held) {
        return;
    }
    held_requests_t held = take_held(self, call);
    for (size_t i = 0; i < held.count; i++) {
        method_release_request(call->method, &held.items[i]);
    }
    free(held.items);
}

/* Any of the requests may end the call. */
static void resume(api_t *self, call_t *call)
{
    uint64_t id = call->id;
    method_t method = call->method;
    held_requests_t held = take_held(self, call);
    api_start_timeout(self, call);
    for (size_t i = 0; i < held.count; i++) {
        if (call) {
            api_dispatch(self, call, &held.items[i]);
            call = id_map_get(&self->core->calls, id);
        }
        method_release_request(method, &held.items[i]);
    }
    free(held.items);
    if (call && call->half_closed) {
        api_dispatch_half_close(self, call);
    }
}

/* Names do not prove publication in general: the first configuration has the names from --initial-cluster. */
static bool is_published(const api_t *self, const Quoral__ConfigurationMember *me)
{
    return me && (me->n_client_urls > 0 || (self->cfg.has_no_client_urls && me->name[0] != '\0'));
}

void api_check_joined(api_t *self, const Quoral__ConfigurationMember *me)
{
    if (!self->core->join.since_us) {
        self->core->join.since_us = self->now_us;
    }
    if (self->has_joined || !(self->cfg.has_joined || is_published(self, me))) {
        return;
    }
    self->has_joined = true;
    call_t *call = NULL;
    while ((call = call_list_take(&self->core->join.calls))) {
        if (api_is_refused_as_learner(self, call->ops)) {
            api_fail(self, call, API_NOT_SUPPORTED_FOR_LEARNER);
        } else {
            resume(self, call);
        }
    }
}
