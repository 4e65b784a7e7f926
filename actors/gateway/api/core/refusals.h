/* refusals: logs calls that were denied for lack of permission. It is rate-limited, because denied clients retry. Lines
 * are buffered, since calls arrive outside a step, when there is no outbox. Pure; embedded in the request core. */
#pragma once

#include "actors/gateway/api/refusal.h"
#include "messages/log_limiter.h"
#include "actors/runtime/outbox.h"

enum {
    REFUSALS_WAITING = 2 * LIMIT_LOG_LINES_PER_S, /* lines per step */
    /* Lines per minute. A client that makes up new keys must neither fill the log nor crowd out other users. */
    REFUSALS_PER_USER = 20
};

typedef struct {
    uint64_t user_hash;
    uint64_t until_us; /* when its minute ends */
    unsigned lines;
} refusal_quota_t;

typedef struct {
    char *lines[REFUSALS_WAITING];     /* the JSON fields of each buffered line */
    bool is_routine[REFUSALS_WAITING]; /* whether that line is no sign of a problem */
    size_t waiting;
    log_limiter_t limiter;
    refusal_quota_t quotas[LIMIT_LOG_SOURCES];
} refusals_t; /* zero-initialised is empty */

/* Equal refusals of one user are logged once a minute. */
void refusals_add(refusals_t *self, const refusal_t *refusal, uint64_t now_us);
void refusals_flush(refusals_t *self, outbox_t *out);
void refusals_deinit(refusals_t *self);
