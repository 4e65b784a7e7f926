/* Sends clients to other members while this one is behind (messages/behind.h), and the others serve.
 *
 * A call is turned away only where it would wait for the cluster, so serializable reads and status calls still work.
 * ZeroMQ clients stay with one member, and fail over after "no leader". etcd's clients get API_RETRY_ELSEWHERE, and
 * only once the condition is sustained, because most of them report it as an error. Both texts promise that the request
 * had no effect. */
#include "actors/gateway/api/core/core_private.h"

/* A joining member holds its requests until it has caught up, and a fenced one has errors of its own. */
static bool sheds_clients(const api_t *self)
{
    return self->behind.others_serve && self->has_joined && !api_is_fenced(self);
}

static bool sheds(const api_t *self, const call_t *call)
{
    return sheds_clients(self) && !call->local &&
           ((call->flags & CALL_FAILS_OVER) || self->behind.is_sustained);
}

bool api_turn_away(api_t *self, call_t *call)
{
    if (!sheds(self, call) || call->was_proposed) {
        return false;
    }
    api_fail(self, call, call->flags & CALL_FAILS_OVER ? API_NO_LEADER : API_RETRY_ELSEWHERE);
    return true;
}

/* A keepalive needs only the leader's answer. Refusing it would cost a client with one endpoint its lease. */
bool api_is_unanswered(const api_t *self, const call_t *call)
{
    return call->ops->asks_leader && self->behind.is_unanswered && sheds(self, call);
}

/* The other calls of etcd's clients are left to api_turn_away, whether they require a leader or not. */
bool api_is_refused_as_behind(const api_t *self, const api_method_t *method, unsigned flags)
{
    return sheds_clients(self) && (flags & CALL_REQUIRE_LEADER) && !method->asks_leader &&
           (method->is_endless || (flags & CALL_FAILS_OVER));
}

static void turn_away_reads(api_t *self, call_list_t *list)
{
    for (call_t *call = list->first, *next = NULL; call; call = next) {
        next = call->next;
        (void)api_turn_away(self, call);
    }
}

void api_turn_away_waiting(api_t *self)
{
    if (!sheds_clients(self)) {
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

/* Returns true if it has ended the call. */
static bool end_if_stuck(api_t *self, call_t *call)
{
    if (call->ops->is_endless && api_is_refused_as_behind(self, call->ops, call->flags)) {
        api_fail(self, call, API_NO_LEADER);
        return true;
    }
    /* A library fails over only after its writes have ended. Their outcome is unknown, so it never resends them. */
    if (call->proposal && (call->flags & CALL_FAILS_OVER) && self->behind.is_sustained) {
        api_give_up(self, call, API_TIMEOUT);
        return true;
    }
    bool is_read =
        api_waits_for_read_index(self, call) || call->list == &self->core->reads_applying;
    return (is_read || api_is_unanswered(self, call)) && api_turn_away(self, call);
}

void api_on_behind(api_t *self, behind_t behind)
{
    self->behind = behind;
    size_t at = 0;
    call_t *call = NULL;
    while (sheds_clients(self) && (call = id_map_next(&self->core->calls, &at))) {
        if (end_if_stuck(self, call)) {
            id_map_again(&at);
        }
    }
}
