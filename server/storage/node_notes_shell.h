/* node_notes: keeps the smallest memory budget, the state of the continuous backup and a conflict in the data
 * directory. Threads of its own write them, so that no actor waits for the disk. A member also runs if they cannot be
 * read or written. */
#pragma once

#include "actors/runtime/continuous_backup.h"
#include "base/threads/periodic_task_shell.h"
#include "base/threads/thread_shell.h"
#include "messages/peer/conflict.h"
#include "server/storage/smallest_budget_shell.h"

typedef struct {
    const data_dir_t *dir;
    log_t *log;
    periodic_task_t *saver;
    smallest_budget_t budget;
    continuous_backup_t backup;
    uint64_t saved_copied_s;
    unsigned pause_s;    /* until a newer report is worth a write */
    bool has_failed;     /* the last write has, and was logged */
    conflict_t conflict; /* unless it is CONFLICT_NONE, the next thread has been started */
    pthread_t conflict_saver;
} node_notes_t;

/* Loads the files into a zeroed *self and into `memory`, and starts the thread. */
void node_notes_start(node_notes_t *self, const data_dir_t *dir, memory_budget_t *memory,
                      log_t *log);
/* Starts to record a permanent conflict, and returns at once. Call it at most once, from any thread. */
void node_notes_save_conflict(void *self, conflict_t conflict);
/* Ends the threads, and saves the last changes. Does nothing if it was not started. */
void node_notes_stop(node_notes_t *self);
