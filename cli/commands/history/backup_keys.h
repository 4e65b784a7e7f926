/* backup_keys: reads the keys under a prefix from a backup, in the form of a RangeResponse. The backup is an etcd
 * database: the output of `snapshot save`, or a copy of a member's snap/db. One owner. */
#pragma once

#include "cli/cli.h"
#include "store/etcd/latest.h"
#include "store/etcd/snapshot_file.h"

typedef struct backup_keys {
    snapshot_file_t file;
    etcd_latest_t latest;
    Mvccpb__KeyValue *kvs;
    Etcdserverpb__RangeResponse page; /* valid until backup_keys_end */
} backup_keys_t;

/* Returns 0, or prints the error and returns an exit code. Call backup_keys_end in either case. */
int backup_keys_read(backup_keys_t *self, cli_t *cli, const char *path, const char *prefix)
    __attribute__((warn_unused_result));
void backup_keys_end(backup_keys_t *self);
