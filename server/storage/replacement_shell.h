/* replacement: decides whether a member with damaged data may replace itself, and has it do so
 * (docs/internals/data_directory.md, "Self-replacement"). Touches files and sockets, and blocks the main thread. The
 * functions return NULL, or an error that the caller frees. */
#pragma once

#include "messages/damage.h"
#include "server/storage/node_wal_shell.h"

/* Records what the previous process found if it has restarted itself, and enables such restarts for this one. Sets
 * *mark to the directory's damage marker. */
char *replacement_begin(const options_t *options, const data_dir_t *dir, damage_t *mark)
    __attribute__((warn_unused_result));
/* Returns an error if the marker forbids running with the existing data. */
char *replacement_explain_mark(const options_t *options, damage_t mark)
    __attribute__((warn_unused_result));
/* Takes the error that describes the damage. `former` is as much of the WAL as could be read. On success, the cluster
 * has replaced the member, cfg->before_new has run, and there is a new WAL. */
char *replacement_run(const node_wal_cfg_t *cfg, const wal_recovered_t *former, char **damage_p)
    __attribute__((warn_unused_result));
