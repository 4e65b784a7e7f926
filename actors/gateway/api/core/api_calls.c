/* The life of a call: its start, the dispatch of its requests, its responses and its end. */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "actors/gateway/api/core/core_private.h"
#include "actors/gateway/api/local_calls.h"
#include "base/xalloc.h"
#include "messages/damage.h"

enum {
    CALL_BYTES = 1024,      /* a call, with what the protocol and the service keep for it */
    SPARE_CALLS_MAX = 1024, /* about as many as end in one turn */
    /* A lock keeps its name in the request, its key and its watchers. */
    ENDLESS_COPIES = 4,
    UNPACKED_FIELD_BYTES = 128,
    UNPACKED_SMALL_BYTES = 16 << 10 /* a smaller request unpacks to at most 1 MiB */
};

static call_t *new_call(api_t *self)
{
    call_t *call = self->core->spare_calls;
    if (call) {
        self->core->spare_calls = call->next;
        self->core->spare_count--;
        memset(call, 0, offsetof(call_t, load_key.data));
    } else {
        call = xcalloc(1, sizeof *call);
    }
    call->due_us = DEADLINE_NONE;
    self->core->call_count++;
    return call;
}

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
    api_drop_held(self, call);
    api_drop_caller(call);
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

static api_share_t share_of(const api_method_t *method)
{
    if (method->is_urgent) {
        return API_SHARE_KEEP_ALIVES;
    }
    return method->is_endless ? API_SHARE_STREAMS : API_SHARE_REQUESTS;
}

static void count_refusal(const api_t *self)
{
    metrics_add(self->metrics, METRIC_OVER_SHARE, 1);
    metrics_add(self->metrics, METRIC_MEMORY_REFUSALS, 1);
}

void api_refuse(api_t *self, call_t *call)
{
    count_refusal(self);
    api_fail(self, call, API_TOO_MANY_REQUESTS);
}

/* A local call works for the member, or for a client that has been admitted. It may be cleaning up. */
bool api_may_keep(api_t *self, call_t *call, size_t bytes)
{
    api_share_t share = call->shares[API_SHARE_HELD] ? API_SHARE_REQUESTS : share_of(call->ops);
    if (call->local || clients_admit(&self->core->clients, call->client, share, bytes)) {
        return true;
    }
    api_refuse(self, call);
    return false;
}

