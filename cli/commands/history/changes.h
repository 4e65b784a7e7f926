/* changes: reads the history of keys, including who changed them, through Quoral's method Native/Events.
 *
 * The command log prints these changes, and undo reverts those of one revision. Both undo and restore write a new
 * revision (restore_call.h) instead of rewriting history, so watchers see ordinary changes. */
#pragma once

#include "cli/cli.h"
#include "native.pb-c.h"

enum { CHANGES_ALL_TIME = 1 }; /* a since_ms that asks for whatever history there is */

typedef struct changes {
    const char *prefix; /* a key prefix, or the exact key if `is_key` is set */
    bool is_key;
    bool with_previous;
    uint64_t since_ms; /* start time in milliseconds since 1970; 0 starts at the revision `from` */
    int64_t from;
    int64_t through; /* last revision; 0 means the latest */
    void (*on_change)(void *context, const Quoral__PositionedEvent *change);
    void *context;
} changes_query_t;

/* Calls on_change for each change, in order. The client must be connected. Unless `complete_p` is NULL, it receives the
 * revision up to which the history is complete. Returns 0, or prints the error and returns an exit code. */
int changes_read(cli_t *cli, const changes_query_t *wanted, int64_t *complete_p)
    __attribute__((warn_unused_result));
/* Like changes_read, from a backup. With `through`, it reads only that revision. Without it, previous values have only
 * their length, so that they need not be kept in memory. */
int changes_read_backup(cli_t *cli, const changes_query_t *wanted, const char *path)
    __attribute__((warn_unused_result));
