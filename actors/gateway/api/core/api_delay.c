/* Delays the refusals of a member that may only be pausing, so that clientv3 does not use up its attempts. */
#include "actors/gateway/api/core/core_private.h"

#include "base/xalloc.h"

enum { DELAYED_REFUSALS_MAX = 4096 }; /* further ones are sent at once */

bool api_delay_refusal(const api_t *self, uint64_t id, const char *text)
{
    delayed_refusals_t *delayed = &self->core->delayed;
    if (!api_may_be_pausing(self) || delayed->count == DELAYED_REFUSALS_MAX ||
        strcmp(text, api_error_text(API_RETRY_ELSEWHERE)) != 0) {
        return false;
    }
    delayed->items =
        xgrow(delayed->items, &delayed->capacity, delayed->count + 1, sizeof *delayed->items);
    delayed->items[delayed->count++] =
        (delayed_refusal_t){.id = id, .due_us = self->now_us + REFUSAL_DELAY_US};
    return true;
}

/* The gRPC sink ignores a call that its client has cancelled meanwhile. */
void api_send_delayed_refusals(api_t *self)
{
    delayed_refusals_t *delayed = &self->core->delayed;
    size_t kept = 0;
    for (size_t i = 0; i < delayed->count; i++) {
        if (self->is_stopping || delayed->items[i].due_us <= self->now_us) {
            self->sink.finish(self->sink.context, delayed->items[i].id,
                              api_error_code(API_RETRY_ELSEWHERE),
                              api_error_text(API_RETRY_ELSEWHERE));
        } else {
            delayed->items[kept++] = delayed->items[i];
        }
    }
    delayed->count = kept;
}

uint64_t api_delayed_refusals_deadline(const api_t *self)
{
    return self->core->delayed.count ? self->core->delayed.items[0].due_us : DEADLINE_NONE;
}
