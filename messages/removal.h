/* removal: why a key is gone, as the log says it. Pure. From feature level 5 on: a detail of the revision. */
#pragma once

#include <stdint.h>

#include "messages/limits.h"

/* Stored, and sent: a number never changes its meaning. */
typedef enum {
    REMOVAL_UNKNOWN = 0, /* below that level */
    REMOVAL_ASKED = 1,   /* somebody has deleted it */
    REMOVAL_REVOKED = 2, /* somebody has revoked its lease */
    REMOVAL_EXPIRED = 3, /* nobody has renewed its lease in time */
} removal_cause_t;

typedef struct {
    removal_cause_t cause;
    int64_t ttl_s; /* REMOVAL_EXPIRED: of that lease */
} removal_t;

/* From numbers that were stored or sent: of a later version, and so unknown, when they mean nothing here. */
static inline removal_t removal_of(uint64_t cause, uint64_t ttl_s)
{
    removal_t unknown = {REMOVAL_UNKNOWN, 0};
    removal_t removal = {(removal_cause_t)cause, (int64_t)ttl_s};
    return cause > REMOVAL_EXPIRED || ttl_s > LIMIT_LEASE_TTL_S ? unknown : removal;
}

/* Both as one number, between the actors of a process; 0: unknown. */
static inline uint64_t removal_number(removal_t removal)
{
    return (uint64_t)removal.ttl_s << 2 | removal.cause;
}

static inline removal_t removal_of_number(uint64_t number)
{
    return removal_of(number & 3, number >> 2);
}
