#include <inttypes.h>
#include <stdlib.h>

#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "client/native/leases/client_lease_calls.h"
#include "client/native/api/client_shell.h"
#include "messages/limits.h"
#include "base/time/time_units.h"

struct quoral_lease {
    client_object_t object;
    client_lease_t lease;
    client_lease_calls_t calls;
    quoral_lease_options_t options;
    quoral_lease_state_t told;
};

quoral_lease_t *quoral_lease_new(quoral_client_t *client, int64_t ttl_s,
                                 const quoral_lease_options_t *options)
{
    if (!client_check(client)) {
        return NULL;
    }
    if (ttl_s < 1 || ttl_s > LIMIT_KEPT_LEASE_TTL_S) {
        return client_refuse("ttl_s is %" PRId64 ", which is not between 1 and %d", ttl_s,
                             LIMIT_KEPT_LEASE_TTL_S);
    }
    quoral_lease_t *self = xcalloc(1, sizeof *self);
    self->object.client = client;
    self->options = options ? *options : (quoral_lease_options_t){0};
    client_lease_init(&self->lease, ttl_s);
    client_lease_calls_init(&self->calls, &self->lease);
    client_object_add(&self->object, &client->leases);
    return self;
}

void quoral_lease_destroy(quoral_lease_t **self_p)
{
    if (!self_p || !*self_p) {
        return;
    }
    quoral_lease_t *self = *self_p;
    *self_p = NULL;
    if (client_is_inherited(self->object.client)) {
        return;
    }
    quoral_client_t *client = self->object.client;
    pthread_mutex_lock(&client->lock);
    client_object_retire(&self->object);
    client_lease_release(&self->lease, client_now_us());
    pthread_mutex_unlock(&client->lock);
}

static quoral_lease_state_t state_of(const quoral_lease_t *self)
{
    switch (self->lease.state) {
    case CLIENT_LEASE_NONE: return QUORAL_LEASE_PENDING;
    case CLIENT_LEASE_ALIVE: return QUORAL_LEASE_ALIVE;
    case CLIENT_LEASE_UNSURE: return QUORAL_LEASE_UNSURE;
    default: return QUORAL_LEASE_LOST;
    }
}

static void turn(quoral_lease_t *self, uint64_t now_us)
{
    client_session_t *session = self->object.client->session;
    client_lease_calls_doubt_if_history_changed(&self->calls, session);
    client_lease_step(&self->lease, now_us);
    client_lease_calls_ask(&self->calls, client_lease_want(&self->lease, now_us), session, now_us);
    quoral_lease_state_t state = state_of(self);
    if (state == QUORAL_LEASE_LOST && state != self->told) {
        client_object_log_stall(&self->object, &self->lease, "lease %016" PRIx64,
                                (uint64_t)self->lease.id);
        client_object_log(
            &self->object,
            xasprintf("lease %016" PRIx64
                      " is lost, and its keys are deleted; create a new lease and write them again",
                      (uint64_t)self->lease.id));
    }
    if (!self->object.is_dead && state != self->told) {
        self->told = state;
        pthread_cond_broadcast(&self->object.client->changed);
        if (self->options.on_state) {
            client_object_enter(&self->object);
            self->options.on_state(self->options.arg, self, state);
            client_object_leave(&self->object);
        }
    }
}

bool client_leases_turn(void *object, uint64_t now_us, uint64_t *deadline_us)
{
    quoral_lease_t *self = object;
    turn(self, now_us);
    if (client_object_is_gone(&self->object, self->lease.state == CLIENT_LEASE_RELEASED)) {
        client_lease_calls_deinit(&self->calls, self->object.client->session, now_us);
        free(self);
        return false;
    }
    *deadline_us = earlier(*deadline_us, client_lease_deadline(&self->lease, now_us));
    return true;
}

int64_t quoral_lease_wait(quoral_lease_t *self, uint32_t timeout_ms)
{
    if (!self || client_is_inherited(self->object.client)) {
        return 0;
    }
    quoral_client_t *client = self->object.client;
    pthread_mutex_lock(&client->lock);
    uint64_t until_us = client_now_us() + (uint64_t)timeout_ms * US_PER_MS;
    while (self->lease.id == 0 && client_wait(client, until_us)) {
    }
    int64_t id = self->lease.id;
    if (id == 0) {
        client_wait_failed(client, slice_str(self->calls.denial.text), "the lease to be granted");
    }
    pthread_mutex_unlock(&client->lock);
    return id;
}

int64_t quoral_lease_id(quoral_lease_t *self)
{
    if (!self || client_is_inherited(self->object.client)) {
        return 0;
    }
    pthread_mutex_lock(&self->object.client->lock);
    int64_t id = self->lease.id;
    pthread_mutex_unlock(&self->object.client->lock);
    return id;
}

quoral_lease_state_t quoral_lease_state(quoral_lease_t *self)
{
    if (!self || client_is_inherited(self->object.client)) {
        return QUORAL_LEASE_LOST;
    }
    pthread_mutex_lock(&self->object.client->lock);
    /* Only the client's thread steps the lease, so that its stalls are noticed. */
    quoral_lease_state_t state = state_of(self);
    if (state == QUORAL_LEASE_ALIVE && client_now_us() >= self->lease.alive_until_us) {
        state = QUORAL_LEASE_UNSURE;
    }
    pthread_mutex_unlock(&self->object.client->lock);
    return state;
}
