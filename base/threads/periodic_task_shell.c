#include "base/threads/periodic_task_shell.h"

#include <pthread.h>
#include <stdbool.h>
#include <stdlib.h>
#include <time.h>

#include "base/threads/thread_shell.h"
#include "base/xalloc.h"

struct periodic_task {
    void (*work)(void *context);
    void *context;
    unsigned pause_s;
    pthread_t thread;
    pthread_mutex_t lock; /* guards the flags; not held while `work` runs */
    pthread_cond_t wake;
    bool is_due, is_stopping;
};

/* Waits until the task is due or is being stopped. The caller holds the lock. */
static void wait_until_due(periodic_task_t *self)
{
    struct timespec until;
    clock_gettime(CLOCK_MONOTONIC, &until);
    until.tv_sec += self->pause_s;
    while (!self->is_due && !self->is_stopping) {
        if (self->pause_s == 0) {
            pthread_cond_wait(&self->wake, &self->lock);
        } else if (pthread_cond_timedwait(&self->wake, &self->lock, &until) != 0) {
            self->is_due = true;
        }
    }
}

static void *run(void *context)
{
    periodic_task_t *self = context;
    pthread_mutex_lock(&self->lock);
    for (wait_until_due(self); !self->is_stopping; wait_until_due(self)) {
        self->is_due = false;
        pthread_mutex_unlock(&self->lock);
        self->work(self->context);
        pthread_mutex_lock(&self->lock);
    }
    pthread_mutex_unlock(&self->lock);
    return NULL;
}

periodic_task_t *periodic_task_new(const char *name, unsigned pause_s, void (*work)(void *context),
                                   void *context)
{
    periodic_task_t *self = xcalloc(1, sizeof *self);
    *self = (periodic_task_t){
        .work = work, .context = context, .pause_s = pause_s, .is_due = pause_s > 0};
    pthread_condattr_t attributes;
    pthread_condattr_init(&attributes);
    pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    pthread_cond_init(&self->wake, &attributes);
    pthread_condattr_destroy(&attributes);
    pthread_mutex_init(&self->lock, NULL);
    self->thread = thread_start(name, run, self);
    return self;
}

void periodic_task_trigger(periodic_task_t *self)
{
    pthread_mutex_lock(&self->lock);
    self->is_due = true;
    pthread_cond_signal(&self->wake);
    pthread_mutex_unlock(&self->lock);
}

void periodic_task_destroy(periodic_task_t **self_p)
{
    periodic_task_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        pthread_mutex_lock(&self->lock);
        self->is_stopping = true;
        pthread_cond_signal(&self->wake);
        pthread_mutex_unlock(&self->lock);
        pthread_join(self->thread, NULL);
        pthread_cond_destroy(&self->wake);
        pthread_mutex_destroy(&self->lock);
        free(self);
    }
}
