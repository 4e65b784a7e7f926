#include <errno.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/time/deadline.h"
#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "client/native/api/client_shell.h"
#include "client/native/watches/client_watch.h"

enum {
    KEY_BYTES_MAX = 2000, /* as for a cache, because Native/Events takes a subscription */
    QUEUE_BYTES_MAX = 8 << 20,
    WATCHES_MAX = 1000, /* per client; each takes one of the session's call slots */
};

struct quoral_watch {
    client_object_t object;
    client_watch_t *core; /* NULL once it is destroyed */
    int fd;
    bool is_readable; /* the state of `fd` */
    bool is_started;  /* as waiting threads were last told */
};

/* Makes the descriptor and the waiting threads follow the core. Call it under the lock. */
static void publish_state(quoral_watch_t *self)
{
    bool is_readable =
        client_watch_has_change(self->core) || client_watch_code(self->core) != GRPC_OK;
    if (is_readable && !self->is_readable) {
        client_signal(self->fd);
    } else if (!is_readable && self->is_readable) {
        client_unsignal(self->fd);
    }
    if (is_readable > self->is_readable ||
        client_watch_is_started(self->core) != self->is_started) {
        pthread_cond_broadcast(&self->object.client->changed);
    }
    self->is_readable = is_readable;
    self->is_started = client_watch_is_started(self->core);
}

bool client_watches_turn(void *object, uint64_t now_us, uint64_t *deadline_us)
{
    quoral_watch_t *self = object;
    if (!self->core) {
        free(self);
        return false;
    }
    client_watch_step(self->core, now_us);
    publish_state(self);
    *deadline_us = earlier(*deadline_us, client_watch_deadline(self->core));
    return true;
}

/* Call it under the lock. */
static quoral_watch_t *add_watch(quoral_client_t *client, const client_watch_cfg_t *cfg)
{
    size_t count = 0;
    for (size_t i = 0; i < client->watches.n; i++) {
        count += ((const quoral_watch_t *)client->watches.items[i])->core != NULL;
    }
    if (count >= WATCHES_MAX) {
        return client_refuse("a client can have at most %d watches", WATCHES_MAX);
    }
    int fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    if (fd < 0) {
        return client_refuse("cannot create an eventfd: %s", strerror(errno));
    }
    quoral_watch_t *self = xcalloc(1, sizeof *self);
    self->object.client = client;
    self->fd = fd;
    self->core = client_watch_new(cfg, client->session);
    client_watch_step(self->core, client_now_us()); /* before the application's later writes */
    client_list_add(&client->watches, self);
    client_wake(client);
    client_clear_error();
    return self;
}

quoral_watch_t *quoral_watch_new(quoral_client_t *client, quoral_bytes_t key,
                                 const quoral_watch_options_t *options)
{
    quoral_watch_options_t known;
    if (!client_check(client) ||
        !client_read_options(options, &known, sizeof known, "quoral_watch_options_t")) {
        return NULL;
    }
    if (is_missing(key)) {
        return client_refuse("the key is NULL but has a nonzero length");
    }
    if (key.len > KEY_BYTES_MAX) {
        return client_refuse("the key has %zu bytes, but the maximum is %d", key.len,
                             KEY_BYTES_MAX);
    }
    if (key.len == 0 && !known.prefix) {
        return client_refuse("the key must not be empty unless `prefix` is set");
    }
    if (known.revision < 0) {
        return client_refuse("the revision must not be negative");
    }
    client_watch_cfg_t cfg = {.key = slice_of(key),
                              .prefix = known.prefix,
                              .previous = known.previous,
                              .revision = known.revision,
                              .bytes_max = QUEUE_BYTES_MAX};
    pthread_mutex_lock(&client->lock);
    quoral_watch_t *self = add_watch(client, &cfg);
    pthread_mutex_unlock(&client->lock);
    return self;
}

/* Locks the watch's client and returns it. Returns NULL if the watch is NULL or inherited. */
static quoral_client_t *lock_client(const quoral_watch_t *self)
{
    if (!self || client_is_inherited(self->object.client)) {
        return NULL;
    }
    pthread_mutex_lock(&self->object.client->lock);
    return self->object.client;
}

void quoral_watch_destroy(quoral_watch_t **self_p)
{
    if (!self_p) {
        return;
    }
    quoral_watch_t *self = *self_p;
    *self_p = NULL;
    quoral_client_t *client = lock_client(self);
    if (client) {
        client_object_retire(&self->object);
        client_watch_destroy(&self->core, client_now_us());
        close(self->fd);
        pthread_mutex_unlock(&client->lock);
    }
}

void quoral_watch_cancel(quoral_watch_t *self)
{
    quoral_client_t *client = lock_client(self);
    if (client) {
        client_watch_cancel(self->core, client_now_us());
        publish_state(self);
        client_wake(client);
        pthread_mutex_unlock(&client->lock);
    }
}

bool quoral_watch_wait(quoral_watch_t *self, uint32_t timeout_ms)
{
    quoral_client_t *client = lock_client(self);
    if (!client) {
        return false;
    }
    uint64_t until_us = client_now_us() + (uint64_t)timeout_ms * US_PER_MS;
    while (!client_watch_is_started(self->core) && client_watch_code(self->core) == GRPC_OK &&
           client_wait(client, until_us)) {
    }
    grpc_code_t code = client_watch_code(self->core);
    bool is_started = client_watch_is_started(self->core) && code != GRPC_CANCELLED;
    if (!is_started && code != GRPC_OK) {
        client_refuse("%s", client_watch_text(self->core));
    } else if (!is_started) {
        client_wait_failed(client, slice_str(client_watch_text(self->core)), "the watch to start");
    }
    pthread_mutex_unlock(&client->lock);
    return is_started;
}

quoral_code_t quoral_watch_next(quoral_watch_t *self, uint32_t timeout_ms, quoral_change_t *change)
{
    if (!self || !change) {
        client_refuse("the %s is NULL", self ? "change" : "watch");
        return QUORAL_INVALID_ARGUMENT;
    }
    quoral_client_t *client = lock_client(self);
    if (!client) {
        return QUORAL_FAILED_PRECONDITION;
    }
    uint64_t until_us = client_now_us() + (uint64_t)timeout_ms * US_PER_MS;
    while (!self->is_readable && client_wait(client, until_us)) {
    }
    quoral_code_t code = (quoral_code_t)client_watch_code(self->core);
    if (client_watch_take(self->core, change)) {
        code = QUORAL_OK;
    } else if (code != QUORAL_OK) {
        client_refuse("%s", client_watch_text(self->core));
    } else {
        code = QUORAL_DEADLINE_EXCEEDED;
        client_wait_failed(client, slice_str(client_watch_text(self->core)), "a change");
    }
    publish_state(self);
    if (client_watch_may_resume(self->core)) {
        client_wake(client);
    }
    pthread_mutex_unlock(&client->lock);
    return code;
}

int quoral_watch_fd(const quoral_watch_t *self)
{
    return self && !client_is_inherited(self->object.client) ? self->fd : -1;
}

int64_t quoral_watch_revision(quoral_watch_t *self)
{
    quoral_client_t *client = lock_client(self);
    if (!client) {
        return 0;
    }
    int64_t revision = client_watch_revision(self->core);
    pthread_mutex_unlock(&client->lock);
    return revision;
}
