#include "actors/gateway/api/core/refusals.h"

#include <stdlib.h>

#include "actors/runtime/log_client.h"

void refusals_add(refusals_t *self, const refusal_t *refusal, uint64_t now_us)
{
    uint64_t suppressed = 0;
    if (self->waiting == REFUSALS_WAITING ||
        !log_limiter_admit(&self->limiter, refusal->kind, refusal->user, now_us, &suppressed)) {
        return;
    }
    buf_t fields = {0};
    log_fields_append(
        &fields, LOG_FIELDS(log_user(refusal->user), log_remote(refusal->address),
                            log_text("method", refusal->method), log_text("error", refusal->error),
                            log_if(suppressed > 0, log_u64("others-not-logged", suppressed))));
    self->lines[self->waiting++] = buf_take_text(&fields);
}

void refusals_flush(refusals_t *self, outbox_t *out)
{
    for (size_t i = 0; i < self->waiting; i++) {
        /* The manual documents this text, and operators match it to audit denied requests. */
        outbox_log(out, LEVEL_WARN, "refused a call that its user may not make",
                   LOG_FIELDS(log_json(NULL, slice_str(self->lines[i]))));
        free(self->lines[i]);
    }
    self->waiting = 0;
}

void refusals_deinit(refusals_t *self)
{
    for (size_t i = 0; i < self->waiting; i++) {
        free(self->lines[i]);
    }
    self->waiting = 0;
}
