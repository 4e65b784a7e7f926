#include "cli/service/bridge/bridge_worker.h"

#include <semaphore.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "client/native/api/client_shell.h"
#include "client/native/client_thread_shell.h"
#include "client/native/workers/quoral_serve_shell.h"

struct bridge_worker {
    client_serve_host_t host;
    quoral_client_t *client;
    /* These two are valid until `started`. */
    const quoral_service_options_t *service_options;
    const quoral_worker_options_t *options;
    bridge_forward_t *forward;
    quoral_service_t *service;
    pthread_t thread;
    bool has_thread;
    sem_t started, released;
    atomic_bool has_ended;
    char *error;
};

static void wait_for(sem_t *event)
{
    while (sem_wait(event) != 0) {
    }
}

static void on_start(void *arg, quoral_service_t *service)
{
    bridge_worker_t *self = arg;
    self->service = service;
    sem_post(&self->started);
}

static void on_end(void *arg)
{
    bridge_worker_t *self = arg;
    self->has_ended = true;
    kill(getpid(), SIGCHLD);
    client_service_leave(self->service); /* after a failure, it is still registered */
    wait_for(&self->released);
}

static void handle(void *arg, const quoral_bytes_t *frames, size_t frames_n,
                   quoral_answer_t *answer)
{
    const bridge_worker_t *self = arg;
    bridge_forward_handle(self->forward, &self->host, frames, frames_n, answer);
}

static void *serve(void *arg)
{
    bridge_worker_t *self = arg;
    if (!client_serve_hosted(self->client, self->service_options, self->options, handle,
                             &self->host)) {
        self->error = xstrdup(quoral_error());
    }
    sem_post(&self->started); /* in case it never started */
    return NULL;
}

bridge_worker_t *bridge_worker_new(quoral_client_t *client, const quoral_service_options_t *service,
                                   const quoral_worker_options_t *options,
                                   bridge_forward_t *forward, quoral_service_t **service_p)
{
    bridge_worker_t *self = xmalloc(sizeof *self);
    *self = (bridge_worker_t){.host = {.on_start = on_start,
                                       .on_end = on_end,
                                       .arg = self,
                                       .serves_http = bridge_forward_takes_heads(forward)},
                              .client = client,
                              .service_options = service,
                              .options = options,
                              .forward = forward};
    sem_init(&self->started, 0, 0);
    sem_init(&self->released, 0, 0);
    int rc = client_thread_start(&self->thread, serve, self);
    self->has_thread = rc == 0;
    if (self->has_thread) {
        wait_for(&self->started);
    } else {
        self->error = xasprintf("cannot create a thread: %s", strerror(rc));
    }
    if (self->host.is_secured) {
        bridge_forward_expect_private(forward);
    }
    *service_p = self->service;
    return self;
}

bool bridge_worker_has_ended(const bridge_worker_t *self)
{
    return self->has_ended || bridge_forward_failure(self->forward);
}

char *bridge_worker_destroy(bridge_worker_t **self_p)
{
    bridge_worker_t *self = *self_p;
    *self_p = NULL;
    self->host.is_lost = true;
    bridge_forward_cancel(self->forward);
    if (self->service) {
        client_service_leave(self->service);
    }
    sem_post(&self->released);
    if (self->has_thread) {
        pthread_join(self->thread, NULL);
    }
    sem_destroy(&self->started);
    sem_destroy(&self->released);
    char *error = self->error;
    const char *failure = bridge_forward_failure(self->forward);
    if (failure && !error) {
        error = xstrdup(failure);
    }
    free(self);
    return error;
}
