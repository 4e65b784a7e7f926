/* Ends the waiting calls that a member turns away while it is behind. api_verdict.c decides which. */
#include "actors/gateway/api/core/core_private.h"

static void turn_away_reads(api_t *self, call_list_t *list)
{
    for (call_t *call = list->first, *next = NULL; call; call = next) {
        next = call->next;
        (void)api_turn_away(self, call);
    }
}

void api_turn_away_waiting(api_t *self)
{
    if (!api_sheds_clients(self)) {
        return;
    }
    turn_away_reads(self, &self->core->reads_next);
    access_state_t *users = &self->core->users;
    size_t kept = 0;
    for (size_t i = 0; i < users->held_count; i++) {
        call_t *call = api_find_call(self, users->held[i]);
        if (call && !api_turn_away(self, call)) {
            users->held[kept++] = users->held[i];
        }
    }
    users->held_count = kept;
}

void api_on_behind(api_t *self, behind_t behind)
{
    self->behind = behind;
    size_t at = 0;
    call_t *call = NULL;
    while (api_sheds_clients(self) && (call = id_map_next(&self->core->calls, &at))) {
        api_error_t error = api_verdict_on_stuck(self, call);
        if (error) {
            api_give_up(self, call, error);
            id_map_again(&at);
        }
    }
}
