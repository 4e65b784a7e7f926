#include "client/native/api/client_pending_shell.h"

#include <errno.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "client/native/api/client_queue_shell.h"
#include "client/native/api/client_shell.h"
#include "base/time/time_units.h"

enum {
    ALONE_MIN = 3,   /* consecutive lone calls before the fast path is used */
    TAKE_MAX = 4096, /* calls per batch, so that responses are not starved */
};

/* ---- in the session, under the client's lock ---- */

static void on_done(client_call_t *call, uint64_t now_us)
{
    (void)now_us;
    client_pending_t *self = (client_pending_t *)call;
    client_pendings_t *all = &self->client->pendings;
    if (call->code == GRPC_OK) {
        client_body_t body =
            client_sockets_answer(&self->client->sockets, self->client->session, call->answer);
        self->result = client_result_new(self->kind, &body);
    } else {
        self->result =
            client_result_failed((quoral_code_t)call->code, call->text, call->may_have_happened);
    }
    TAILQ_REMOVE(&all->open, self, link);
    TAILQ_INSERT_TAIL(&all->ended, self, link);
}

static void give_to_session(quoral_client_t *client, client_call_t *call, uint64_t now_us)
{
    client_pending_t *self = (client_pending_t *)call;
    TAILQ_INSERT_HEAD(&client->pendings.open, self, link);
    call->on_done = on_done;
    client_session_call(client->session, call, now_us);
}

/* ---- application threads ---- */

static void fill(client_pending_t *self, const client_call_spec_t *spec)
{
    const quoral_client_t *client = self->client;
    uint32_t timeout_ms = spec->timeout_ms ? spec->timeout_ms : client->timeout_ms;
    self->kind = spec->kind;
    self->call.method = spec->method;
    self->call.body = spec->body;
    self->call.is_repeatable = spec->is_read;
    self->call.yields = true;
    self->call.deadline_us = client_now_us() + (uint64_t)timeout_ms * US_PER_MS;
    if (spec->slots_n) {
        size_t size = spec->slots_n * sizeof *spec->slots;
        client_expiring_t *keys = xmalloc(sizeof *keys + size);
        *keys = (client_expiring_t){
            .started_us = client_now_us(), .is_awaited = self->waiter, .slots_n = spec->slots_n};
        memcpy(keys->slots, spec->slots, size);
        self->call.expiring = keys;
    }
}

static void free_request(client_pending_t *self)
{
    buf_deinit(&self->call.body);
    free(self->call.expiring);
}

/* Guesses whether the application makes one call at a time. Calls tend to come in bursts, and sending the first of a
 * burst separately is slower, so the last few calls must also have been alone. A wrong guess only costs speed. */
static bool is_alone(client_pendings_t *all)
{
    bool is_only = atomic_load(&all->async_n) + atomic_load(&all->awaited_n) == 1;
    size_t before = is_only ? atomic_fetch_add(&all->alone, 1) : atomic_exchange(&all->alone, 0);
    return is_only && before >= ALONE_MIN;
}

/* Fast path: sends a lone call from the calling thread, so that the client's thread can sleep until the response
 * arrives. Returns false if that thread is busy, or if earlier calls are queued and must go first. */
static bool send_at_once(client_pending_t *self)
{
    quoral_client_t *client = self->client;
    client_pendings_t *all = &client->pendings;
    if (!is_alone(all) || !client_inbox_is_asleep(&all->inbox) ||
        pthread_mutex_trylock(&client->lock)) {
        return false;
    }
    bool is_lone = client_inbox_is_asleep(&all->inbox) && !all->taken &&
                   client_session_member(client->session) &&
                   self->call.deadline_us >= client->wakes_us;
    if (is_lone) {
        uint64_t now_us = client_now_us();
        give_to_session(client, &self->call, now_us);
        if (!client_sockets_send(&client->sockets, client->session, now_us) || !self->call.id) {
            client_wake(client);
        }
    }
    pthread_mutex_unlock(&client->lock);
    return is_lone;
}

/* Passes the call to the client's thread. Returns false if the client is being destroyed. */
static bool hand_over(client_pending_t *self)
{
    quoral_client_t *client = self->client;
    client_inbox_answer_t answer = client_inbox_put(&client->pendings.inbox, &self->call);
    if (answer == CLIENT_INBOX_PUT_WAKE) {
        client_wake(client);
    }
    return answer != CLIENT_INBOX_CLOSED;
}

quoral_result_t *client_pending_wait(quoral_client_t *client, client_call_spec_t *spec)
{
    sem_t waiter;
    sem_init(&waiter, 0, 0);
    client_pending_t self = {.client = client, .waiter = &waiter};
    fill(&self, spec);
    atomic_fetch_add(&client->pendings.awaited_n, 1);
    if (send_at_once(&self) || hand_over(&self)) {
        /* Interrupted by a signal. The session completes the call by its deadline.. */
        while (sem_wait(&waiter) != 0) {
        }
    } else {
        self.result = client_result_failed(QUORAL_CANCELLED,
                                           slice_str("quoral: the client is closed"), false);
    }
    sem_destroy(&waiter);
    free_request(&self);
    return self.result;
}

