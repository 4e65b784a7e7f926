/* attempts: rate limit for failed logins. Pure.
 *
 * Each failure counts against the pair of user and client address, and against the address alone. The counts decay over
 * time. Failures from one address never lock the user out at another. */
#pragma once

#include "base/slice.h"

typedef struct attempts attempts_t;

/* `secret` prevents clients from choosing names that share a counter. */
attempts_t *attempts_new(uint64_t secret);
void attempts_destroy(attempts_t **self_p);

/* Counts an attempt. Returns false, without counting it, if a limit has been reached. */
bool attempts_take(attempts_t *self, slice_t user, slice_t address, uint64_t now_us);
/* Refunds an attempt that attempts_take has counted, for example because the password was correct. */
void attempts_return(attempts_t *self, slice_t user, slice_t address);
