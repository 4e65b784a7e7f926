/* follows: checks which keys a service instance declares that it watches (docs/guides/subscribe.md). Pure.
 *
 *     {"address":…,"follows":["/config/"],"follows_keys":["/flags"]}
 *
 * `follows` lists prefixes, and `follows_keys` lists single keys. */
#pragma once

#include <stdbool.h>

#include "base/bytes.h"

/* A range as in etcd's API: an empty range_end means one key, and "\0" means all keys from `key` on. */
typedef struct {
    slice_t key, range_end;
} key_range_t;

typedef enum {
    FOLLOWS_NO_INSTANCE, /* the value is not a valid instance */
    /* it watches every range completely; with no ranges, it watches at least one key */
    FOLLOWS_ALL,
    FOLLOWS_NOT
} follows_t;

follows_t follows_check(slice_t value, const key_range_t *ranges, size_t count);