/* Counts an asynchronous call against the limits. Returns false if it would exceed one. */
static bool reserve(quoral_client_t *client, size_t bytes, quoral_queue_t *queue)
{
    client_pendings_t *all = &client->pendings;
    size_t n = atomic_fetch_add(&all->async_n, 1);
    size_t sum = atomic_fetch_add(&all->async_bytes, bytes);
    if (n < CLIENT_ASYNC_MAX && sum < CLIENT_ASYNC_BYTES_MAX && bytes <= CLIENT_ASYNC_BYTES_MAX &&
        (!queue || client_queue_reserve(queue))) {
        return true;
    }
    atomic_fetch_sub(&all->async_n, 1);
    atomic_fetch_sub(&all->async_bytes, bytes);
    return false;
}

static void unreserve(quoral_client_t *client, size_t bytes)
{
    atomic_fetch_sub(&client->pendings.async_n, 1);
    atomic_fetch_sub(&client->pendings.async_bytes, bytes);
}

quoral_code_t client_pending_begin(quoral_client_t *client, client_call_spec_t *spec,
                                   const quoral_reply_t *reply)
{
    if (client_is_inherited(client) || (reply->queue && client_queue_is_inherited(reply->queue))) {
        buf_deinit(&spec->body);
        return QUORAL_FAILED_PRECONDITION;
    }
    size_t bytes = spec->body.len;
    if (!reserve(client, bytes, reply->queue)) {
        buf_deinit(&spec->body);
        client_refuse("too many calls are pending");
        return QUORAL_RESOURCE_EXHAUSTED;
    }
    /* Copy the method name too, because the caller's string may not outlive the call. */
    size_t name = strlen(spec->method) + 1;
    client_pending_t *self = xmalloc(sizeof *self + name);
    *self = (client_pending_t){.client = client, .reply = *reply, .bytes = bytes};
    spec->method = memcpy(self + 1, spec->method, name);
    fill(self, spec);
    if (!send_at_once(self) && !hand_over(self)) {
        unreserve(client, bytes);
        if (reply->queue) {
            client_queue_unreserve(reply->queue);
        }
        free_request(self);
        free(self);
        client_refuse("the client is closed");
        return QUORAL_CANCELLED;
    }
    return QUORAL_OK;
}

/* ---- the client's thread ---- */

/* Appends `more` to the calls left over from the previous batch. */
static void add_taken(client_pendings_t *all, client_call_t *more)
{
    client_call_t **end = &all->taken;
    while (more && *end) {
        end = &(*end)->next;
    }
    *end = more ? more : *end;
}

bool client_pendings_take(quoral_client_t *client, uint64_t now_us)
{
    client_pendings_t *all = &client->pendings;
    add_taken(all, client_inbox_take(&all->inbox));
    for (size_t n = 0; all->taken && n < TAKE_MAX; n++) {
        client_call_t *call = all->taken;
        all->taken = call->next;
        give_to_session(client, call, now_us);
    }
    return all->taken != NULL;
}

void client_pendings_cancel(quoral_client_t *client, const void *arg, uint64_t now_us)
{
    while (client_pendings_take(client, now_us)) {
    }
    client_pending_t *next = NULL;
    for (client_pending_t *call = TAILQ_FIRST(&client->pendings.open); call; call = next) {
        next = TAILQ_NEXT(call, link);
        if (!call->waiter && call->reply.arg == arg) {
            client_session_cancel(client->session, &call->call, now_us);
        }
    }
}

void client_pendings_close(quoral_client_t *client, uint64_t now_us)
{
    add_taken(&client->pendings, client_inbox_close(&client->pendings.inbox));
    while (client_pendings_take(client, now_us)) {
    }
}

/* ---- delivering results ---- */

/* Frees the call's share of the limits before delivery, so that the receiver can start another call. */
static void release(client_pending_t *self)
{
    unreserve(self->client, self->bytes);
    free_request(self);
}

/* Delivers consecutive results for the same queue together, to wake its reader once. Returns the rest of the list. */
static client_pending_t *put_in_queue(client_pending_t *first)
{
    quoral_queue_t *queue = first->reply.queue;
    client_pending_list_t batch = TAILQ_HEAD_INITIALIZER(batch);
    while (first && !first->waiter && first->reply.queue == queue) {
        client_pending_t *call = first;
        first = TAILQ_NEXT(call, link);
        release(call);
        TAILQ_INSERT_TAIL(&batch, call, link);
    }
    client_queue_put(queue, &batch);
    return first;
}

static client_pending_t *deliver(client_pending_t *first)
{
    client_pending_t *rest = TAILQ_NEXT(first, link);
    if (first->waiter) {
        atomic_fetch_sub(&first->client->pendings.awaited_n, 1);
        sem_post(first->waiter); /* `first` is on the waiter's stack, and is invalid after this */
        return rest;
    }
    if (first->reply.queue) {
        return put_in_queue(first);
    }
    release(first);
    quoral_reply_t reply = first->reply;
    quoral_result_t *result = first->result;
    free(first);
    reply.on_result(reply.arg, result);
    return rest;
}

bool client_pendings_deliver(quoral_client_t *client)
{
    client_pendings_t *all = &client->pendings;
    client_pending_t *rest = TAILQ_FIRST(&all->ended);
    if (!rest) {
        return false;
    }
    TAILQ_INIT(&all->ended);
    pthread_mutex_unlock(&client->lock);
    while (rest) {
        rest = deliver(rest);
    }
    pthread_mutex_lock(&client->lock);
    return true;
}
