#include <inttypes.h>
#include <stdlib.h>

#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "client/native/leases/client_lock_calls.h"
#include "client/native/api/client_shell.h"
#include "messages/limits.h"
#include "base/time/time_units.h"

enum { TTL_S = 10, NAME_MAX_BYTES = 2000 };

struct quoral_lock {
    client_object_t object;
    client_lock_t lock;
    client_lock_calls_t calls;
    quoral_lock_options_t options;
    char *description; /* "lock NAME" */
    quoral_lock_state_t notified_state;
    char refusal[CLIENT_REFUSAL_BYTES]; /* the rejection last passed to on_log */
    uint64_t
        waiting_since_us; /* when quoral_lock_acquire began to wait; UINT64_MAX if it does not wait */
};

static bool read_options(const char *name, const quoral_lock_options_t *given,
                         quoral_lock_options_t *options)
{
    size_t len = name ? strlen(name) : 0;
    if (len < 1 || len > NAME_MAX_BYTES) {
        return client_refuse("the lock name has %zu bytes, but must have 1 to %d", len,
                             NAME_MAX_BYTES);
    }
    if (!client_read_options(given, options, sizeof *options, "quoral_lock_options_t")) {
        return false;
    }
    if (options->ttl_s < 0 || options->ttl_s > LIMIT_KEPT_LEASE_TTL_S) {
        return client_refuse("ttl_s is %" PRId64 ", which is not between 1 and %d", options->ttl_s,
                             LIMIT_KEPT_LEASE_TTL_S);
    }
    return !is_missing(options->value) || client_refuse("value is NULL but has a nonzero length");
}

static quoral_lock_t *new_lock(quoral_client_t *client, const char *name,
                               const quoral_lock_options_t *options, bool is_try)
{
    quoral_lock_options_t given = {0};
    if (!client_check(client)) {
        return NULL;
    }
    if (!read_options(name, options, &given)) {
        return NULL;
    }
    quoral_lock_t *self = xcalloc(1, sizeof *self);
    self->object.client = client;
    self->options = given;
    self->description = xasprintf("lock %s", name);
    self->waiting_since_us = UINT64_MAX;
    client_lock_init(&self->lock, given.ttl_s ? given.ttl_s : TTL_S);
    client_lock_calls_init(&self->calls, &self->lock, slice_str(name), slice_of(given.value));
    self->calls.is_try = is_try;
    self->options.value = (quoral_bytes_t){0}; /* the caller's bytes were only borrowed */
    client_object_add(&self->object, &client->locks);
    return self;
}

quoral_lock_t *quoral_lock_new(quoral_client_t *client, const char *name,
                               const quoral_lock_options_t *options)
{
    return new_lock(client, name, options, false);
}

quoral_code_t quoral_lock_try(quoral_client_t *client, const char *name,
                              const quoral_lock_options_t *options, uint32_t timeout_ms,
                              quoral_lock_t **lock_p)
{
    if (!lock_p) {
        client_refuse("lock_p is NULL");
        return QUORAL_INVALID_ARGUMENT;
    }
    *lock_p = NULL;
    if (!client_check(client)) {
        return client ? QUORAL_FAILED_PRECONDITION : QUORAL_INVALID_ARGUMENT;
    }
    if (client_is_own_thread(client)) {
        client_refuse("a blocking call cannot be made from a callback");
        return QUORAL_FAILED_PRECONDITION;
    }
    *lock_p = new_lock(client, name, options, true);
    if (!*lock_p) {
        return QUORAL_INVALID_ARGUMENT;
    }
    quoral_code_t code = quoral_lock_acquire(*lock_p, timeout_ms ? timeout_ms : client->timeout_ms);
    if (code != QUORAL_OK) {
        quoral_lock_destroy(lock_p);
    }
    return code;
}

void quoral_lock_destroy(quoral_lock_t **self_p)
{
    if (!self_p || !*self_p) {
        return;
    }
    quoral_lock_t *self = *self_p;
    *self_p = NULL;
    if (client_is_inherited(self->object.client)) {
        return;
    }
    quoral_client_t *client = self->object.client;
    pthread_mutex_lock(&client->lock);
    client_object_retire(&self->object);
    client_lock_release(&self->lock, client_now_us());
    pthread_mutex_unlock(&client->lock);
}

/* ---- the client's thread ---- */

static quoral_lock_state_t state_of(const quoral_lock_t *self, uint64_t now_us)
{
    return (quoral_lock_state_t)client_lock_state(&self->lock, now_us);
}
_Static_assert((int)QUORAL_LOCK_WAITING == (int)CLIENT_LOCK_WAITING &&
                   (int)QUORAL_LOCK_HELD == (int)CLIENT_LOCK_HELD &&
                   (int)QUORAL_LOCK_UNSURE == (int)CLIENT_LOCK_UNSURE &&
                   (int)QUORAL_LOCK_LOST == (int)CLIENT_LOCK_LOST,
               "the states are the same");

static void notify_state(quoral_lock_t *self, uint64_t now_us)
{
    quoral_lock_state_t state = state_of(self, now_us);
    if (state == QUORAL_LOCK_LOST && state != self->notified_state) {
        client_object_log_stall(&self->object, &self->lock.lease, "%s", self->description);
        client_object_log(&self->object,
                          xasprintf("%s is lost, and another process may hold it; stop the work "
                                    "that it protects, and acquire it again",
                                    self->description));
    }
    if (self->object.is_dead || state == self->notified_state) {
        return;
    }
    self->notified_state = state;
    pthread_cond_broadcast(&self->object.client->changed);
    if (self->options.on_state) {
        client_object_enter(&self->object);
        self->options.on_state(self->options.arg, self, state);
        client_object_leave(&self->object);
    }
}

