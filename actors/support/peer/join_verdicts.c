#include "actors/support/peer/join_verdicts.h"

#include <stdlib.h>

/* Applicants ask several times per second. A verdict that is older than this may no longer be true. */
enum { VERDICT_LIFETIME_US = 10000000 };

static void clear(stored_verdict_t *item)
{
    bytes_unref(&item->decision.application);
    free(item->decision.reason);
    *item = (stored_verdict_t){0};
}

void join_verdicts_deinit(join_verdicts_t *self)
{
    for (size_t i = 0; i < LIMIT_MEMBERS; i++) {
        clear(&self->items[i]);
    }
}

static stored_verdict_t *find(join_verdicts_t *self, slice_t application)
{
    for (size_t i = 0; i < LIMIT_MEMBERS; i++) {
        const bytes_t *stored = self->items[i].decision.application;
        if (stored && slice_equal(bytes_slice(stored), application)) {
            return &self->items[i];
        }
    }
    return NULL;
}

/* Returns an unused slot, or else the oldest one. */
static stored_verdict_t *find_slot(join_verdicts_t *self)
{
    stored_verdict_t *oldest = &self->items[0];
    for (size_t i = 1; i < LIMIT_MEMBERS && oldest->decision.application; i++) {
        stored_verdict_t *item = &self->items[i];
        oldest = !item->decision.application || item->stored_us < oldest->stored_us ? item : oldest;
    }
    return oldest;
}

void join_verdicts_put(join_verdicts_t *self, msg_application_t *decision, uint64_t now_us)
{
    stored_verdict_t *item = find(self, bytes_slice(decision->application));
    item = item ? item : find_slot(self);
    clear(item);
    *item = (stored_verdict_t){.decision = *decision, .stored_us = now_us};
    *decision = (msg_application_t){0};
}

int join_verdicts_take(join_verdicts_t *self, slice_t application, uint64_t now_us, char **reason_p)
{
    *reason_p = NULL;
    stored_verdict_t *item = find(self, application);
    if (!item) {
        return 0;
    }
    int verdict = 0;
    if (now_us - item->stored_us < VERDICT_LIFETIME_US) {
        verdict = item->decision.verdict;
        *reason_p = item->decision.reason;
        item->decision.reason = NULL;
    }
    clear(item);
    return verdict;
}
