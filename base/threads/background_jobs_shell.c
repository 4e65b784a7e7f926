#include "base/threads/background_jobs_shell.h"

#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/xalloc.h"

struct background_jobs {
    pthread_mutex_t lock;
    unsigned refs;     /* one for the owner and one for each running job */
    bool is_abandoned; /* the owner has called destroy */
    SLIST_HEAD(, background_job) finished;
    int fd;
};

background_jobs_t *background_jobs_new(void)
{
    background_jobs_t *self = xcalloc(1, sizeof *self);
    *self = (background_jobs_t){.refs = 1, .fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)};
    pthread_mutex_init(&self->lock, NULL);
    if (self->fd < 0) {
        abort(); /* treated like a failed allocation */
    }
    return self;
}

/* Drops one reference. The caller holds the lock, which this function releases. */
static void unref_and_unlock(background_jobs_t *self)
{
    bool is_last = --self->refs == 0;
    pthread_mutex_unlock(&self->lock);
    if (is_last) {
        pthread_mutex_destroy(&self->lock);
        close(self->fd);
        free(self);
    }
}

static void finish(background_job_t *job)
{
    background_jobs_t *self = job->owner;
    pthread_mutex_lock(&self->lock);
    bool has_owner = !self->is_abandoned;
    if (has_owner) {
        SLIST_INSERT_HEAD(&self->finished, job, link);
        eventfd_write(self->fd, 1);
    }
    unref_and_unlock(self);
    if (!has_owner) {
        job->destroy(job);
    }
}

static void *run(void *context)
{
    background_job_t *job = context;
    job->run(job);
    finish(job);
    return NULL;
}

void background_jobs_start(background_jobs_t *self, background_job_t *job)
{
    pthread_t thread;
    sigset_t all;
    sigset_t before;
    job->owner = self;
    pthread_mutex_lock(&self->lock);
    self->refs++;
    pthread_mutex_unlock(&self->lock);
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before); /* only the main thread handles signals */
    bool has_thread = pthread_create(&thread, NULL, run, job) == 0;
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (has_thread) {
        pthread_detach(thread);
    } else {
        run(job);
    }
}

int background_jobs_fd(const background_jobs_t *self)
{
    return self->fd;
}

background_job_t *background_jobs_take_finished(background_jobs_t *self)
{
    eventfd_t count = 0;
    pthread_mutex_lock(&self->lock);
    background_job_t *job = SLIST_FIRST(&self->finished);
    if (job) {
        SLIST_REMOVE_HEAD(&self->finished, link);
    }
    if (SLIST_EMPTY(&self->finished)) {
        (void)eventfd_read(self->fd, &count);
    }
    pthread_mutex_unlock(&self->lock);
    return job;
}

void background_jobs_destroy(background_jobs_t **self_p)
{
    background_jobs_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    pthread_mutex_lock(&self->lock);
    background_job_t *job = SLIST_FIRST(&self->finished);
    self->is_abandoned = true;
    unref_and_unlock(self);
    while (job) {
        background_job_t *next = SLIST_NEXT(job, link);
        job->destroy(job);
        job = next;
    }
}
