/* password: bcrypt hashes in the format that etcd stores. A call takes about 60 ms at cost 10. Pure. */
#pragma once

#include "base/slice.h"

enum {
    PASSWORD_SALT_BYTES = 16,
    PASSWORD_HASH_SIZE = 61, /* including the NUL */
    PASSWORD_BYTES_MAX = 72  /* bcrypt ignores further bytes */
};

/* Hashes `password`, which must be followed by a NUL, contain none, and have at most PASSWORD_BYTES_MAX bytes. Returns
 * 0, or -1 if the cost is invalid. */
int password_hash(slice_t password, unsigned cost, const uint8_t salt[PASSWORD_SALT_BYTES],
                  char out[PASSWORD_HASH_SIZE]) __attribute__((warn_unused_result));
/* Returns whether `hash` is a hash of the password. A malformed hash matches no password. */
bool password_matches(slice_t password, slice_t hash);
