/* Admission: starts calls, holds the requests that cannot be served yet, and passes the others to their handlers.
 *
 * A request is held until the member has joined (api_join.c), and while the feature level is too low (api_level.c).
 *
 * A request also waits while its user is unknown: its token comes from a login that this member has not
 * applied, or the store is not open and no later check would catch the request, or a stalled store keeps the gateway
 * from reading a change of users.
 *
 * A token may name a log index or, as a JWT, an auth revision that this member has not reached. It then comes from a
 * member that is further ahead, or from another history, such as etcd before a migration or the cluster before a
 * restore. One linearizable read tells the two apart. A token that is still ahead after it is refused, so that its
 * client logs in again before its deadline. */
#include <stdlib.h>

#include "actors/gateway/api/core/core_private.h"
#include "actors/gateway/api/local_calls.h"
#include "base/xalloc.h"

enum {
    CALL_BYTES = 1024,           /* a call, with what the protocol and the service keep for it */
    MESSAGE_OVERHEAD_BYTES = 64, /* so that empty messages count, too */
    /* A lock keeps its name in the request, its key and its watchers. */
    ENDLESS_COPIES = 4,
    UNPACKED_FIELD_BYTES = 128,
    UNPACKED_SMALL_BYTES = 16 << 10 /* a smaller request unpacks to at most 1 MiB */
};

/* ---- memory ---- */

static api_share_t share_of(const api_method_t *method)
{
    if (method->is_urgent) {
        return API_SHARE_KEEP_ALIVES;
    }
    return method->is_endless ? API_SHARE_STREAMS : API_SHARE_REQUESTS;
}

