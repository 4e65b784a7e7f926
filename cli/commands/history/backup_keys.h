/* backup_keys: reads the keys under a prefix from a backup, in the form of a RangeResponse. One owner. */
#pragma once

#include "cli/cli.h"
#include "store/etcd/backup_reader.h"
#include "store/etcd/latest.h"

typedef struct backup_keys {
    etcd_latest_t latest;
    Mvccpb__KeyValue *kvs;
    Etcdserverpb__RangeResponse page; /* valid until backup_keys_end */
} backup_keys_t;

/* Returns 0, or prints the error and returns an exit code. Call backup_keys_end in either case. */
int backup_keys_read(backup_keys_t *self, cli_t *cli, const char *path, const char *prefix,
                     moment_t at) __attribute__((warn_unused_result));
void backup_keys_end(backup_keys_t *self);
