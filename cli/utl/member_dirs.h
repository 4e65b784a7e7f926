/* member_dirs: decides which data directory an offline command works on, and keeps it from taking one member's data for
 * another's. Reads the environment, the member's configuration file and directories. One owner. */
#pragma once

#include "cli/cli.h"

#define MEMBER_DIRS_HELP                                                                           \
    "The data directory defaults to the member's own: from QUORAL_CONFIG_FILE,\n"                  \
    "QUORAL_DATA_DIR or /etc/quoral/quorald.yaml, in that order."

typedef struct {
    char *data; /* NULL if none was given or is configured */
    char *wal;  /* the configured wal-dir if `data` is the configured directory, or else NULL */
} member_dirs_t;

/* Chooses `given`, or if that is NULL the directory that `quorald reset` would use, and prints notes to cli->err.
 * Returns NULL, or an error that the caller frees. Call member_dirs_deinit in either case. */
char *member_dirs_choose(member_dirs_t *self, const cli_t *cli, const char *given)
    __attribute__((warn_unused_result));
void member_dirs_deinit(member_dirs_t *self);
