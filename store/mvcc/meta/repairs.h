/* repairs: records which members have diverged from the majority and must be resynchronized from a snapshot (OP_REPAIR;
 * docs/internals/consensus.md, "Diverged members"). This is unrelated to the repair of stores written by 0.1.0,
 * which is in store/migrate. Pure; functions return 0 or < 0.
 *
 * The list of repairs is replicated. The diverged member's store also gets a marker row, which is written with the
 * OP_REPAIR entry and disappears when that store is replaced. */
#pragma once

#include "store/mvcc/write/mvcc_write.h"

typedef struct {
    uint64_t last;   /* log index of the latest repair of any member; 0 = none */
    uint64_t member; /* log index of the latest repair of the given member; 0 = none */
} repairs_t;

int repairs_read(const kv_reader_t *reader, uint64_t member, repairs_t *repairs)
    __attribute__((warn_unused_result));
/* Adds a repair to the list, in the open entry. `index` is that entry's index. */
int repairs_add(mvcc_t *mvcc, uint64_t member, uint64_t index) __attribute__((warn_unused_result));
/* Marks this store as the diverged one, in the open entry. */
int repairs_mark_diverged(mvcc_t *mvcc) __attribute__((warn_unused_result));
int repairs_is_diverged(const kv_reader_t *reader, bool *yes) __attribute__((warn_unused_result));
