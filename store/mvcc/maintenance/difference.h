/* difference: lists the keys in which two stores differ at one revision, as a report for operators. Pure.
 *
 * The report has one JSON object per line: {"key":…,"here":…,"others":…}. The numbers are the key's mod_revision in
 * each store, or 0 if the store lacks the key. They are equal if only the value or the lease differs. The last line is
 * a summary: {"revision":…,"differing-keys":…,"listed":…,"complete":…}. */
#pragma once

#include "store/mvcc/mvcc_read.h"

typedef struct difference difference_t;

/* Compares at the latest revision that both stores can read. If there is none, no key is listed and the summary has
 * revision 0. Both readers are borrowed and must not change. Returns 0 or < 0. */
int difference_new(difference_t **self_p, const kv_reader_t *here, const kv_reader_t *others)
    __attribute__((warn_unused_result));
void difference_destroy(difference_t **self_p);
/* Reads about `keys` keys of each store. Returns 0 when done, MVCC_MORE_WORK, or < 0. */
int difference_step(difference_t *self, size_t keys) __attribute__((warn_unused_result));
/* Appends the differences found so far, and the summary line. */
void difference_text(const difference_t *self, buf_t *out);
