#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "client/native/api/client_queue_shell.h"
#include "client/native/api/client_shell.h"
#include "client/native/client_thread_shell.h"

struct quoral_queue {
    unsigned fork_count;
    int fd; /* readable while there are results */
    pthread_mutex_t lock;
    client_pending_list_t calls;
    /* Started calls whose results have not been taken; they keep the queue allocated. */
    size_t reserved;
    bool is_dead;
};

quoral_queue_t *quoral_queue_new(void)
{
    int fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    if (fd < 0) {
        return client_refuse("cannot create an eventfd: %s", strerror(errno));
    }
    quoral_queue_t *self = xcalloc(1, sizeof *self);
    self->fork_count = client_fork_count();
    self->fd = fd;
    TAILQ_INIT(&self->calls);
    pthread_mutex_init(&self->lock, NULL);
    client_clear_error();
    return self;
}

bool client_queue_is_inherited(const quoral_queue_t *self)
{
    return client_has_forked_since(self->fork_count);
}

/* Unlocks the queue, and frees it if it has been destroyed and no more results can arrive. */
static void unlock_or_free(quoral_queue_t *self)
{
    bool is_over = self->is_dead && self->reserved == 0;
    pthread_mutex_unlock(&self->lock);
    if (is_over) {
        pthread_mutex_destroy(&self->lock);
        close(self->fd);
        free(self);
    }
}

static void drop_all(quoral_queue_t *self)
{
    client_pending_t *next = NULL;
    for (client_pending_t *call = TAILQ_FIRST(&self->calls); call; call = next) {
        next = TAILQ_NEXT(call, link);
        self->reserved--;
        quoral_result_destroy(&call->result);
        free(call);
    }
    TAILQ_INIT(&self->calls);
}

void quoral_queue_destroy(quoral_queue_t **self_p)
{
    if (!self_p || !*self_p) {
        return;
    }
    quoral_queue_t *self = *self_p;
    *self_p = NULL;
    if (client_queue_is_inherited(self)) {
        return;
    }
    pthread_mutex_lock(&self->lock);
    self->is_dead = true;
    drop_all(self);
    unlock_or_free(self);
}

int quoral_queue_fd(const quoral_queue_t *self)
{
    return self && !client_queue_is_inherited(self) ? self->fd : -1;
}

/* ---- producers ---- */

bool client_queue_reserve(quoral_queue_t *self)
{
    pthread_mutex_lock(&self->lock);
    bool has_capacity = self->reserved < CLIENT_ASYNC_MAX;
    self->reserved += has_capacity;
    pthread_mutex_unlock(&self->lock);
    return has_capacity;
}

void client_queue_unreserve(quoral_queue_t *self)
{
    pthread_mutex_lock(&self->lock);
    self->reserved--;
    unlock_or_free(self);
}

void client_queue_put(quoral_queue_t *self, client_pending_list_t *calls)
{
    pthread_mutex_lock(&self->lock);
    bool was_empty = TAILQ_EMPTY(&self->calls);
    TAILQ_CONCAT(&self->calls, calls, link);
    if (self->is_dead) {
        drop_all(self);
    } else if (was_empty) {
        client_signal(self->fd);
    }
    unlock_or_free(self);
}

/* ---- consumers ---- */

static client_pending_t *take(quoral_queue_t *self)
{
    pthread_mutex_lock(&self->lock);
    client_pending_t *call = TAILQ_FIRST(&self->calls);
    if (call) {
        TAILQ_REMOVE(&self->calls, call, link);
        self->reserved--;
        if (TAILQ_EMPTY(&self->calls)) {
            client_unsignal(self->fd);
        }
    }
    pthread_mutex_unlock(&self->lock);
    return call;
}

/* Waits until a result may be available. Returns false after the deadline, or on a client's thread. */
static bool wait_for(const quoral_queue_t *self, uint64_t until_us)
{
    uint64_t now_us = client_now_us();
    if (now_us >= until_us || client_is_any_thread()) {
        return false;
    }
    struct pollfd item = {.fd = self->fd, .events = POLLIN};
    poll(&item, 1, client_poll_ms(until_us, now_us));
    return true;
}

quoral_result_t *quoral_queue_next(quoral_queue_t *self, uint32_t timeout_ms, void **arg_p)
{
    if (arg_p) {
        *arg_p = NULL;
    }
    if (!self || client_queue_is_inherited(self)) {
        return NULL;
    }
    client_pending_t *call = take(self);
    if (!call && timeout_ms > 0) {
        uint64_t until_us = client_now_us() + (uint64_t)timeout_ms * 1000;
        while (!call && wait_for(self, until_us)) {
            call = take(self);
        }
    }
    if (!call) {
        return NULL;
    }
    quoral_result_t *result = call->result;
    if (arg_p) {
        *arg_p = call->reply.arg;
    }
    free(call);
    return result;
}
