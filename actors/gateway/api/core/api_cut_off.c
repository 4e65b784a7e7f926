/* Turns calls away while the member has no leader or is cut off. api_verdict.c decides which. */
#include "actors/gateway/api/core/core_private.h"

enum { CHECK_US = 20000 };

static bool is_cut_off(const api_t *self)
{
    voters_t voters = api_count_voters(self, 0, DEADLINE_NONE);
    return voters.reached < api_quorum(voters.all);
}

uint64_t api_cut_off_deadline(const api_t *self)
{
    bool may_be_due = call_heap_first(&self->core->heap) && self->role.leader == 0;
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
    bool has_no_quorum = is_cut_off(self);
    size_t at = 0;
    call_t *call = NULL;
    while ((call = id_map_next(&self->core->calls, &at))) {
        api_error_t error = has_no_quorum
                                ? api_verdict_on_cut_off(self, call, api_client_call(self, call))
                                : API_NONE;
        error = error && may_leave(self, call) ? error : api_verdict_on_leaderless(self, call);
        if (error) {
            api_return(self, call, error);
            id_map_again(&at);
        }
    }
}
