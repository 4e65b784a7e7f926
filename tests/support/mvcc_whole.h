/* mvcc_whole: reads in one call what the product reads in bounded steps. */
#pragma once

#include "store/mvcc/mvcc_read.h"

/* All live keys of an interval, now, in key order. A result other than 0 stops and is returned. The key and
 * the record are valid only during the call. */
typedef int (*mvcc_record_fn)(void *context, slice_t key, const mvcc_record_t *record);
int mvcc_each(const kv_reader_t *reader, const mvcc_interval_t *interval, mvcc_record_fn fn,
              void *context) __attribute__((warn_unused_result));

/* Runs an mvcc_hasher_t to its end. */
int mvcc_hash(const kv_reader_t *reader, const mvcc_head_t *head, int64_t revision, uint32_t *hash)
    __attribute__((warn_unused_result));
