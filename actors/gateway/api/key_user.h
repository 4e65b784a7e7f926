/* key_user: maps a client's key to its user, and checks that user's read permissions outside any call. Pure. */
#pragma once

#include "base/memory/shared.h"
#include "base/slice.h"
#include "store/mvcc/auth/rights.h"

/* Returns true if the store has authentication enabled and knows this secret. `rights` may be NULL. */
bool key_user_is_secured(const cluster_secret_t *secret, const shared_t *rights);
/* Decides for all ports whether a key is admitted. `name` is from credential_name, and `rights` may be NULL. Returns
 * API_NONE and sets *found, or returns API_NOT_SECURED, API_CREDENTIAL_REFUSED or API_CREDENTIAL_EXPIRED. */
api_error_t key_user_find(const cluster_secret_t *secret, const shared_t *rights, slice_t name,
                          const user_credential_t **found);
static inline uint64_t key_user_now_s(const cluster_secret_t *secret)
{
    return secret->unix_us() / 1000000;
}

/* `rights` comes from api_rights and is not NULL. `range_end` is spelled as in a RangeRequest. */
bool key_user_may_read(const shared_t *rights, slice_t user, slice_t key, slice_t range_end);
bool key_user_exists(const shared_t *rights, slice_t user);
