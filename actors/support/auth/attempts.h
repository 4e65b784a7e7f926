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

/* From the mildest to the strictest. */
typedef enum {
    ATTEMPT_ALLOWED,   /* within the limits, even if all pending attempts fail */
    ATTEMPT_MUST_WAIT, /* the pending attempts decide whether it is within the limits */
    ATTEMPT_REFUSED    /* failures have reached a limit */
} attempt_verdict_t;

/* Returns the verdict for one more attempt, and counts nothing. */
attempt_verdict_t attempts_check(attempts_t *self, slice_t user, slice_t address, uint64_t now_us);
/* An attempt is pending between these two calls. */
void attempts_begin(attempts_t *self, slice_t user, slice_t address);
void attempts_end(attempts_t *self, slice_t user, slice_t address);
void attempts_count_failure(attempts_t *self, slice_t user, slice_t address, uint64_t now_us);