/* A transport copies the response. A client that is behind with reading must leave the memory to others. */
void api_answer_list(api_t *self, call_t *call, buf_t *out)
{
    enum { SMALL_BYTES = 4 << 10, COPIES = 2 };
    const memory_budget_t *memory = self->cfg.memory;
    bool is_hoarding =
        read_memory_is_backlogged(&self->core->responses.memory, call) && memory_is_low(memory);
    if (call->local || out->len <= SMALL_BYTES ||
        (!is_hoarding && memory_admits(memory, 0, COPIES * out->len))) {
        api_answer_buf(self, call, out);
    } else {
        buf_deinit(out);
        api_refuse(self, call);
    }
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

size_t api_request_bytes(const api_t *self)
{
    return self->core->clients.used[API_SHARE_REQUESTS];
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

/* ---- the start of a call ---- */

/* Watches answer without a leader. One that requires it must not stay for ever where none is found: its client opens it
 * again, on another member if it knows one. */
static bool awaits_first_leader(const api_t *self, const call_t *call)
{
    return call->ops->works_leaderless && (call->flags & CALL_REQUIRE_LEADER) &&
           !self->has_seen_leader;
}

static void start_timeout(api_t *self, call_t *call)
{
    bool is_uploading = (call->flags & CALL_TIMES_UPLOAD) && !call->has_request;
    if ((method_takes_one_message(call->method) && !is_uploading) ||
        awaits_first_leader(self, call)) {
        api_set_timeout(self, call, self->now_us);
    } else {
        api_clear_timeout(self, call); /* lives as long as its client wants */
    }
}

void api_on_first_leader(api_t *self)
{
    size_t at = 0;
    call_t *call = NULL;
    while ((call = id_map_next(&self->core->calls, &at))) {
        if (awaits_first_leader(self, call)) {
            api_clear_timeout(self, call);
        }
    }
    self->has_seen_leader = true;
}

/* Credentials are kept even while authentication is disabled, because it may be enabled during a stream. */
static void note_caller(call_t *call, const api_call_t *info)
{
    if (info->local) {
        call->is_own = info->local->is_own;
        call->caller = caller_ref(info->local->caller);
    } else if (info->token.data || info->common_name) {
        call->caller = caller_new(info->token, info->common_name);
    }
}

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

void api_call_begin(api_t *self, uint64_t id, const api_call_t *info, uint64_t now_us)
{
    self->now_us = now_us;
    api_count_rpc(&self->core->rpc.started[info->method], info->local);
    if (!info->local) {
        rpc_metrics_client(&self->core->rpc, info->client_version, info->method);
    }
    api_client_t *client = clients_open(&self->core->clients, info->connection);
    api_error_t error = api_verdict_on_begin(self, info);
    api_share_t share = share_of(&self->core->methods[info->method]);
    if (!error && !info->local && !clients_admit(&self->core->clients, client, share, CALL_BYTES)) {
        api_count_refusal(self);
        error = API_TOO_MANY_REQUESTS;
    }
    if (error) {
        if (!info->local) { /* some clients answer refusals with more requests */
            api_load_add(self, &(call_t){.id = id, .client = client}, LOAD_REQUESTS, 1);
        }
        clients_unref(&self->core->clients, &client);
        api_count_rpc(&self->core->rpc.handled[info->method][api_error_code(error)], info->local);
        api_send_status(self, id, info->local, api_error_code(error), api_error_text(error));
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
    note_caller(call, info);
    id_map_put(&self->core->calls, id, call);
    api_report_token(self, call);
    start_timeout(self, call);
}

/* ---- handlers ---- */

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
    /* Writes from before `auth enable` are in the connection's queue, and their session must not overtake them. */
    if (call->client->newest_call && api_find_call(self, call->client->newest_call)) {
        return;
    }
    principal_t who;
    if (!call->client->user && call->phase == PHASE_ACTIVE &&
        api_identify(self, call, shared_object(self->rights), &who) == API_NONE && who.revision) {
        clients_set_user(&self->core->clients, call, call->caller->user);
    }
}

void api_handle_request(api_t *self, call_t *call, bytes_t **message_p, bool is_new)
{
    method_t method = call->method; /* the call may end below */
    request_t request; /* not zeroed: it is large, and the decoder initializes its part */
    request.message = bytes_take(message_p);
    bool is_timed = bytes_len(request.message) >= LOAD_TIMED_BYTES;
    if (is_timed) {
        api_load_start(self, call);
    }
    int rc = call->ops->decode(bytes_slice(request.message), &request);
    if (is_new) {
        api_load_on_request(self, call, rc == 0 ? &request : NULL);
    }
    handled_request_t outer = self->core->recheck.handled; /* a handler can make a local call */
    self->core->recheck.handled = (handled_request_t){.call = call, .request = &request};
    if (rc == DECODE_MALFORMED) {
        fail_decode(self, call);
    } else if (rc == DECODE_TOO_LARGE) {
        api_fail(self, call, API_TOO_MANY_OPS);
    } else if (!self->rights || api_admits(self, call)) {
        call->is_read_withheld = call->ops->withholds == WITHHOLD_READ && !call->local &&
                                 api_withholds_data(self, call->flags);
        call->ops->handle(self, call, &request);
    }
    self->core->recheck.handled = outer;
    if (is_timed) {
        api_load_stop(self);
    }
    method_release_request(method, &request.message);
}

static void take_request(api_t *self, call_t *call, bytes_t **message_p)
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
    if (!api_queue_if_blocked(self, call, message_p)) {
        api_handle_request(self, call, message_p, true);
    }
}

static void dispatch_half_close(api_t *self, call_t *call)
{
    if (call->ops->half_closed && call->held.count == 0) {
        call->ops->half_closed(self, call);
    }
}

/* ---- held requests ---- */

/* A client without a key needs a valid token even for a method that needs no rights. */
static bool depends_on_user(const api_t *self, const call_t *call)
{
    const api_method_t *method = call->ops;
    return method->needs != NEEDS_NOTHING ||
           (api_needs_login(self, call) && !method->is_public && !method->is_login);
}

/* Returns true if the call has a simple token whose login may still reach this gateway. A sole voter reads without a
 * read index, so the read may have seen a login in the store that the applier has not announced here yet. */
static bool awaits_login(const api_t *self, const call_t *call)
{
    const caller_t *caller = call->caller;
    if (!self->rights || !caller || !caller->token) {
        return false;
    }
    uint64_t index = tokens_index(self->core->users.tokens, bytes_slice(caller->token));
    return index > self->applied_index &&
           (!caller->confirmed_index || index <= caller->confirmed_index);
}

/* A stream that has already started cannot wait for a read index, because it uses the call lists itself. Its token was
 * confirmed with its first request, unless authentication was still disabled then. */
static bool needs_read_index(const api_t *self, const call_t *call)
{
    const caller_t *caller = call->caller;
    if (!self->rights || !caller || caller->confirmed_index || call->state) {
        return false;
    }
    if (caller->name && api_resolve_key(self, call) == API_CREDENTIAL_REFUSED) {
        return !call->has_taken_request; /* another member may just have created the credential */
    }
    return caller->token && depends_on_user(self, call) &&
           (awaits_login(self, call) ||
            tokens_revision(self->core->users.tokens, bytes_slice(caller->token)) >
                rights_revision(shared_object(self->rights)));
}

/* Anonymous reads and writes need not be held. They wait for the store anyway, and are checked then. */
static bool needs_store(const api_t *self, const call_t *call)
{
    need_t needs = call->ops->needs;
    return !self->store && !call->is_own &&
           (call->caller || needs == NEEDS_USER || needs == NEEDS_ROOT);
}

/* Whether the call's requests must be held. Asks for a read index if the wait depends on one. */
static bool must_wait(api_t *self, call_t *call)
{
    if (needs_read_index(self, call)) {
        if (call->phase == PHASE_ACTIVE) {
            api_read_soon(self, call, false);
        }
        return true;
    }
    if (api_resolve_key(self, call) == API_NOT_SECURED) {
        return !self->store ||
               !call->ops->while_joining; /* status requests get the reason at once */
    }
    bool has_old_users = self->core->stall.applier.count && !call->is_own;
    return api_awaits_level(self, call) ||
           (depends_on_user(self, call) &&
            (has_old_users || needs_store(self, call) || awaits_login(self, call)));
}

static void hold(api_t *self, call_t *call, bytes_t **message_p, size_t bytes)
{
    if (call->held.count == 0) {
        api_set_timeout(self, call, self->now_us);
    }
    api_hold(self, call, API_SHARE_HELD, call->shares[API_SHARE_HELD] + bytes);
    message_queue_push(&call->held, message_p);
}

/* These two return true, and take the message or fail the call, if the request has to wait. */
static bool hold_until_joined(api_t *self, call_t *call, bytes_t **message_p)
{
    if (self->has_joined || self->conflict || call->is_own || call->ops->while_joining) {
        return false;
    }
    size_t bytes = bytes_len(*message_p) + MESSAGE_OVERHEAD_BYTES;
    if (api_may_keep(self, call, bytes)) {
        if (call->held.count == 0) {
            call_list_add(&self->core->join.calls, PHASE_JOIN, call);
            call->has_awaited_join = true;
        }
        hold(self, call, message_p, bytes);
    }
    return true;
}

static bool hold_until_ready(api_t *self, call_t *call, bytes_t **message_p)
{
    bool has_held = call->held.count > 0;
    if (!has_held && !must_wait(self, call)) {
        return false;
    }
    if (!call->caller) {
        call->caller = caller_new(slice(NULL, 0), NULL);
    }
    size_t bytes = bytes_len(*message_p);
    /* Any client can forge a token that waits. */
    if (!api_may_keep(self, call, bytes)) {
        return true;
    }
    if (call->held.count == LIMIT_REQUESTS_HELD) {
        api_fail(self, call, API_TOO_MANY_REQUESTS);
        return true;
    }
    hold(self, call, message_p, bytes);
    if (!has_held) {
        access_state_t *users = &self->core->users;
        users->held =
            xgrow(users->held, &users->held_capacity, users->held_count + 1, sizeof(uint64_t));
        users->held[users->held_count++] = call->id;
    }
    return true;
}

/* The call may end. If the message was not taken, the caller releases it with method_release_request. */
static void dispatch(api_t *self, call_t *call, bytes_t **message_p)
{
    if ((self->store && !self->rights && !self->cfg.secret && !self->core->stall.applier.count) ||
        !hold_until_ready(self, call, message_p)) {
        take_request(self, call, message_p);
    }
}

/* Passes on the call's held requests. Any of them may end the call. */
static void release_held(api_t *self, call_t *call, void (*pass)(api_t *, call_t *, bytes_t **))
{
    uint64_t id = call->id;
    method_t method = call->method;
    message_queue_t held = call->held;
    call->held = (message_queue_t){0};
    api_hold(self, call, API_SHARE_HELD, 0);
    while (held.count) {
        bytes_t *message = message_queue_take(&held);
        if (call) {
            pass(self, call, &message);
            call = api_find_call(self, id);
        }
        method_release_request(method, &message);
    }
    if (call && call->half_closed) {
        dispatch_half_close(self, call);
    }
}

void api_resume_joined(api_t *self)
{
    call_t *call = NULL;
    while ((call = call_list_take(&self->core->join.calls))) {
        if (api_is_refused_as_learner(self, call->ops)) {
            api_fail(self, call, API_NOT_SUPPORTED_FOR_LEARNER);
        } else {
            start_timeout(self, call);
            release_held(self, call, dispatch);
        }
    }
}

static void resume(api_t *self, call_t *call)
{
    if (method_info(call->method)->type == RPC_BIDI_STREAM) {
        api_clear_timeout(self, call);
    }
    if (call->phase == PHASE_LEVEL || !call->state) {
        /* It may still be waiting for a read index that it no longer needs. */
        call_list_leave(call);
        call->read_index = 0;
    }
    release_held(self, call, take_request);
}

void api_resume_held(api_t *self)
{
    access_state_t *users = &self->core->users;
    size_t count = users->held_count;
    uint64_t *ids = xmemdup(users->held, count * sizeof *ids);
    users->held_count = 0;
    for (size_t i = 0; i < count; i++) {
        call_t *call = id_map_get(&self->core->calls, ids[i]);
        if (call && must_wait(self, call)) {
            users->held[users->held_count++] = ids[i];
        } else if (call) {
            resume(self, call);
        }
    }
    free(ids);
}

bool api_require_level(api_t *self, call_t *call, request_t *request, uint64_t level)
{
    call->needed_level = level;
    if (self->level >= level) {
        return true;
    }
    if (api_awaits_level(self, call)) {
        call_list_add(&self->core->level_waiters, PHASE_LEVEL, call);
        (void)hold_until_ready(self, call, &request->message);
    } else {
        api_fail(self, call, API_NOT_CAPABLE);
    }
    return false;
}

void api_resume_level_waiters(api_t *self)
{
    size_t before = self->core->level_waiters.count;
    for (call_t *call = self->core->level_waiters.first, *next = NULL; call; call = next) {
        next = call->next;
        if (!api_awaits_level(self, call)) {
            call_list_leave(call); /* its request may still be held for another reason */
        }
    }
    if (self->core->level_waiters.count < before) {
        api_resume_held(self);
    }
}

/* ---- requests from the framing ---- */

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
    api_count_rpc(&self->core->rpc.received[method], call->local);
    /* The client may have seen a newer store through another gateway. */
    self->core->view_stale |= self->cfg.siblings != NULL;
    if (call->has_request && method_takes_one_message(method)) {
        api_finish(self, call, GRPC_INTERNAL,
                   "cardinality violation: received more than one request message");
    } else {
        call->has_request = true;
        if ((call->flags & CALL_TIMES_UPLOAD) && method_takes_one_message(method)) {
            call->started_us = now_us;
            start_timeout(self, call);
        }
        api_enter_order(self, call);
        if (!hold_until_joined(self, call, &message)) {
            dispatch(self, call, &message);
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
        dispatch_half_close(self, call);
    }
}
