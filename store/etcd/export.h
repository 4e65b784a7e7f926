/* export: streams a store as an etcd snapshot file: a bbolt database followed by its SHA-256. Pure apart from reading
 * the store; one owner.
 *
 * The rows are read twice, first to compute the layout and then to write them. Memory use is a few pages, regardless of
 * the store's size. */
#pragma once

#include "store/mvcc/mvcc_read.h"

enum { EXPORT_HASH_BYTES = 32 };

typedef struct etcd_export etcd_export_t;

/* `reader` must belong to a snapshot that outlives the export, and `head` must be that snapshot's. */
etcd_export_t *etcd_export_new(const kv_reader_t *reader, const mvcc_head_t *head);
/* Makes the file a response of Native/Backup, whose request arrived at `time_ms`. Call it before the first step. */
void etcd_export_for_follower(etcd_export_t *self, int64_t after, uint64_t leases_digest,
                              uint64_t time_ms);
/* Records whether the cluster expects a continuous backup. Call it before the first step. */
void etcd_export_set_backup_epoch(etcd_export_t *self, uint64_t epoch);
/* Lease checkpoints are left out by default, because an etcd without its LeaseCheckpoint gate honors them but never
 * clears them, and so expires renewed leases early. Call it before the first step. */
void etcd_export_set_checkpoints(etcd_export_t *self, bool are_included);
void etcd_export_destroy(etcd_export_t **self_p);
typedef struct {
    size_t rows;  /* approximate limit on rows read per step */
    size_t bytes; /* approximate limit on bytes added per step; one row may exceed it */
} export_budget_t;
/* Returns 0 when the file is complete, MVCC_MORE_WORK if it must be called again, or < 0. */
int etcd_export_step(etcd_export_t *self, export_budget_t budget)
    __attribute__((warn_unused_result));
/* Returns the buffer to which the steps append the file. The caller consumes and clears it. */
buf_t *etcd_export_out(etcd_export_t *self);
/* Returns the file's size without the hash, or 0 during the first pass. */
uint64_t etcd_export_bytes(const etcd_export_t *self);
/* Sets *id to the store's history ID, or to 0 if it has none yet. Returns 0 or < 0. */
int etcd_export_history_id(const kv_reader_t *reader, uint64_t *id)
    __attribute__((warn_unused_result));
