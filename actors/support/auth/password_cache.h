/* password_cache: passwords that were recently verified. Pure.
 *
 * After a restart all clients log in again, and with bcrypt alone the last of them would wait for minutes. The cache
 * holds only keyed digests, in memory that is excluded from core dumps. Entries never expire: a digest covers the
 * stored bcrypt hash too, so it stops matching when the user's password changes. */
#pragma once

#include "base/slice.h"

typedef struct password_cache password_cache_t;

password_cache_t *password_cache_new(const uint8_t key[32]);
void password_cache_destroy(password_cache_t **self_p);

void password_cache_add(password_cache_t *self, slice_t password, slice_t hash);
bool password_cache_has(const password_cache_t *self, slice_t password, slice_t hash);
