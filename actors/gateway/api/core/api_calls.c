/* What every stage can do with a call: count its memory, set its timeout, schedule it, respond to it and end it. */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "actors/gateway/api/core/core_private.h"
#include "actors/gateway/api/local_calls.h"

enum { SPARE_CALLS_MAX = 1024 }; /* about as many as end in one turn */

void api_release_call(api_t *self, call_t *call)
{
    void *known = id_map_remove(&self->core->calls, call->id);
    assert(known == call);
    api_load_on_release(self, call);
    if (call->request_id) {
        id_map_remove(&self->core->requests, call->request_id);
    }
    api_withdraw_write(self, call);
    call_list_leave(call);
    call_heap_set(&self->core->heap, call, DEADLINE_NONE);
    if (call->share || call->response) {
        api_drop_response(self, call);
    }
    if (call->ops->destroy) {
        call->ops->destroy(self, call);
    }
    while (call->held.count || call->rechecked.count) {
        bytes_t *message = message_queue_take(call->held.count ? &call->held : &call->rechecked);
        method_release_request(call->method, &message);
    }
    caller_unref(&call->caller);
    bytes_unref(&call->request);
    api_drop_proposal(self, call);
    for (api_share_t share = 0; share < API_SHARE_COUNT; share++) {
        if (call->shares[share]) {
            api_hold(self, call, share, 0);
        }
    }
    clients_unref(&self->core->clients, &call->client);
    self->core->call_count--;
    if (self->core->spare_count == SPARE_CALLS_MAX) {
        free(call);
        return;
    }
    call->next = self->core->spare_calls;
    self->core->spare_calls = call;
    self->core->spare_count++;
}

void api_count_refusal(const api_t *self)
{
    metrics_add(self->metrics, METRIC_OVER_SHARE, 1);
    metrics_add(self->metrics, METRIC_MEMORY_REFUSALS, 1);
}

void api_refuse(api_t *self, call_t *call)
{
    api_count_refusal(self);
    api_fail(self, call, API_TOO_MANY_REQUESTS);
}

bool api_refuse_if_exhausted(api_t *self, call_t *call)
{
    if (call->is_own || !memory_is_exhausted(self->cfg.memory)) {
        return false;
    }
    api_refuse(self, call);
    return true;
}

void api_hold(api_t *self, call_t *call, api_share_t share, size_t amount)
{
    clients_hold(&self->core->clients, call, share, amount);
}

bool api_may_receive(api_t *self, uint64_t connection, size_t bytes)
{
    return clients_may_receive(&self->core->clients, connection, bytes);
}

bool api_is_user_light(const api_t *self, slice_t user, size_t bytes)
{
    return clients_is_user_light(&self->core->clients, user, bytes);
}

void api_send_status(const api_t *self, uint64_t id, local_call_t *local, grpc_code_t code,
                     const char *text)
{
    if (local) {
        local_call_finish(local, code, text);
    } else if (!api_delay_refusal(self, id, text)) {
        self->sink.finish(self->sink.context, id, code, text);
    }
}

void api_measure(const api_t *self, call_t *call, histogram_t id)
{
    call->measured = (unsigned)id + 1;
    call->measured_us = self->now_us;
}

void api_measured(api_t *self, call_t *call, bool success)
{
    if (call->measured) {
        metrics_observe_outcome(self->metrics, (histogram_t)(call->measured - 1), success,
                                metrics_elapsed_us(call->measured_us, self->now_us));
        call->measured = 0;
    }
}

