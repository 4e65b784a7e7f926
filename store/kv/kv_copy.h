/* kv_copy: incrementally copies all rows of one store into another, in key order. Pure; one owner.
 *
 * An interrupted copy resumes after the target's last key. This works because a store always recovers to an exact
 * prefix of its writes (docs/internals/data_directory.md). The source must not change in between, except for deleted
 * rows that LevelDB resurrects (store/migrate/legacy_repair.h). */
#pragma once

#include "store/kv/kv.h"

typedef struct kv_copy kv_copy_t;

/* `from` must outlive the copy. Returns 0 or < 0. */
int kv_copy_new(kv_copy_t **self_p, const kv_reader_t *from, kv_t *to)
    __attribute__((warn_unused_result));
void kv_copy_destroy(kv_copy_t **self_p);
enum { KV_COPY_MORE = 1 };
/* Copies about `bytes` bytes as one batch. Returns 0 when done, KV_COPY_MORE, or < 0 (see kv_error of both stores). */
int kv_copy_step(kv_copy_t *self, size_t bytes) __attribute__((warn_unused_result));
uint64_t kv_copy_rows(const kv_copy_t *self);
