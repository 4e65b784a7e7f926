/* latest: reads the current value of each key under a prefix from an etcd database, in one pass over its history.
 * Pure. */
#pragma once

#include "messages/zmq/native_event.h"
#include "store/etcd/bolt_read.h"

typedef struct {
    native_kv_t *items; /* sorted by key; they point into the file */
    size_t count;
} etcd_latest_t; /* zero-initialised is empty */

/* Returns NULL, or an error message that the caller frees. */
char *etcd_latest_read(const bolt_t *file, slice_t prefix, etcd_latest_t *out)
    __attribute__((warn_unused_result));
void etcd_latest_deinit(etcd_latest_t *self);
