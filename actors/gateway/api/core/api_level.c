/* Requests that need a feature level.
 *
 * A new cluster serves clients a moment before its leader has raised the level, and a follower applies that entry later
 * still. A request therefore waits as long as the level can be expected to rise. It is refused at once only if a member
 * is known to run a version that is too old. */
#include "actors/gateway/api/core/core_private.h"

/* When the call stops waiting unless something changes: 0 = now, DEADLINE_NONE = at its normal timeout. */
static uint64_t wait_ends_us(const api_t *self, const call_t *call)
{
    if (self->level >= call->needed_level) {
        return 0;
    }
    if (self->store && self->peers_level) {
        return self->peers_level >= call->needed_level ? DEADLINE_NONE : 0;
    }
    if (!self->store || self->role.leader == 0) {
        return DEADLINE_NONE;
    }
    /* A member has not been heard from yet, or it runs version 0.1.0, whose level is 0. */
    uint64_t since_us = api_all_reached_since(self);
    since_us = earlier(since_us, call->started_us);
    since_us = since_us > self->core->leader_since_us ? since_us : self->core->leader_since_us;
    return since_us + LIMIT_UNKNOWN_VERSION_WAIT_US;
}

bool api_awaits_level(const api_t *self, const call_t *call)
{
    return self->now_us < wait_ends_us(self, call);
}

uint64_t api_level_deadline(const api_t *self)
{
    uint64_t due_us = DEADLINE_NONE;
    for (const call_t *call = self->core->level_waiters.first; call; call = call->next) {
        due_us = earlier(due_us, wait_ends_us(self, call));
    }
    return due_us;
}