void api_finish(api_t *self, call_t *call, grpc_code_t code, const char *text)
{
    uint64_t id = call->id;
    local_call_t *local = call->local;
    char applied[320];
    if (call->effect == EFFECT_APPLIED && call->response && code != GRPC_OK &&
        code != GRPC_UNKNOWN) {
        /* Clients retry after Unavailable, and take ResourceExhausted for a refusal. */
        (void)snprintf(applied, sizeof applied,
                       "quoral: the write was applied, but its response was not delivered (%s)",
                       text);
        code = GRPC_UNKNOWN;
        text = applied;
    }
    api_measured(self, call, code == GRPC_OK);
    api_count_rpc(&self->core->rpc.handled[call->method][code], local);
    if (self->cfg.handling_times && !local) {
        rpc_metrics_observe(&self->core->rpc, call->method, self->now_us - call->started_us);
    }
    api_release_call(self, call);
    api_send_status(self, id, local, code, text);
}

/* Returns the error to report for a call. clientv3 logs in before it reopens a watch, and abandons the watch if that
 * login fails with one of etcd's errors. Repeating a login is harmless, so a failover gives it one that is retried. */
static api_error_t error_for_client(const api_method_t *method, unsigned flags, api_error_t error)
{
    bool is_failover =
        error == API_STOPPED || error == API_LEADER_CHANGED || error == API_TIMEOUT_LEADER_FAIL;
    return is_failover && method->is_login && !(flags & CALL_FAILS_OVER) ? API_RETRY_ELSEWHERE
                                                                         : error;
}

void api_fail(api_t *self, call_t *call, api_error_t error)
{
    assert(error != API_NONE);
    error = error_for_client(call->ops, call->flags, error);
    api_finish(self, call, api_error_code(error), api_error_text(error));
}

void api_return(api_t *self, call_t *call, api_error_t error)
{
    assert(call->effect == EFFECT_NONE);
    bytes_unref(&call->proposal); /* or the metrics would count it as failed */
    api_fail(self, call, error);
}

static void note_output(api_t *self, call_t *call, size_t len)
{
    call->unsent_bytes += len;
    api_load_add(self, call, LOAD_READ_BYTES, len);
    if (call->share) {
        read_memory_update(&self->core->responses.memory, call);
    }
}

void api_send(api_t *self, call_t *call, bytes_t **message_p)
{
    bytes_t *message = bytes_take(message_p);
    note_output(self, call, bytes_len(message));
    if (call->local) {
        local_call_message(call->local, self, &message);
        return;
    }
    rpc_metrics_add(&self->core->rpc.sent[call->method]);
    self->sink.message(self->sink.context, call->id, &message);
}

bool api_begin_parts(api_t *self, call_t *call, size_t len)
{
    if (call->local || !self->sink.begin_parts ||
        !self->sink.begin_parts(self->sink.context, call->id, len)) {
        return false;
    }
    rpc_metrics_add(&self->core->rpc.sent[call->method]);
    return true;
}

void api_send_part(api_t *self, call_t *call, bytes_t **part_p)
{
    note_output(self, call, bytes_len(*part_p));
    self->sink.part(self->sink.context, call->id, part_p);
}

void api_answer(api_t *self, call_t *call, bytes_t **message_p)
{
    api_send(self, call, message_p);
    api_finish(self, call, GRPC_OK, "");
}

void api_answer_buf(api_t *self, call_t *call, buf_t *out)
{
    bytes_t *answer = buf_bytes(out);
    buf_deinit(out);
    api_answer(self, call, &answer);
}

uint64_t api_local_id(api_t *self)
{
    return ++self->core->last_local_id;
}

call_t *api_find_call(const api_t *self, uint64_t call_id)
{
    return id_map_get(&self->core->calls, call_id);
}

const call_t *api_client_call(const api_t *self, const call_t *call)
{
    const call_t *parent =
        call->local && call->local->parent ? api_find_call(self, call->local->parent) : NULL;
    return parent ? parent : call;
}

bool api_is_abandoned(const api_t *self, const call_t *call)
{
    call = api_client_call(self, call);
    if (call->local) {
        return call->local->parent != 0;
    }
    return call->id && self->sink.is_abandoned &&
           self->sink.is_abandoned(self->sink.context, call->id);
}

