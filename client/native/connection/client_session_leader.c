/* The part of client_session that leaves a member that is behind or has no leader.
 *
 * A member in a minority partition answers heartbeats, and holds each request for longer than the client waits. The
 * client therefore sees only timeouts, as it does on a slow member. Maintenance/Status tells the two apart.
 *
 * A member that is behind answers "no leader" at once, and only to requests that it has not begun. A member without a
 * leader returns an unsent write with API_NOT_SENT if the client may be better off staying. */
#include "client/native/connection/client_session_private.h"

#include "base/wire.h"
#include "messages/field_numbers.h"

/* Only the first "no leader" after this long without one starts a failover. Further ones suggest that no member
 * has a leader. */
enum { REFUSAL_QUIET_US = 3000000 };

enum {
    RESEND_PAUSE_US = 250000, /* before a refused write goes to the same member again */
    REDIAL_US = 1000000       /* the least age of a link that repeated refusals end */
};

/* Returns whether the StatusResponse is well-formed and names no leader. */
static bool is_leaderless(slice_t response)
{
    return wire_is_valid(response) && wire_get_u64(response, PB_STATUS_RESPONSE_LEADER) == 0;
}

static void on_done(client_call_t *call, uint64_t now_us);

/* The link may be closed after the answer, so unsent writes must return before it. */
static void ask_status(client_session_t *self, uint64_t now_us)
{
    client_session_recall(self);
    self->is_status_final = self->is_failing_over || !self->member.accepts_recall;
    self->status_call = (client_call_t){.method = "etcdserverpb.Maintenance/Status",
                                        .is_repeatable = true,
                                        .deadline_us = now_us + CLIENT_QUESTION_US,
                                        .on_done = on_done,
                                        .owner = self};
    client_session_call(self, &self->status_call, now_us);
}

static void on_done(client_call_t *call, uint64_t now_us)
{
    client_session_t *self = call->owner;
    bool is_renewal_late = self->is_renewal_late;
    self->is_renewal_late = false;
    if (call->code != GRPC_OK || !is_leaderless(call->answer)) {
        return;
    }
    client_session_move(self, now_us);
    /* The library retries its own writes. It waits for the application's unless that could let a lease expire. It then
     * asks once more, for the writes that it has sent since the last question. A rotation blocks that question. */
    bool is_final = self->is_status_final || self->rotation != ROTATION_NONE;
    if (!client_calls_has_application_write(&self->calls) || (is_renewal_late && is_final)) {
        self->failover_until_us = now_us;
    } else if (is_renewal_late && self->is_failing_over) {
        self->is_renewal_late = true;
        ask_status(self, now_us);
    }
}

void client_session_check_leader(client_session_t *self, const client_call_t *timed_out,
                                 uint64_t now_us)
{
    self->is_renewal_late |= strcmp(timed_out->method, "etcdserverpb.Lease/LeaseKeepAlive") == 0;
    if (self->phase == UP && timed_out != &self->status_call &&
        !client_call_is_open(&self->status_call) &&
        client_failover_has_alternative(&self->failover)) {
        ask_status(self, now_us);
    }
}

/* The later writes must come back too, or they would overtake the refused one when a leader is elected. */
static void pause_writes(client_session_t *self, uint64_t now_us)
{
    if (!self->is_failing_over && !self->resend_us) {
        self->resend_us = now_us + RESEND_PAUSE_US;
        client_session_recall(self);
    }
}

/* Other members may serve or be down, which this one cannot tell. So the client stays as long as the write can wait. */
bool client_session_resend_if_unsent(client_session_t *self, client_call_t *call, grpc_code_t code,
                                     slice_t text, uint64_t now_us)
{
    if (code != GRPC_UNAVAILABLE || !slice_equal(text, slice_str(api_error_text(API_NOT_SENT)))) {
        return false;
    }
    bool is_resent = !call->is_repeatable && !call->on_message; /* others have their own retries */
    if (is_resent) {
        client_calls_wait_again(&self->calls, call);
        pause_writes(self, now_us);
    } else {
        call->refusals = 0; /* it has waited at the member, and a backoff would end it early */
    }
    if (is_resent && ++call->refusals % REFUSALS_IN_A_ROW == 0) {
        client_session_move(self, now_us);
    } else if (now_us + RESEND_PAUSE_US >= call->deadline_us) { /* this is its timeout */
        client_session_check_leader(self, call, now_us);
    }
    return is_resent;
}

