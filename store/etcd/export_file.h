/* export_file: writes a store as a snapshot file (export.h) in one go, for commands that work on a stopped member. It
 * blocks the calling thread. */
#pragma once

#include "store/io/io.h"
#include "store/mvcc/mvcc_read.h"

/* Creates or overwrites the file, and syncs it. Fails before it writes anything if the file would be larger than
 * `spare_bytes`. Returns NULL, or an error that the caller frees. The caller also removes the file after an error. */
char *export_file_write(kv_t *kv, io_t *io, const char *path, uint64_t spare_bytes)
    __attribute__((warn_unused_result));
