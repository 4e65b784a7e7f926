/* bridge_unanswered: the canceled jobs whose connections have ended without an answer. Pure; embedded in its owner.
 *
 * Node closes a half-closed connection at once, although its handler continues, and a canceled stream always loses its
 * connection. Such a job frees its place, or one cancellation could block a healthy program. But it still becomes
 * overdue unless the program answers another request first, or a hung program whose callers all give up would look
 * healthy. */
#pragma once

#include "client/native/workers/client_failing.h"

/* Zero-initialize it. Only the earliest jobs are kept, because they suffice to make the worker `failing`. */
typedef struct {
    uint64_t overdue_us[CLIENT_FAILING_STREAK]; /* the earliest is first */
    size_t n;
} bridge_unanswered_t;

void bridge_unanswered_add(bridge_unanswered_t *self, uint64_t overdue_us);
/* Call it when the program completes a response, or sends data in a stream. */
void bridge_unanswered_clear(bridge_unanswered_t *self);
/* Returns when the next job becomes overdue, or DEADLINE_NONE. */
uint64_t bridge_unanswered_due_us(const bridge_unanswered_t *self);
/* Removes one job that is overdue. Returns false if there is none. */
bool bridge_unanswered_take(bridge_unanswered_t *self, uint64_t now_us);
