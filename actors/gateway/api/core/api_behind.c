/* Sends clients to other members while this one is behind (messages/behind.h), and the others serve.
 *
 * A call is turned away only where it would wait for the cluster, so serializable reads and status calls still work.
 * ZeroMQ clients get "no leader", and gRPC clients get API_RETRY_ELSEWHERE.
 *
 * Until the request timeout, the fault may be a pause, which must cause only delay. The member then turns away only
 * what the client will resend, and ends nothing that has begun. Lease renewals are the exception, because a lease can
 * expire within that time. */
#include "actors/gateway/api/core/core_private.h"

#include "base/xalloc.h"

enum {
    /* clientv3 makes 100 attempts, 25 ms apart. With this delay, they last longer than a pause. */
    REFUSAL_DELAY_US = 50000,
    DELAYED_REFUSALS_MAX = 4096 /* further ones are sent at once */
};

/* A joining member holds its requests until it has caught up, and a fenced one has errors of its own. */
static bool sheds_clients(const api_t *self)
{
    return self->behind.others_serve && self->has_joined && !api_is_fenced(self);
}

/* ZeroMQ libraries that do not resend a write still fail over after "no leader". Other clients, such as Patroni, fail
 * over only after a timeout, so they always wait. */
bool api_sheds(const api_t *self, unsigned flags)
{
    bool retries = flags & CALL_RETRIES;
    return sheds_clients(self) && (flags & CALL_FAILS_OVER ? retries || self->behind.is_timed_out
                                                           : retries && self->behind.is_sustained);
}

/* A keepalive needs only the leader's answer. Refusing it would cost a client with one endpoint its lease. Any client
 * that keeps its keepalive stream open has to reopen it after an error, and every ZeroMQ library retries a renewal. */
bool api_is_unanswered(const api_t *self, const call_t *call)
{
    bool reopens = call->ops->is_endless && !call->local &&
                   (!call->half_closed || (call->flags & CALL_FAILS_OVER));
    return call->ops->asks_leader && self->behind.is_unanswered &&
           api_sheds(self, call->flags | (reopens ? CALL_RETRIES : 0));
}

bool api_turn_away(api_t *self, call_t *call)
{
    if (call->was_proposed || !(api_sheds(self, call->flags) || api_is_unanswered(self, call))) {
        return false;
    }
    api_fail(self, call, call->flags & CALL_FAILS_OVER ? API_NO_LEADER : API_RETRY_ELSEWHERE);
    return true;
}

/* A frozen member never sees a lock's release, but renews the waiter's lease. The waiter would thus hold the lock
 * without knowing it, and block all others. */
static bool requires_leader(const api_t *self, const api_method_t *method, unsigned flags)
{
    bool waits_for_keys = method->is_endless && method->uses_keys && !method->works_leaderless;
    return (flags & CALL_REQUIRE_LEADER) || (waits_for_keys && api_withholds_data(self, 0));
}

api_error_t api_refusal_as_behind(const api_t *self, const api_method_t *method, unsigned flags)
{
    if (!sheds_clients(self) || !requires_leader(self, method, flags) || method->asks_leader) {
        return API_NONE;
    }
    if (flags & CALL_FAILS_OVER) {
        return API_NO_LEADER; /* a cache would take a response as proof that it is current */
    }
    if (!method->is_endless) {
        return API_NONE; /* it is left to api_turn_away */
    }
    if (api_sheds(self, flags)) {
        return API_RETRY_ELSEWHERE; /* clientv3 would abandon a new watch after "no leader" */
    }
    return self->behind.is_timed_out ? API_NO_LEADER : API_NONE;
}

bool api_may_be_pausing(const api_t *self)
{
    return sheds_clients(self) && !self->behind.is_timed_out;
}

/* ---- delayed refusals ---- */

bool api_delay_refusal(const api_t *self, uint64_t id, const char *text)
{
    delayed_refusals_t *delayed = &self->core->delayed;
    if (!api_may_be_pausing(self) || delayed->count == DELAYED_REFUSALS_MAX ||
        strcmp(text, api_error_text(API_RETRY_ELSEWHERE)) != 0) {
        return false;
    }
    delayed->items =
        xgrow(delayed->items, &delayed->capacity, delayed->count + 1, sizeof *delayed->items);
    delayed->items[delayed->count++] =
        (delayed_refusal_t){.id = id, .due_us = self->now_us + REFUSAL_DELAY_US};
    return true;
}

/* The gRPC sink ignores a call that its client has cancelled meanwhile. */
void api_send_delayed_refusals(api_t *self)
{
    delayed_refusals_t *delayed = &self->core->delayed;
    size_t kept = 0;
    for (size_t i = 0; i < delayed->count; i++) {
        if (self->is_stopping || delayed->items[i].due_us <= self->now_us) {
            self->sink.finish(self->sink.context, delayed->items[i].id,
                              api_error_code(API_RETRY_ELSEWHERE),
                              api_error_text(API_RETRY_ELSEWHERE));
        } else {
            delayed->items[kept++] = delayed->items[i];
        }
    }
    delayed->count = kept;
}

uint64_t api_delayed_refusals_deadline(const api_t *self)
{
    return self->core->delayed.count ? self->core->delayed.items[0].due_us : DEADLINE_NONE;
}

/* ---- calls that are waiting ---- */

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
    api_error_t refusal = api_refusal_as_frozen(self, call->method, call->flags);
    if (refusal && call->ops->is_endless && !call->local) {
        api_fail(self, call, refusal);
        return true;
    }
    if (self->behind.is_timed_out && call->ops->is_endless &&
        api_refusal_as_behind(self, call->ops, call->flags)) {
        api_fail(self, call, API_NO_LEADER);
        return true;
    }
    /* A library fails over only after its writes have ended. Their outcome is unknown, so it never resends them. */
    if (call->proposal && (call->flags & CALL_FAILS_OVER) && self->behind.is_timed_out) {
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
