/* background_jobs: runs one-off jobs that may block for a long time, such as DNS lookups, each on its own thread. The
 * owner never waits for a job. Jobs that outlive the owner clean up after themselves. Not pure; one owner. */
#pragma once

#include <stdbool.h>
#include <sys/queue.h>

typedef struct background_jobs background_jobs_t;

/* Embed this as the first member of a struct that holds the job's arguments and results. */
typedef struct background_job {
    void (*run)(struct background_job *self);     /* called on the job's thread */
    void (*destroy)(struct background_job *self); /* called on the job's or the owner's thread */
    background_jobs_t *owner;
    SLIST_ENTRY(background_job) link;
} background_job_t;

background_jobs_t *background_jobs_new(void);
/* Destroys the finished jobs. Running jobs are destroyed when they finish. Nulls the pointer; accepts NULL. */
void background_jobs_destroy(background_jobs_t **self_p);

/* Takes ownership of the job and starts it. If no thread can be created, the job runs synchronously. */
void background_jobs_start(background_jobs_t *self, background_job_t *job);
/* Returns a descriptor that is readable while a finished job is waiting to be taken. */
int background_jobs_fd(const background_jobs_t *self);
/* Returns a finished job, which the caller destroys, or NULL if there is none. */
background_job_t *background_jobs_take_finished(background_jobs_t *self);
