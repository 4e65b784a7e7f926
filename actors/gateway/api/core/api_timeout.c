/* Ends the calls whose deadline has passed, with the error that etcd would give. */
#include "actors/gateway/api/core/core_private.h"

/* Have the members that are needed to get it into the log been reached ever since the request came? */
static bool is_connected(const api_t *self, const call_t *call)
{
    if (self->role.leader != 0 && self->role.leader != self->cfg.member_id) {
        return api_reaches(self, self->role.leader, call->started_us);
    }
    voters_t voters = api_count_voters(self, 0, call->started_us);
    return voters.reached >= api_quorum(voters.all);
}

/* Which of the timeouts etcd tells apart. What became of a proposal is open: its
 * leader was lost around the time of the request, or the connection to who decides is, or neither. */
static api_error_t timeout_error(const api_t *self, const call_t *call)
{
    if (call->phase == PHASE_REVISION) {
        metrics_add(self->metrics, METRIC_NATIVE_BEHIND, 1);
        return API_BEHIND;
    }
    if (call->ops->asks_leader && self->role.leader == 0) {
        return API_NO_LEADER;
    }
    if (api_is_returnable(self, call)) {
        return API_NOT_SENT;
    }
    if (call->phase == PHASE_LEVEL) {
        return API_TIMEOUT;
    }
    if (!call->proposal && api_resolve_key(self, call) == API_NOT_SECURED) {
        return API_NOT_SECURED;
    }
    /* A held call that is in a list waits for a read index, so its token may be valid. */
    if (call->held.count && self->store && !self->core->stall.applier.count &&
        call->phase == PHASE_ACTIVE) {
        return API_INVALID_AUTH_TOKEN; /* its login is not in this cluster's log */
    }
    if (!call->proposal && call->ops->timeout_error) {
        return call->ops->timeout_error;
    }
    if (api_invites_retry(self, call, api_client_call(self, call))) {
        return API_DEADLINE_EXCEEDED;
    }
    if (!call->proposal) {
        return API_TIMEOUT;
    }
    uint64_t window_us = 2 * self->core->election_timeout_us;
    uint64_t lost_us =
        self->core->leader_since_us > window_us ? self->core->leader_since_us - window_us : 0;
    bool around_election =
        call->started_us > lost_us && call->started_us < self->core->leader_since_us;
    if (around_election) {
        return API_TIMEOUT_LEADER_FAIL;
    }
    return is_connected(self, call) ? API_TIMEOUT : API_TIMEOUT_CONNECTION_LOST;
}

/* A question may have been due early in order to be turned away, for a reason that has ended since. A write that has
 * waited for a leader must not time out just after it is sent, because no client could safely resend it. */
static uint64_t extended_timeout_us(const api_t *self, const call_t *call)
{
    if (call->ops->asks_leader) {
        return call->waits_since_us + self->cfg.request_timeout_us;
    }
    bool may_commit = call->proposal && self->role.leader;
    return may_commit ? self->core->leader_since_us + self->core->election_timeout_us : 0;
}

void api_expire_calls(api_t *self)
{
    call_t *call = NULL;
    const call_list_t *slow = NULL;
    while ((call = call_heap_first(&self->core->heap)) && call->due_us <= self->now_us) {
        bool by_client = call->client_due_us <= self->now_us;
        if (!by_client && api_keeps_holding(self, call)) {
            api_set_timeout(self, call, self->now_us);
            continue;
        }
        if (api_is_unanswered(self, call) && api_turn_away(self, call)) {
            continue;
        }
        uint64_t later_us = extended_timeout_us(self, call);
        if (!by_client && self->now_us < later_us) {
            call_heap_set(&self->core->heap, call, earlier(call->client_due_us, later_us));
            continue;
        }
        if (api_poll_health_check(self, call)) {
            continue;
        }
        /* Waiting for the client's turn does not count as long as the member keeps serving requests. */
        uint64_t progress_us =
            call->proposal ? api_write_progress(self, call) : api_read_progress(self, call);
        if (!by_client && progress_us > call->started_us &&
            progress_us + self->cfg.request_timeout_us > self->now_us) {
            api_set_timeout(self, call, progress_us);
            continue;
        }
        if (!by_client && call->list != slow && call->phase == PHASE_READ_INDEX) {
            slow = call->list; /* those that wait together count once */
            metrics_add(self->metrics, METRIC_READ_INDEXES_SLOW, 1);
        }
        /* Clients replace the text of DEADLINE_EXCEEDED with their own, which would hide the advice. */
        bool is_deadline =
            by_client && !api_is_change_outcome_unknown(call) && !api_would_be_applied_twice(call);
        api_give_up(self, call, is_deadline ? API_DEADLINE_EXCEEDED : timeout_error(self, call));
    }
}
