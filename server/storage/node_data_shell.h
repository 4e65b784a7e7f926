/* node_data: opens a member's WAL and store at startup. If they are missing it creates them, and if they are damaged it
 * lets a member with --join replace itself. Touches files and sockets, and blocks the main thread. Embedded in the
 * node.
 *
 * The WAL (node_wal_shell.h) and the store (node_store_shell.h) are verified before either is made writable, so a start
 * that finds damage does not add to it. Damaged data is set aside only after the cluster has committed the member's
 * replacement (replacement_shell.h). */
#pragma once

#include "actors/wal_writer/wal_disk.h"
#include "server/joining/node_join_shell.h"
#include "server/storage/force_shell.h"
#include "server/storage/set_aside_watch_shell.h"
#include "store/data_dir/generations.h"

typedef struct {
    wal_recovered_t recovered;
    wal_disk_t *disk;
    generations_t *generations;
    shared_t *store; /* until the applier takes it over */
    set_aside_watch_t *set_aside;
    force_flag_t force;
    conflict_t conflict; /* as recorded when the member last ran */
} node_data_t;

/* cfg->dir must be locked, and need not be loaded. *self must be zeroed. Returns NULL, or an error that the caller
 * frees. Call node_data_deinit in either case. */
char *node_data_open(node_data_t *self, const node_join_cfg_t *cfg, metrics_t metrics[ACTOR_COUNT])
    __attribute__((warn_unused_result));
/* Replaces node_data_open for `quorald recover`. It never creates or replaces data. Once all checks have passed, it
 * saves NOTE_RECOVERING, and removes the other members as --force-new-cluster does. */
char *node_data_open_survivor(node_data_t *self, const node_join_cfg_t *cfg,
                              metrics_t metrics[ACTOR_COUNT]) __attribute__((warn_unused_result));
void node_data_deinit(node_data_t *self);
