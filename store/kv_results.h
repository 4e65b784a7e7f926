/* kv_results: the result codes, locations and statistics of the key-value store (store/kv/kv.h). They are declared here
 * because the record log, which lies below kv, returns them too. Pure. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum {
    KV_ABSENT = 1,    /* no such key */
    KV_LATER = 2,     /* not finished; call again later */
    KV_NO_SPACE = 3,  /* out of disk space or file descriptors */
    KV_EIO = -5,      /* an I/O error */
    KV_ECORRUPT = -74 /* stored data is damaged */
};

/* The location of an appended row. It is all zero if unknown. */
typedef struct {
    const void *file;
    uint64_t offset;
    bool is_cold; /* reading it will probably wait for the disk */
} kv_place_t;

enum { KV_EXPECT_MAX = 16 }; /* the number of rows that one call can locate */

typedef struct {
    uint64_t bytes;         /* total size of the store */
    uint64_t appended_rows; /* upper bound on the number of live appended rows */
    uint64_t appended_bytes;
    uint64_t deleted_bytes; /* of deleted appended rows whose space has not been reclaimed yet */
    uint64_t other_rows;    /* the last value passed to kv_note_rows */
} kv_usage_t;
