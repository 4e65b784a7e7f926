#include "server/storage/set_aside_watch_shell.h"

#include <stdlib.h>

#include "base/threads/periodic_task_shell.h"
#include "base/xalloc.h"
#include "store/data_dir/data_dir_join.h"

enum { CHECK_INTERVAL_S = 2 };

struct set_aside_watch {
    const data_dir_t *dir;
    metrics_t *metrics;
    periodic_task_t *task;
};

static void check(void *context)
{
    const set_aside_watch_t *self = context;
    char *path = data_dir_find_set_aside(self->dir);
    metrics_set(self->metrics, METRIC_DATA_SET_ASIDE, path != NULL);
    free(path);
}

set_aside_watch_t *set_aside_watch_new(const data_dir_t *dir, log_t *log, metrics_t *metrics)
{
    char *path = data_dir_find_set_aside(dir);
    if (!path) {
        return NULL;
    }
    log_write(log, LEVEL_WARN, LOG_HERE,
              "damaged data is set aside: it uses disk space and prevents another automatic "
              "replacement; check the disk, and then delete the directory",
              LOG_FIELDS(log_text("path", path)));
    free(path);
    metrics_set(metrics, METRIC_DATA_SET_ASIDE, 1);
    set_aside_watch_t *self = xmalloc(sizeof *self);
    *self = (set_aside_watch_t){.dir = dir, .metrics = metrics};
    self->task = periodic_task_new("set-aside", CHECK_INTERVAL_S, check, self);
    return self;
}

void set_aside_watch_destroy(set_aside_watch_t **self_p)
{
    if (*self_p) {
        periodic_task_destroy(&(*self_p)->task);
        free(*self_p);
        *self_p = NULL;
    }
}
