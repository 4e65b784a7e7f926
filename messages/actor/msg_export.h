/* msg_export: the contents of EXPORT and EXPORTED. Pure; plain data. */
#pragma once

#include "base/bytes.h"

typedef struct {
    int64_t after;
    uint64_t leases_digest;
    uint64_t time_ms; /* when the request arrived; never 0 */
} msg_increment_t;

/* The store as etcd's file, in pieces. The first EXPORT of an id chooses what is in it: all that is applied then. Each
 * asks for a piece, until one was the last. */
typedef struct {
    uint64_t id;      /* of the export, chosen by who asks; grows */
    bool is_over;     /* EXPORT: nothing more is wanted; EXPORTED: this is the end */
    bytes_t *bytes;   /* EXPORTED: whole blocks of LIMIT_EXPORT_BLOCK_BYTES, but at the end */
    uint64_t total;   /* EXPORTED: bytes of the file without its hash, which follows it */
    int64_t revision; /* EXPORTED: of the store */
    msg_increment_t increment; /* EXPORT: all zeros, except for Native/Backup */
} msg_export_t;
