/* description: what a backup file says about itself; see BackupDescription in messages/backup.proto. Pure; a value. */
#pragma once

#include "base/buf.h"
#include "store/etcd/bolt_read.h"

#define DESCRIPTION_ROW "description"
#define EPOCH_ROW       "epoch" /* of the continuous backup; 8 bytes, big-endian, and absent if 0 */
#define CHECKPOINTS_ROW "lease_checkpoints" /* empty; present only with LeaseCheckpoint=true */

typedef struct {
    uint64_t history;
    int64_t revision, compacted, after;
    uint64_t revision_ms, time_ms, after_ms;
    uint64_t leases_digest;
} description_t;

void description_write(const description_t *self, buf_t *out);
/* These two return false, and zeros, if the description is missing or malformed. */
bool description_parse(slice_t wire, description_t *out);
bool description_read(const bolt_t *file, description_t *out);
/* Returns the epoch (actors/runtime/continuous_backup.h) for a cluster that is restored from this snapshot. */
uint64_t description_backup_epoch(const bolt_t *file);
/* Returns true if the file says that its member was asked to save lease checkpoints. */
bool description_keeps_checkpoints(const bolt_t *file);
