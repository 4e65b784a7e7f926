/* node_descriptors: divides the process's file descriptors among their users at startup. The shares are computed in
 * actors/runtime/descriptors.h, and admission control enforces them for connections. node_shell.c calls these functions
 * before the actors start. */
#pragma once

#include "actors/runtime/libc/admission_shell.h"
#include "actors/runtime/metrics.h"
#include "server/log/log_shell.h"
#include "server/options/options.h"
#include "store/wal/wal_recover.h"

/* Call it before anything else opens descriptors. Returns NULL or, if the limit is too low, an error that the caller
 * frees. */
char *node_descriptors_begin(const options_t *options, log_t *log, metrics_t *metrics)
    __attribute__((warn_unused_result));
/* Repeats the check with the number of members in the WAL's configuration. */
char *node_descriptors_for_members(const wal_recovered_t *log) __attribute__((warn_unused_result));
/* Returns the capacity of LevelDB's table cache, which includes mapped tables. */
size_t node_descriptors_tables(void);
/* Call it after the last socket has been closed. */
void node_descriptors_end(void);
