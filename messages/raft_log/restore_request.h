/* restore_request: parses a request to restore the keys under a prefix (OP_RESTORE, quoral.RestoreRequest). The Raft
 * log stores the request unchanged. Pure. */
#pragma once

#include "base/slice.h"

typedef struct {
    slice_t prefix;
    /* precondition: no key under the prefix has changed after this revision */
    int64_t unchanged_since;
    bool only_changes;     /* the precondition applies only to the keys being changed */
    bool has_only_changes; /* the field only_changes is present */
    slice_t rest;          /* the changes, for restore_request_next */
    size_t count;          /* number of changes */
    uint64_t bytes;        /* total size of the keys and values to put */
} restore_request_t;

typedef struct {
    slice_t key, value;
    int64_t lease;
    bool is_delete;
} restored_key_t;

enum { RESTORE_REQUEST_MALFORMED = 1 };
/* Returns 0 or RESTORE_REQUEST_MALFORMED. Keys must have the prefix and be strictly ascending, which rules out
 * duplicates. The slices point into the request. */
int restore_request_parse(slice_t request, restore_request_t *out)
    __attribute__((warn_unused_result));
/* Consumes the next change of a parsed request. Returns false at the end. */
bool restore_request_next(slice_t *rest, restored_key_t *out);
