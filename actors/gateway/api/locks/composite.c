#include "actors/gateway/api/locks/composite.h"

#include <assert.h>
#include <stdlib.h>

#include "actors/gateway/api/locks/api_locks.h"
#include "actors/gateway/api/watch_response.h"
#include "base/memory/memory_shares.h"
#include "base/xalloc.h"

enum { PAUSE_US = 100 * 1000, PAUSE_MAX_US = 10 * 1000 * 1000 };

/* ---- lists ---- */

static void leave(composite_t *self)
{
    *(self->prev ? &self->prev->next : &self->list->first) = self->next;
    *(self->next ? &self->next->prev : &self->list->last) = self->prev;
    self->list->count--;
    self->list = NULL;
}

/* Inserts at the front if `before` is NULL. */
static void insert_after(composite_list_t *list, composite_t *before, composite_t *self)
{
    self->list = list;
    self->prev = before;
    self->next = before ? before->next : list->first;
    *(before ? &before->next : &list->first) = self;
    *(self->next ? &self->next->prev : &list->last) = self;
    list->count++;
}

static void add(composite_list_t *list, composite_t *self)
{
    insert_after(list, list->last, self);
}

static void move(composite_t *self, composite_list_t *list)
{
    if (self->list != list) {
        leave(self);
        add(list, self);
    }
}

void composite_wake(composite_t *self)
{
    move(self, &self->service->ready);
}

/* ---- lifetime ---- */

static void on_message(void *context, slice_t message)
{
    composite_t *self = context;
    bytes_t *copy = bytes_new(message.data, message.len);
    message_queue_push(&self->messages, &copy);
    composite_wake(self);
}

/* The text can be kept, because the steps only end with constant texts. */
static void on_finish(void *context, grpc_code_t code, const char *text)
{
    composite_t *self = context;
    self->code = code;
    self->text = text;
    composite_wake(self);
}

/* Resolves the client's user once. The steps run as that user even after the token has expired, because a lock can wait
 * for a long time. */
static api_error_t find_caller(api_t *api, call_t *call, caller_t **out)
{
    principal_t who = {0};
    api_error_t error = API_NONE;
    if (api->rights && call->caller) {
        error = api_identify(api, call, shared_object(api->rights), &who);
    }
    if (error) {
        api_fail(api, call, error);
    } else if (who.revision) {
        *out = caller_new(slice(NULL, 0), call->caller->name);
        bytes_unref(&(*out)->user);
        (*out)->user = bytes_ref(call->caller->user);
        (*out)->is_user_fixed = true;
        (*out)->address = api_address(api, call);
    } else {
        *out = caller_ref(call->caller);
    }
    return error;
}

void *composite_new(api_t *api, call_t *call, size_t size)
{
    assert(size >= sizeof(composite_t));
    /* Steps are never turned away, because an earlier one may have had an effect. */
    if (api_turn_away(api, call)) {
        return NULL;
    }
    locks_service_t *service = call->service;
    /* A composite that cleans up after its call belongs to no client. Those that must retry are paused. */
    if (call->ops->is_endless &&
        service->paused.count >=
            memory_fraction(api->cfg.memory, BUDGET_PER_PAUSED_BYTES, SIZE_MAX)) {
        api_fail(api, call, API_TOO_MANY_REQUESTS);
        return NULL;
    }
    caller_t *caller = NULL;
    if (find_caller(api, call, &caller)) {
        return NULL;
    }
    composite_t *self = xcalloc(1, size);
    self->api = api;
    self->service = service;
    self->call = call;
    self->step = (local_call_t){.context = self,
                                .message = on_message,
                                .finish = on_finish,
                                .is_own = call->is_own,
                                .caller = caller,
                                .connection = call->client->connection};
    call->state = self;
    api_clear_timeout(api, call);
    add(&service->idle, self);
    return self;
}

static void destroy(composite_t *self)
{
    leave(self);
    if (self->deinit) {
        self->deinit(self);
    }
    message_queue_clear(&self->messages);
    caller_unref(&self->step.caller);
    free(self);
}

void composite_free(composite_t **self_p)
{
    composite_t *self = *self_p;
    *self_p = NULL;
    composite_cancel_step(self);
    if (self->call) {
        self->call->state = NULL;
    }
    destroy(self);
}

/* ---- steps ---- */

static bytes_t *pack(const ProtobufCMessage *message)
{
    uint8_t *data = NULL;
    bytes_t *bytes = bytes_alloc(protobuf_c_message_get_packed_size(message), &data);
    protobuf_c_message_pack(message, data);
    return bytes;
}

void composite_call(composite_t *self, method_t method, const ProtobufCMessage *request)
{
    bytes_t *bytes = pack(request);
    message_queue_clear(&self->messages);
    self->step.parent = self->call ? self->call->id : 0; /* a cleanup needs no client */
    local_call_unary(&self->step, self->api, method, &bytes, self->api->now_us);
}