/* Returns why the server rejects the requests for the lock or its lease, or "". */
static const char *refusal_of(const quoral_lock_t *self)
{
    return self->calls.denial.text[0] ? self->calls.denial.text : self->calls.lease.denial.text;
}

/* Wakes quoral_lock_acquire if the server has finally refused the lock, or a try has found it busy. */
static void notify_refusal(quoral_lock_t *self)
{
    const char *text = NULL;
    if (self->calls.is_busy ||
        client_lock_calls_final_refusal(&self->calls, self->waiting_since_us, &text)) {
        pthread_cond_broadcast(&self->object.client->changed);
    }
}

bool client_locks_turn(void *object, uint64_t now_us, uint64_t *deadline_us)
{
    quoral_lock_t *self = object;
    client_session_t *session = self->object.client->session;
    client_lock_calls_step(&self->calls, session, now_us);
    notify_state(self, now_us);
    notify_refusal(self);
    if (client_refusal_is_new(self->refusal, refusal_of(self))) {
        client_object_log(&self->object,
                          xasprintf("%s is refused: %s", self->description, self->refusal));
    }
    if (client_object_is_gone(&self->object, self->lock.lease.state == CLIENT_LEASE_RELEASED)) {
        client_lock_calls_deinit(&self->calls, session, now_us);
        client_lock_deinit(&self->lock);
        free(self->description);
        free(self);
        return false;
    }
    *deadline_us = earlier(*deadline_us, client_lock_deadline(&self->lock, now_us));
    return true;
}

/* ---- queries ---- */

quoral_code_t quoral_lock_acquire(quoral_lock_t *self, uint32_t timeout_ms)
{
    if (!self || client_is_inherited(self->object.client)) {
        return QUORAL_FAILED_PRECONDITION;
    }
    quoral_client_t *client = self->object.client;
    pthread_mutex_lock(&client->lock);
    /* Earlier refusals do not count, because the application may have logged in since. */
    uint64_t since_us = client_now_us();
    uint64_t until_us = since_us + (uint64_t)timeout_ms * US_PER_MS;
    self->waiting_since_us = since_us;
    const char *text = NULL;
    grpc_code_t code = GRPC_OK;
    while (!self->lock.key && code == GRPC_OK) {
        code = client_lock_calls_final_refusal(&self->calls, since_us, &text);
        if (code != GRPC_OK) {
            client_refuse("%s is refused: %s", self->description, text);
        } else if (self->calls.is_blocked) {
            code = GRPC_FAILED_PRECONDITION;
            client_refuse("%s is blocked by a key that never expires; choose a name with no other "
                          "keys under it",
                          self->description);
        } else if (self->calls.is_busy) {
            code = GRPC_ALREADY_EXISTS;
            client_refuse("%s is busy", self->description);
        } else if (!client_wait(client, until_us)) {
            code = GRPC_DEADLINE_EXCEEDED;
            client_wait_failed(client, slice_str(refusal_of(self)), self->description);
        }
    }
    self->waiting_since_us = UINT64_MAX;
    pthread_mutex_unlock(&client->lock);
    return (quoral_code_t)code;
}

bool quoral_lock_wait(quoral_lock_t *self, quoral_lock_state_t state, uint32_t timeout_ms)
{
    if (!self || client_is_inherited(self->object.client)) {
        return false;
    }
    quoral_client_t *client = self->object.client;
    pthread_mutex_lock(&client->lock);
    uint64_t until_us = client_now_us() + (uint64_t)timeout_ms * US_PER_MS;
    while (state_of(self, client_now_us()) < state && client_wait(client, until_us)) {
    }
    bool is_reached = state_of(self, client_now_us()) >= state;
    if (!is_reached) {
        client_wait_failed(client, slice_str(refusal_of(self)),
                           state == QUORAL_LOCK_HELD ? "the lock" : "the lock's state to change");
    }
    pthread_mutex_unlock(&client->lock);
    return is_reached;
}

quoral_lock_state_t quoral_lock_state(quoral_lock_t *self)
{
    if (!self || client_is_inherited(self->object.client)) {
        return QUORAL_LOCK_LOST;
    }
    pthread_mutex_lock(&self->object.client->lock);
    quoral_lock_state_t state = state_of(self, client_now_us());
    pthread_mutex_unlock(&self->object.client->lock);
    return state;
}

int64_t quoral_lock_token(quoral_lock_t *self)
{
    if (!self || client_is_inherited(self->object.client)) {
        return 0;
    }
    pthread_mutex_lock(&self->object.client->lock);
    int64_t token = client_lock_token(&self->lock, client_now_us());
    pthread_mutex_unlock(&self->object.client->lock);
    return token;
}

void quoral_lock_guard(quoral_lock_t *self, quoral_txn_t *txn)
{
    slice_t key = slice(NULL, 1); /* an invalid key, so that the commit fails */
    int64_t token = -1;           /* never matches, for a lock that is not acquired or is lost */
    if (self && !client_is_inherited(self->object.client)) {
        pthread_mutex_lock(&self->object.client->lock);
        key = bytes_slice(self->lock.key ? self->lock.key : self->calls.name);
        token = self->lock.key && !self->lock.is_lost ? self->lock.token : token;
        pthread_mutex_unlock(&self->object.client->lock);
    }
    quoral_txn_if(txn, (quoral_bytes_t){key.data, key.len}, QUORAL_IF_CREATED, QUORAL_EQUAL, token);
}