bool client_session_move_if_refused(client_session_t *self, const client_call_t *call,
                                    grpc_code_t code, slice_t text, uint64_t now_us)
{
    if (code != GRPC_UNAVAILABLE || !slice_equal(text, slice_str(api_error_text(API_NO_LEADER)))) {
        return false;
    }
    if (now_us >= self->refusal_moves_us) {
        client_session_move(self, now_us);
    }
    self->refusal_moves_us = now_us + REFUSAL_QUIET_US;
    /* Only a member that is behind refuses a call that does not require a leader. Even a sole endpoint is then worth
     * redialing, because it may be a load balancer. But such a member would refuse a new login, which renewals need. */
    bool is_logged_in = self->login.call.body.len > 0 && call != &self->login.call;
    if (!call->needs_leader && now_us >= self->failover.connected_us + REDIAL_US && !is_logged_in &&
        !client_calls_has_application_write(&self->calls)) {
        client_session_redial(self, now_us);
    }
    if (call->is_repeatable || call->on_message) { /* the owner of a stream resumes it */
        return false;
    }
    pause_writes(self, now_us);
    return self->resend_us < call->deadline_us;
}

static client_call_t *first_waiting_write(const client_session_t *self)
{
    client_call_t *call = TAILQ_FIRST(&self->calls.waiting);
    while (call && !client_call_is_application_write(call)) {
        call = TAILQ_NEXT(call, link);
    }
    return call;
}

/* A thread that waits for its write has started no later one, so a lost shared lease need not fail it. */
static bool keeps_order(const client_call_t *call)
{
    const client_expiring_t *keys = call->expiring;
    return client_call_is_application_write(call) && !(keys && keys->refusal && keys->is_awaited);
}

bool client_session_fail_if_overtaken(client_session_t *self, client_call_t *call, uint64_t now_us)
{
    if (!keeps_order(call) || call->number >= self->newest_write) {
        return false;
    }
    api_error_t error =
        call->expiring && call->expiring->refusal ? call->expiring->refusal : API_NO_LEADER;
    slice_t text = slice_str(api_error_text(error));
    client_calls_remove(&self->calls, call);
    client_session_report_denial(self, call, text, now_us);
    client_call_fail(call, api_error_code(error), text, false, now_us);
    return true;
}

void client_session_fail_overtaken(client_session_t *self, uint64_t now_us)
{
    client_call_t *call = NULL;
    while ((call = first_waiting_write(self)) &&
           client_session_fail_if_overtaken(self, call, now_us)) {
    }
}

bool client_session_awaits_later_write(client_session_t *self, const client_call_t *call)
{
    if (!keeps_order(call) || call->number >= self->newest_sent) {
        return false;
    }
    if (client_calls_has_write_since(&self->calls, call->number)) {
        return true;
    }
    self->newest_sent = call->number; /* spares the next resends that search */
    return false;
}

void client_session_step_resend(client_session_t *self, uint64_t now_us)
{
    if (!self->resend_us || now_us < self->resend_us) {
        return;
    }
    client_session_fail_overtaken(self, now_us);
    /* A later write that is still in flight may yet overtake the refused one. */
    const client_call_t *first = first_waiting_write(self);
    bool must_wait = first && client_calls_has_write_since(&self->calls, first->number);
    self->resend_us = must_wait ? now_us + RESEND_PAUSE_US : 0;
    if (must_wait) {
        client_session_recall(self); /* its upload may have ended after the last recall */
    }
}
