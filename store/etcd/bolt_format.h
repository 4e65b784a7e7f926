/* bolt_format: the on-disk format of bbolt, the database that etcd uses. Numbers are in the writer's byte order, which
 * must match this machine's. Data may be unaligned, so copy a struct before reading it. Pure.
 *
 *     file   = pages of one size; a page may extend into the following ones (overflow)
 *     page   = header, elements, keys and values
 *     pages  0 and 1: meta; the others: leaves and branches of trees, or the freelist */
#pragma once

#include "base/slice.h"

#define BOLT_MAGIC       0xed0cdaedu
#define BOLT_VERSION     2u
#define BOLT_FIRST_TXID  2          /* the meta pages of an empty database have 0 and 1 */
#define BOLT_NO_FREELIST UINT64_MAX /* all unreachable pages are free */

enum {
    BOLT_BRANCH = 1,
    BOLT_LEAF = 2,
    BOLT_META = 4,
    BOLT_FREELIST = 16,
    BOLT_IS_BUCKET = 1 /* flags a leaf element whose value is a bucket */
};

typedef struct {
    uint64_t id; /* its position in the file, counted in pages */
    uint16_t flags;
    uint16_t count; /* elements */
    uint32_t overflow;
} bolt_page_t;

typedef struct {
    uint32_t magic, version, page_bytes, flags;
    uint64_t root, sequence; /* of the root bucket */
    uint64_t freelist;
    uint64_t pages; /* one more than the highest page id in use */
    uint64_t txid;
    uint64_t checksum; /* FNV-1a of the preceding fields */
} bolt_meta_t;

typedef struct {
    uint32_t flags;
    uint32_t pos; /* of the key, from the start of this element; the value follows it */
    uint32_t key_len, value_len;
} bolt_leaf_t;

typedef struct {
    uint32_t pos, key_len;
    uint64_t child; /* the page whose keys are at or after this key */
} bolt_branch_t;

/* The value of a bucket's element. If `root` is 0, an inline leaf page follows. */
typedef struct {
    uint64_t root, sequence;
} bolt_bucket_t;

uint64_t bolt_meta_checksum(const bolt_meta_t *meta);