/* The call's user is known only with its first request. Services admit the requests of a client stream. */
static bool admit_request(api_t *self, call_t *call, size_t len)
{
    size_t bytes = method_takes_one_message(call->method) ? len : 0;
    bytes *= call->ops->is_endless ? ENDLESS_COPIES : 1;
    size_t fields = call->ops->unpacks && len > UNPACKED_SMALL_BYTES ? len / 2 : 0;
    fields = fields < LIMIT_MESSAGE_FIELDS ? fields : LIMIT_MESSAGE_FIELDS;
    if (!api_may_keep(self, call, bytes + fields * UNPACKED_FIELD_BYTES)) {
        return false;
    }
    api_hold(self, call, share_of(call->ops), CALL_BYTES + bytes);
    call->has_taken_request = true;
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

/* Local calls are not counted in the RPC metrics. */
static void count(_Atomic uint64_t *cell, const local_call_t *local)
{
    if (!local) {
        rpc_metrics_add(cell);
    }
}

static void send_status(const api_t *self, uint64_t id, local_call_t *local, grpc_code_t code,
                        const char *text)
{
    if (local) {
        local_call_finish(local, code, text);
    } else {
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
    if (call->has_written && code != GRPC_OK && code != GRPC_UNKNOWN) {
        /* Clients retry after Unavailable, and take ResourceExhausted for a refusal. */
        (void)snprintf(applied, sizeof applied,
                       "quoral: the write was applied, but its response was not delivered (%s)",
                       text);
        code = GRPC_UNKNOWN;
        text = applied;
    }
    api_measured(self, call, code == GRPC_OK);
    count(&self->core->rpc.handled[call->method][code], local);
    if (self->cfg.handling_times && !local) {
        rpc_metrics_observe(&self->core->rpc, call->method, self->now_us - call->started_us);
    }
    api_release_call(self, call);
    send_status(self, id, local, code, text);
}

void api_fail(api_t *self, call_t *call, api_error_t error)
{
    assert(error != API_NONE);
    api_finish(self, call, api_error_code(error), api_error_text(error));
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

call_t *api_next_call(const api_t *self, size_t *at)
{
    return id_map_next(&self->core->calls, at);
}

void api_broken(api_t *self, int error)
{
    assert(error < 0);
    assert(self->out);
    const kv_t *kv = self->store ? shared_object(self->store) : NULL;
    outbox_fatal_with(self->out, kv ? kv_damage(kv) : DAMAGE_NONE,
                      "reading the store failed (%d): %s", error,
                      kv ? kv_error_or(kv, DAMAGE_MALFORMED) : "");
}

/* Returns API_NONE, or the reason why the call may not start. Clients abandon a watch that is rejected for lack of a
 * leader, so that must not happen right after the member has started or during an election. */
static api_error_t check_begin(const api_t *self, const api_call_t *info)
{
    const api_method_t *method = &self->core->methods[info->method];
    if (self->is_stopping) {
        return API_STOPPED;
    }
    if (!info->local && api_is_refused_as_learner(self, method)) {
        return API_NOT_SUPPORTED_FOR_LEARNER;
    }
    if (api_is_refused_as_fenced(self, method)) {
        return API_UNHEALTHY;
    }
    bool waits = method->works_leaderless && self->core->leaderless_due_us != DEADLINE_NONE;
    if ((info->flags & CALL_REQUIRE_LEADER) && self->has_seen_leader && self->role.leader == 0 &&
        !waits) {
        return API_NO_LEADER;
    }
    return API_NONE;
}

bool api_has_lost_leader(const api_t *self, const call_t *call)
{
    return (call->flags & CALL_REQUIRE_LEADER) && self->has_seen_leader && self->role.leader == 0 &&
           self->core->leaderless_due_us == DEADLINE_NONE;
}

void api_call_begin(api_t *self, uint64_t id, const api_call_t *info, uint64_t now_us)
{
    self->now_us = now_us;
    count(&self->core->rpc.started[info->method], info->local);
    if (!info->local) {
        rpc_metrics_client(&self->core->rpc, info->client_version, info->method);
    }
    api_client_t *client = clients_open(&self->core->clients, info->connection);
    api_error_t error = check_begin(self, info);
    api_share_t share = share_of(&self->core->methods[info->method]);
    if (!error && !info->local && !clients_admit(&self->core->clients, client, share, CALL_BYTES)) {
        count_refusal(self);
        error = API_TOO_MANY_REQUESTS;
    }
    if (error) {
        if (!info->local) { /* some clients answer refusals with more requests */
            api_load_add(self, &(call_t){.id = id, .client = client}, LOAD_REQUESTS, 1);
        }
        clients_unref(&self->core->clients, &client);
        count(&self->core->rpc.handled[info->method][api_error_code(error)], info->local);
        send_status(self, id, info->local, api_error_code(error), api_error_text(error));
        return;
    }
    call_t *call = new_call(self);
    call->id = id;
    call->method = info->method;
    call->ops = &self->core->methods[info->method];
    call->service = self->core->service_states[call->ops->service];
    call->flags = info->flags;
    call->connection = info->connection;
    call->local = info->local;
    call->started_us = now_us;
    call->client_due_us = info->deadline_us;
    call->client = client;
    api_hold(self, call, API_SHARE_CALLS, 1);
    api_hold(self, call, share, CALL_BYTES);
    api_note_caller(call, info);
    id_map_put(&self->core->calls, id, call);
    api_start_timeout(self, call);
}

static void fail_decode(api_t *self, call_t *call)
{
    rpc_metrics_receive_failed(self->metrics, call->method);
    /* These are the messages of grpc-go and its protobuf library. */
    bool unary = method_info(call->method)->type == RPC_UNARY;
    api_finish(self, call, GRPC_INTERNAL,
               unary ? "grpc: error unmarshalling request: proto: cannot parse invalid wire-format "
                       "data"
                     : "grpc: failed to unmarshal the received message: proto: cannot parse "
                       "invalid wire-format data");
}

/* Invalid credentials leave the call with its connection. The request's permission check reports them. */
static void assign_user(api_t *self, call_t *call)
{
    principal_t who;
    if (!call->client->user && !call->list &&
        api_identify(self, call, shared_object(self->rights), &who) == API_NONE && who.revision) {
        clients_set_user(&self->core->clients, call, call->caller->user);
    }
}

void api_take_request(api_t *self, call_t *call, bytes_t **message_p)
{
    api_error_t error = api_resolve_key(self, call);
    if (error) {
        api_deny(self, call, error);
        return;
    }
    if (self->rights) {
        assign_user(self, call);
    }
    if (!call->has_taken_request && !admit_request(self, call, bytes_len(*message_p))) {
        return;
    }
    method_t method = call->method; /* the call may end below */
    request_t request; /* not zeroed: it is large, and the decoder initializes its part */
    request.message = bytes_take(message_p);
    bool is_timed = bytes_len(request.message) >= LOAD_TIMED_BYTES;
    if (is_timed) {
        api_load_start(self, call);
    }
    int rc = call->ops->decode(bytes_slice(request.message), &request);
    api_load_on_request(self, call, rc == 0 ? &request : NULL);
    if (rc == DECODE_MALFORMED) {
        fail_decode(self, call);
    } else if (rc == DECODE_TOO_LARGE) {
        api_fail(self, call, API_TOO_MANY_OPS);
    } else if (!self->rights || api_admits(self, call)) {
        call->ops->handle(self, call, &request);
    }
    if (is_timed) {
        api_load_stop(self);
    }
    method_release_request(method, &request.message);
}

void api_dispatch(api_t *self, call_t *call, bytes_t **message_p)
{
    if ((self->store && !self->rights && !self->cfg.secret) || !api_holds(self, call, message_p)) {
        api_take_request(self, call, message_p);
    }
}

void api_dispatch_half_close(api_t *self, call_t *call)
{
    bool is_held = call->held || (call->caller && call->caller->held_count);
    if (call->ops->half_closed && !is_held) {
        call->ops->half_closed(self, call);
    }
}

void api_call_message(api_t *self, uint64_t id, bytes_t **message_p, uint64_t now_us)
{
    bytes_t *message = bytes_take(message_p);
    self->now_us = now_us;
    call_t *call = id_map_get(&self->core->calls, id);
    if (!call) {
        bytes_unref(&message);
        return;
    }
    method_t method = call->method; /* the call may end below */
    count(&self->core->rpc.received[method], call->local);
    /* The client may have seen a newer store through another gateway. */
    self->core->view_stale |= self->cfg.siblings != NULL;
    if (call->has_request && method_takes_one_message(method)) {
        api_finish(self, call, GRPC_INTERNAL,
                   "cardinality violation: received more than one request message");
    } else {
        call->has_request = true;
        if ((call->flags & CALL_TIMES_UPLOAD) && method_takes_one_message(method)) {
            call->started_us = now_us;
            api_start_timeout(self, call);
        }
        if (!api_hold_until_joined(self, call, &message)) {
            api_dispatch(self, call, &message);
        }
    }
    method_release_request(method, &message);
}

void api_call_half_close(api_t *self, uint64_t id, uint64_t now_us)
{
    self->now_us = now_us;
    call_t *call = id_map_get(&self->core->calls, id);
    if (!call || call->half_closed) {
        return;
    }
    call->half_closed = true;
    if (!call->has_request && method_takes_one_message(call->method)) {
        api_finish(self, call, GRPC_INTERNAL, "cardinality violation: received no request message");
    } else {
        api_dispatch_half_close(self, call);
    }
}

void api_call_cancel(api_t *self, uint64_t id)
{
    call_t *call = id_map_get(&self->core->calls, id);
    if (call) {
        count(&self->core->rpc.handled[call->method][GRPC_CANCELLED], call->local);
        api_measured(self, call, false);
        api_release_call(self, call);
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
