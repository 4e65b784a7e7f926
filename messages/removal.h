/* removal: why a key was deleted. From feature level 5 on, this is recorded with the revision. Pure. */
#pragma once

#include <stdint.h>

#include "messages/limits.h"

/* These values are stored and sent, so they must never change. */
typedef enum {
    REMOVAL_UNKNOWN = 0, /* recorded below feature level 5 */
    REMOVAL_DELETED = 1, /* a client deleted the key */
    REMOVAL_REVOKED = 2, /* a client revoked its lease */
    REMOVAL_EXPIRED = 3, /* its lease expired */
} removal_cause_t;

typedef struct {
    removal_cause_t cause;
    int64_t ttl_s; /* the lease's TTL, with REMOVAL_EXPIRED */
} removal_t;

/* Validates stored or received numbers. Values that only a later version understands give REMOVAL_UNKNOWN. */
static inline removal_t removal_of(uint64_t cause, uint64_t ttl_s)
{
    removal_t unknown = {REMOVAL_UNKNOWN, 0};
    removal_t removal = {(removal_cause_t)cause, (int64_t)ttl_s};
    return cause > REMOVAL_EXPIRED || ttl_s > LIMIT_LEASE_TTL_S ? unknown : removal;
}
