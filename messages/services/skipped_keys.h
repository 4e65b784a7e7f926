/* skipped_keys: the keys under /services/ that exist but are not valid instances, so that each can be reported, and
 * only once. Pure; embedded in its owner, and ready when it is zeroed. */
#pragma once

#include "base/slice.h"
#include "messages/limits.h"

typedef struct {
    char *key;          /* ends at a zero byte, and is cut if it is longer than any valid key */
    const char *reason; /* a static text */
    bool is_reported;
} skipped_key_t;

typedef struct {
    skipped_key_t *items; /* sorted by key */
    size_t n, capacity;
    size_t unreported;
} skipped_keys_t;

/* Records a write. `reason` is NULL if the key is valid or deleted. A full list takes no new keys. */
void skipped_keys_set(skipped_keys_t *self, slice_t key, const char *reason);
/* Returns the log line for a key that has not been reported yet, or NULL. The caller frees it. */
char *skipped_keys_report(skipped_keys_t *self);
void skipped_keys_deinit(skipped_keys_t *self);
