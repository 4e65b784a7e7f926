/* prefix_sizes: estimates which key prefixes take the most space in the store, including their history. Pure.
 *
 * The estimate samples a few thousand log rows at evenly spaced revisions, so its cost does not depend on the size of
 * the store. */
#pragma once

#include "store/mvcc/mvcc_read.h"

typedef struct prefix_sizes prefix_sizes_t;

enum { PREFIX_SIZE_KEY_BYTES = 100 }; /* longer keys are truncated */

typedef struct {
    uint8_t prefix[PREFIX_SIZE_KEY_BYTES];
    size_t len;
    uint64_t bytes;
} prefix_size_t;

prefix_sizes_t *prefix_sizes_new(const kv_reader_t *reader, const mvcc_head_t *head);
/* Call this before releasing the reader. Accepts NULL. */
void prefix_sizes_destroy(prefix_sizes_t **self_p);
/* Samples a few hundred rows, or fewer large ones. Returns 0 when done, MVCC_MORE_WORK, or < 0. */
int prefix_sizes_step(prefix_sizes_t *self) __attribute__((warn_unused_result));
/* Returns the size of the rows that have been sampled. */
uint64_t prefix_sizes_read_bytes(const prefix_sizes_t *self);
/* Call this when sampling is done. Appends the largest prefixes, each with its share of `bytes`:
 *
 *     "/registry/pods/" 1.2 GiB, "/registry/events/" 210.0 MiB
 *
 * Appends nothing if the store has no keys. A single key that dominates its prefix is named in full. Keys are escaped
 * as JSON strings, and very long ones are truncated. */
void prefix_sizes_report(prefix_sizes_t *self, uint64_t bytes, buf_t *out);
/* Call this when sampling is done. Stores the largest prefixes in descending order, each with its share of `bytes`, and
 * returns their number. A large prefix is replaced by its children, and is then listed only with its direct keys. */
size_t prefix_sizes_list(prefix_sizes_t *self, uint64_t bytes, prefix_size_t *out, size_t capacity);
