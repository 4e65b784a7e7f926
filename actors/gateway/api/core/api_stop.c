/* The request core's part of an orderly stop (docs/internals/design.md, "Stopping a member").
 *
 * After STOP, the protocol sends its clients away. Until they have left, the core still serves short calls, because a
 * client may have sent one before it saw the notice. Then the core closes: it refuses all calls, and confirms the stop
 * when the last one has ended. */
#include "actors/gateway/api/core/core_private.h"

enum {
    /* With the leader's handover, a stop stays well within the ten seconds that Docker allows. */
    STOP_GRACE_US = 2000000,
    /* A keepalive, Lock or Campaign that is older than this counts as a stream. */
    SHORT_CALL_US = 500000
};

void api_set_has_clients(api_t *self, bool has_clients)
{
    self->core->stop.has_clients = has_clients;
}

/* Both texts promise that the call had no effect, so clients send even a write to another member. */
static api_error_t repeatable_error(const local_call_t *local, unsigned flags)
{
    return local ? API_STOPPED : flags & CALL_FAILS_OVER ? API_NO_LEADER : API_RETRY_ELSEWHERE;
}

/* A single renewal, or a request for a free lock, is short although its method may last for ever. */
static bool may_be_short(const api_t *self, method_t method, uint64_t started_us)
{
    return (self->core->methods[method].asks_leader || method_info(method)->type == RPC_UNARY) &&
           self->now_us < earlier(started_us, self->core->stop.since_us) + SHORT_CALL_US;
}

/* Local streams stay until the core closes, because clients' calls may depend on them. */
static bool must_end(const api_t *self, method_t method, const local_call_t *local,
                     uint64_t started_us)
{
    return self->core->methods[method].is_endless &&
           (self->core->stop.is_closed || (!local && !may_be_short(self, method, started_us)));
}

api_error_t api_stop_refusal(const api_t *self, const api_call_t *info)
{
    if (!self->is_stopping) {
        return API_NONE;
    }
    if ((info->flags & CALL_HEALTH_CHECK) || self->core->methods[info->method].checks_health) {
        return API_STOPPED;
    }
    bool is_refused =
        self->core->stop.is_closed || must_end(self, info->method, info->local, self->now_us);
    return is_refused ? repeatable_error(info->local, info->flags) : API_NONE;
}

/* The libraries of 0.20.0 know no stop notice. But they keep Native/Endpoints open, and fail over after "no leader". */
static void end_streams(api_t *self)
{
    size_t at = 0;
    call_t *call = NULL;
    while ((call = id_map_next(&self->core->calls, &at))) {
        if (must_end(self, call->method, call->local, call->started_us)) {
            bool is_notice = call->ops->lists_endpoints && (call->flags & CALL_FAILS_OVER);
            api_fail(self, call, is_notice ? API_NO_LEADER : API_STOPPED);
            id_map_again(&at);
        }
    }
}

static void end_remaining_calls(api_t *self)
{
    size_t at = 0;
    call_t *call = NULL;
    while ((call = id_map_next(&self->core->calls, &at))) {
        /* A library would resend a lost write, possibly after a later one of its session. */
        bool may_be_overtaken = call->was_lost && (call->flags & CALL_FAILS_OVER);
        bool is_repeatable = !call->has_taken_request ||
                             (api_is_write_queued(self, call) && !may_be_overtaken) ||
                             (!call->was_proposed && api_waits_for_read_index(self, call));
        api_give_up(self, call,
                    is_repeatable ? repeatable_error(call->local, call->flags) : API_STOPPED);
        id_map_again(&at);
    }
}

void api_on_stop(api_t *self)
{
    stop_state_t *stop = &self->core->stop;
    self->is_stopping = true;
    stop->since_us = self->now_us;
    stop->is_closed = !stop->has_clients;
    stop->streams_due_us = stop->is_closed ? DEADLINE_NONE : self->now_us + SHORT_CALL_US;
    end_streams(self);
}

void api_advance_stop(api_t *self)
{
    stop_state_t *stop = &self->core->stop;
    if (!self->is_stopping || stop->is_confirmed) {
        return;
    }
    bool is_overdue = self->now_us >= stop->since_us + STOP_GRACE_US;
    bool closes = !stop->is_closed && (is_overdue || !stop->has_clients);
    if (closes || self->now_us >= stop->streams_due_us) {
        stop->is_closed |= closes;
        stop->streams_due_us = DEADLINE_NONE;
        end_streams(self);
    }
    if (is_overdue) {
        end_remaining_calls(self);
    }
    if (stop->is_closed && self->core->call_count == 0) {
        stop->is_confirmed = true;
        outbox_stopped(self->out);
    }
}

uint64_t api_stop_deadline(const api_t *self)
{
    const stop_state_t *stop = &self->core->stop;
    if (!self->is_stopping || stop->is_confirmed) {
        return DEADLINE_NONE;
    }
    bool may_close = !stop->is_closed && !stop->has_clients;
    return may_close ? self->now_us : earlier(stop->streams_due_us, stop->since_us + STOP_GRACE_US);
}
