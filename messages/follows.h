/* follows: which keys an instance of a service follows, as its value says (docs/services.md):
 *
 *   {"address":…,"follows":["/config/"],"follows_keys":["/flags"]}
 *
 * `follows` has prefixes, `follows_keys` single keys. Pure. */
#pragma once

#include <stdbool.h>

#include "base/bytes.h"

/* As the API spells intervals: without a range_end one key, with "\0" all from `key` on. */
typedef struct {
    slice_t key, range_end;
} key_range_t;

typedef enum {
    FOLLOWS_NO_INSTANCE, /* the value is nobody's */
    FOLLOWS_ALL,         /* each of the ranges as a whole; something, if there is none */
    FOLLOWS_NOT
} follows_t;

follows_t follows_check(slice_t value, const key_range_t *ranges, size_t count);
