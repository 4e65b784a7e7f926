/* node: one member put together: data directory, log, store, all actors wired and started by stage.
 * Owned by main. Everything that can be wrong with the environment is found out here, before the
 * first request, and said with a clear text. */
#pragma once

#include "server/log/log_shell.h"
#include "server/options/options.h"

typedef struct node node_t;

/* The causes of a failed start that affect the exit status. */
typedef struct {
    bool is_removed; /* from the cluster */
    bool is_port_taken;
} node_failure_t;

/* Opens everything and starts serving. NULL = *node_p runs; else why not, yours. `log` must outlive
 * the node. With --join, it fills in the advertised URLs of `options`. *failure must be zeroed. */
char *node_start(options_t *options, log_t *log, node_t **node_p, node_failure_t *failure)
    __attribute__((warn_unused_result));
/* Stops taking requests, answers those in flight, stops all actors in reverse order of their start,
 * closes log and store. Nulls the pointer. */
void node_stop(node_t **node_p);
