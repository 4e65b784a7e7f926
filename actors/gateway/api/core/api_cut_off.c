/* Turns calls away while the member is cut off. api_verdict.c decides which. */
#include "actors/gateway/api/core/core_private.h"

enum { CHECK_US = 20000 };

static bool is_cut_off(const api_t *self)
{
    if (self->role.leader) {
        return false;
    }
    voters_t voters = api_count_voters(self, 0, DEADLINE_NONE);
    return voters.reached < api_quorum(voters.all);
}

uint64_t api_cut_off_deadline(const api_t *self)
{
    bool may_be_due = call_heap_first(&self->core->heap) && is_cut_off(self);
    return may_be_due ? self->core->cut_off_check_us : DEADLINE_NONE;
}

static bool may_leave(const api_t *self, const call_t *call)
{
    return !(call->flags & CALL_FAILS_OVER) ||
           (self->sink.may_leave && self->sink.may_leave(self->sink.context, call->id));
}

void api_turn_away_if_cut_off(api_t *self)
{
    if (self->now_us < api_cut_off_deadline(self)) {
        return;
    }
    self->core->cut_off_check_us = self->now_us + CHECK_US;
    size_t at = 0;
    call_t *call = NULL;
    while ((call = id_map_next(&self->core->calls, &at))) {
        api_error_t error = api_verdict_on_cut_off(self, call, api_client_call(self, call));
        if (error && may_leave(self, call)) {
            bytes_unref(&call->proposal); /* or the metrics would count it as failed */
            api_fail(self, call, error);
            id_map_again(&at);
        }
    }
}
