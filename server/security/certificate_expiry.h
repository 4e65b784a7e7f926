/* certificate_expiry: decides when to warn that a certificate is about to expire. Pure. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* All times are Unix times in seconds. */
typedef struct {
    int64_t from_s, until_s; /* the validity period */
    int64_t warned_s;        /* the last warning; 0 = none */
} certificate_expiry_t;

/* Returns whether the certificate should be renewed. That is the case in the last fifth of its validity period, but at
 * most 14 days before it expires, so that short-lived certificates that are renewed on time cause no warning. */
bool certificate_expiry_is_due(const certificate_expiry_t *self, int64_t now_s);
/* Returns whether to log a warning now, and records it. A certificate that is due gets one warning a day. */
bool certificate_expiry_should_warn(certificate_expiry_t *self, int64_t now_s);
