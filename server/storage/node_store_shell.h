/* node_store: prepares the store at startup. The store is verified, on its own and against the WAL, before anything in
 * the data directory is changed (docs/internals/data_directory.md, "Startup checks"). Reads files, and blocks the main
 * thread. */
#pragma once

#include "server/log/log_shell.h"
#include "server/wiring/cores.h"

/* The applier is the only writer, so writes are counted in its metrics. Borrows all arguments. */
generations_t *node_store_new(data_dir_t *dir, log_t *log, metrics_t *applier_metrics);

/* Returns NULL if the member can start from this store and WAL, or else an error that the caller frees. Writes
 * nothing. Sets *is_damaged if the error is due to damage. */
char *node_store_verify(generations_t *generations, const options_t *options,
                        const wal_recovered_t *wal, metrics_t metrics[ACTOR_COUNT],
                        bool *is_damaged) __attribute__((warn_unused_result));
