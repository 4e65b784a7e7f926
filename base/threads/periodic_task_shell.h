/* periodic_task: runs a function repeatedly on a dedicated thread. Not pure; one owner. */
#pragma once

typedef struct periodic_task periodic_task_t;

/* Runs `work` immediately and then after each pause of `pause_s` seconds. If `pause_s` is 0, it runs only when
 * triggered. `name` is the thread's name. */
periodic_task_t *periodic_task_new(const char *name, unsigned pause_s, void (*work)(void *context),
                                   void *context);
/* Waits for a run in progress, but not for a pending one. Nulls the pointer; accepts NULL. */
void periodic_task_destroy(periodic_task_t **self_p);

/* Schedules a run and returns without waiting. Triggers that arrive before the run starts are coalesced. Any thread. */
void periodic_task_trigger(periodic_task_t *self);