void composite_open(composite_t *self, method_t method)
{
    message_queue_clear(&self->messages);
    local_call_begin(&self->step, self->api, method, self->api->now_us);
}

void composite_send(composite_t *self, const ProtobufCMessage *request)
{
    if (self->step.id) { /* otherwise it was rejected, and `resume` will run */
        bytes_t *bytes = pack(request);
        api_call_message(self->api, self->step.id, &bytes, self->api->now_us);
    }
}

void composite_cancel_step(composite_t *self)
{
    local_call_cancel(&self->step, self->api);
}

/* Searches from the end, because most pauses have the same length. */
void composite_pause_for(composite_t *self, uint64_t us)
{
    composite_list_t *paused = &self->service->paused;
    leave(self);
    self->due_us = self->api->now_us + us;
    composite_t *before = paused->last;
    while (before && before->due_us > self->due_us) {
        before = before->prev;
    }
    insert_after(paused, before, self);
}

void composite_pause(composite_t *self)
{
    composite_pause_for(self, PAUSE_US);
}

void composite_back_off(composite_t *self)
{
    self->pause_us = self->pause_us ? earlier(2 * self->pause_us, PAUSE_MAX_US) : PAUSE_US;
    composite_pause_for(self, self->pause_us);
}

bool composite_is_retryable(const composite_t *self)
{
    bool is_stopping = self->api->is_stopping;
    return !is_stopping && self->code == GRPC_UNAVAILABLE;
}

void *composite_next(composite_t *self, const ProtobufCMessageDescriptor *type)
{
    if (self->messages.count == 0) {
        return NULL;
    }
    bytes_t *message = message_queue_take(&self->messages);
    slice_t in = bytes_slice(message);
    void *unpacked = protobuf_c_message_unpack(type, NULL, in.len, in.data);
    assert(unpacked); /* the api encoded it */
    bytes_unref(&message);
    return unpacked;
}

void composite_answer(composite_t *self, int64_t revision, slice_t fields)
{
    bytes_t *answer = header_wrap(&self->api->header, revision, self->api->role.term, fields);
    api_answer(self->api, self->call, &answer);
}

const char *composite_watch_error(const Etcdserverpb__WatchResponse *response)
{
    api_error_t error = watch_cancel_error(slice_str(response->cancel_reason));
    return api_error_text(error ? error : API_TOO_MANY_REQUESTS);
}

void composite_fail(composite_t *self, const char *text)
{
    /* As in etcd, only this error keeps its code, so that clientv3 retries the call. */
    bool is_retried = strcmp(text, api_error_text(API_DEADLINE_EXCEEDED)) == 0;
    api_finish(self->api, self->call, is_retried ? GRPC_DEADLINE_EXCEEDED : GRPC_UNKNOWN, text);
}

bool composite_has_answer(composite_t *self)
{
    if (self->call && self->step.id) {
        return false;
    }
    if (self->call && self->code == GRPC_OK) {
        return true;
    }
    if (self->call) {
        composite_fail(self, self->text);
    }
    composite_free(&self);
    return false;
}

/* ---- hooks ---- */

void api_composite_destroy(api_t *self, call_t *call)
{
    composite_t *composite = call->state;
    if (composite) {
        composite->is_failing_over = self->is_stopping || api_has_lost_leader(self, call);
        composite->call = NULL;
        composite_wake(composite);
    }
}

void api_composite_sent(api_t *self, call_t *call, size_t bytes)
{
    (void)self;
    (void)bytes;
    if (call->state && call->unsent_bytes == 0) {
        composite_wake(call->state);
    }
}

/* Runs each ready composite once. One that is woken again, because its step failed immediately, waits for the next
 * turn. */
static void run_ready(api_t *self, void *state)
{
    locks_service_t *service = state;
    while (service->paused.first && service->paused.first->due_us <= self->now_us) {
        composite_wake(service->paused.first);
    }
    for (size_t left = service->ready.count; left && service->ready.first; left--) {
        composite_t *composite = service->ready.first;
        move(composite, &service->idle);
        composite->resume(self, composite);
    }
}

static uint64_t deadline(const api_t *self, const void *state)
{
    const locks_service_t *service = state;
    if (service->ready.first) {
        return self->now_us;
    }
    return service->paused.first ? service->paused.first->due_us : DEADLINE_NONE;
}

static void destroy_service(api_t *self, void *state)
{
    (void)self;
    locks_service_t *service = state;
    composite_list_t *lists[] = {&service->idle, &service->ready, &service->paused};
    for (size_t i = 0; i < sizeof lists / sizeof *lists; i++) {
        for (composite_t *next, *composite = lists[i]->first; composite; composite = next) {
            next = composite->next;
            destroy(composite);
        }
    }
    claim_queues_deinit(&service->claim_queues);
}

const api_service_t api_locks_service = {.state_size = sizeof(locks_service_t),
                                         .before_flush = run_ready,
                                         .deadline = deadline,
                                         .destroy = destroy_service};
