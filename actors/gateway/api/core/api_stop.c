/* The request core's part of an orderly stop (docs/internals/design.md, "Stopping a member").
 *
 * After STOP, the protocol sends its clients away. Until they have left, the core still serves short calls, because a
 * client may have sent one before it saw the notice. Then the core closes: it refuses all calls, and confirms the stop
 * when the last one has ended. */
#include "actors/gateway/api/core/core_private.h"

/* With the leader's handover, a stop stays well within the ten seconds that Docker allows. */
enum { STOP_GRACE_US = 2000000 };

void api_set_has_clients(api_t *self, bool has_clients)
{
    self->core->stop.has_clients = has_clients;
}

static void end_streams(api_t *self)
{
    size_t at = 0;
    call_t *call = NULL;
    while ((call = id_map_next(&self->core->calls, &at))) {
        api_error_t error = api_verdict_on_stop(self, call);
        if (error) {
            api_fail(self, call, error);
            id_map_again(&at);
        }
    }
}

static void end_remaining_calls(api_t *self)
{
    size_t at = 0;
    call_t *call = NULL;
    while ((call = id_map_next(&self->core->calls, &at))) {
        api_give_up(self, call, api_verdict_after_grace(call));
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