call_t *api_next_call(const api_t *self, size_t *at)
{
    return id_map_next(&self->core->calls, at);
}

bool api_turn_away(api_t *self, call_t *call)
{
    api_error_t error = api_verdict_on_wait(self, call);
    if (error) {
        api_fail(self, call, error);
    }
    return error != API_NONE;
}

void api_call_cancel(api_t *self, uint64_t id)
{
    call_t *call = id_map_get(&self->core->calls, id);
    if (call) {
        api_count_rpc(&self->core->rpc.handled[call->method][GRPC_CANCELLED], call->local);
        api_measured(self, call, false);
        api_release_call(self, call);
    }
}

void api_call_recall(api_t *self, uint64_t id)
{
    call_t *call = id_map_get(&self->core->calls, id);
    if (call && api_is_returnable(self, call)) {
        api_return(self, call, API_NOT_SENT);
    }
}

void api_call_sent(api_t *self, uint64_t id, size_t bytes)
{
    call_t *call = id_map_get(&self->core->calls, id);
    if (!call) {
        return;
    }
    call->unsent_bytes -= bytes < call->unsent_bytes ? bytes : call->unsent_bytes;
    if (call->share) {
        api_response_sent(self, call);
    }
    if (call->ops->sent) {
        call->ops->sent(self, call, bytes);
    }
}

/* ---- what a call waits for ---- */

void api_set_timeout(api_t *self, call_t *call, uint64_t since_us)
{
    call->waits_since_us = since_us;
    /* An unanswered call is not turned away at once, because clientv3's KeepAliveOnce retries without a pause. */
    uint64_t due_us = since_us + (api_is_unanswered(self, call) ? API_LEADER_RETRY_US
                                                                : self->cfg.request_timeout_us);
    call_heap_set(&self->core->heap, call, earlier(call->client_due_us, due_us));
}

void api_clear_timeout(api_t *self, call_t *call)
{
    call_heap_set(&self->core->heap, call, call->client_due_us);
}

void api_read_soon(api_t *self, call_t *call, bool serializable)
{
    bool waits_for_leader = (call->flags & CALL_REQUIRE_LEADER) && !self->has_seen_leader;
    bool is_ready = serializable && !waits_for_leader && !call->is_read_withheld;
    call->is_read_withheld = false; /* later reads only continue this one */
    if (is_ready) {
        call_list_add(&self->core->reads_ready, PHASE_READY, call);
    } else {
        call_list_add(&self->core->reads_next, PHASE_READ_INDEX, call);
    }
}

void api_read_activate(api_t *self, call_t *call)
{
    call_list_leave(call);
    api_clear_timeout(self, call); /* it is being served now */
    call_list_add(&call->client->long_reads, PHASE_READING, call);
    fair_enter(&call->client->read_turn, READ_START_KEYS);
}

void api_drop_proposal(api_t *self, call_t *call)
{
    if (call->proposal) {
        metrics_add(self->metrics, METRIC_PROPOSALS_FAILED, 1);
        bytes_unref(&call->proposal);
    }
}

uint64_t api_add_request(api_t *self, call_t *call)
{
    id_map_put(&self->core->requests, ++self->core->last_request_id, call);
    return self->core->last_request_id;
}

void api_remove_request(api_t *self, uint64_t request_id)
{
    id_map_remove(&self->core->requests, request_id);
}

call_t *api_find_request(const api_t *self, uint64_t request_id)
{
    return id_map_get(&self->core->requests, request_id);
}

uint64_t api_request_id(api_t *self, call_t *call)
{
    assert(call->request_id == 0);
    call->request_id = api_add_request(self, call);
    return call->request_id;
}

void api_end_request(api_t *self, call_t *call)
{
    id_map_remove(&self->core->requests, call->request_id);
    call->request_id = 0;
    api_withdraw_write(self, call); /* even if the caller has already freed the proposal */
    api_drop_proposal(self, call);
}
