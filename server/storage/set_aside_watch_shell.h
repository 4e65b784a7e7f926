/* set_aside_watch: reports damaged data that was set aside, in the log and in a metric, until an operator deletes it.
 * Has a thread; owned by the node. */
#pragma once

#include "actors/runtime/metrics.h"
#include "server/log/log_shell.h"
#include "store/data_dir/data_dir.h"

typedef struct set_aside_watch set_aside_watch_t;

/* Returns NULL if nothing is set aside. `dir` and `metrics` must outlive the watch. */
set_aside_watch_t *set_aside_watch_new(const data_dir_t *dir, log_t *log, metrics_t *metrics);
void set_aside_watch_destroy(set_aside_watch_t **self_p);
