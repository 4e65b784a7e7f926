#include "server/storage/disk_watch_shell.h"

#include <pthread.h>
#include <stdlib.h>

#include "base/threads/periodic_task_shell.h"
#include "base/xalloc.h"

struct disk_watch {
    disk_capacity_t (*measure)(void *context);
    void *context;
    periodic_task_t *task;
    pthread_mutex_t lock; /* protects `last`; never held during a measurement */
    disk_capacity_t last;
};

static void measure_again(void *context)
{
    disk_watch_t *self = context;
    disk_capacity_t now = self->measure(self->context);
    pthread_mutex_lock(&self->lock);
    self->last = now;
    pthread_mutex_unlock(&self->lock);
}

disk_watch_t *disk_watch_new(disk_capacity_t (*measure)(void *context), void *context)
{
    disk_watch_t *self = xcalloc(1, sizeof *self);
    *self = (disk_watch_t){.measure = measure, .context = context, .last = measure(context)};
    pthread_mutex_init(&self->lock, NULL);
    self->task = periodic_task_new("disk-room", 0, measure_again, self);
    return self;
}

void disk_watch_destroy(disk_watch_t **self_p)
{
    disk_watch_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        periodic_task_destroy(&self->task);
        pthread_mutex_destroy(&self->lock);
        free(self);
    }
}

disk_capacity_t disk_watch_latest(void *context)
{
    disk_watch_t *self = context;
    pthread_mutex_lock(&self->lock);
    disk_capacity_t last = self->last;
    pthread_mutex_unlock(&self->lock);
    periodic_task_trigger(self->task);
    return last;
}
