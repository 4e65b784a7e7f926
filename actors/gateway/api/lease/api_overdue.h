/* api_overdue: keeps keys whose fixed deadline has passed during an outage from being served afterwards. Pure; embedded
 * in the lease service.
 *
 * Expiry is a write, which a new leader could not make before the requests that have waited for it. So after a start,
 * and under each new leader, the gateway delays writes and linearizable reads until the leader reports that the overdue
 * leases are gone (lease_deadlines.c). A cluster without fixed deadlines skips this. */
#pragma once

#include "actors/gateway/api/core/core.h"

enum { OVERDUE_REQUEST_ID = 0 }; /* no call has it */

typedef struct {
    bool is_waiting;
    uint64_t ask_us;   /* when to ask the leader; DEADLINE_NONE = it has been asked */
    uint64_t until_us; /* when the wait ends without a response; 0 = it has not begun */
} overdue_t;           /* zero-initialized is not waiting */

void overdue_on_event(overdue_t *self, const api_t *api, api_event_t event);
void overdue_on_answer(overdue_t *self, api_t *api, const msg_lease_answer_t *answer);
/* Call it in each turn, before the core proposes and reads. */
void overdue_run(overdue_t *self, api_t *api);
uint64_t overdue_deadline(const overdue_t *self, const api_t *api);
