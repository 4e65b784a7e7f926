/* latest: reads the current value of each key under a prefix from a backup, in one pass over its history.
 * Pure. */
#pragma once

#include "messages/zmq/native_event.h"
#include "store/etcd/backup_chain.h"
#include "store/etcd/rows.h"

typedef struct {
    native_kv_t *items; /* sorted by key; they point into `rows` */
    size_t count;
    row_map_t rows;
} etcd_latest_t; /* zero-initialised is empty */

/* Ignores the changes after `revision`. Returns NULL, or an error message that the caller frees. */
char *etcd_latest_read(const backup_chain_t *chain, slice_t prefix, int64_t revision,
                       etcd_latest_t *out) __attribute__((warn_unused_result));
void etcd_latest_deinit(etcd_latest_t *self);

/* Decodes a row of the bucket "key". The row that --bump-revision leaves has an empty key. Returns NULL or an error. */
char *etcd_change_read(const backup_row_t *row, etcd_revision_t *place, native_kv_t *kv)
    __attribute__((warn_unused_result));
