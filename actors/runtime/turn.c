#include "actors/runtime/turn.h"

/* Longer than the turns of a busy actor, and far shorter than the timers that messages renew. */
enum { STALL_US = 50000 };

uint64_t turn_now_us(const turn_t *self)
{
    return self->read_clock_us(self->clock_context);
}

bool turn_has_stalled(const turn_t *self, uint64_t now_us)
{
    return now_us > self->start_us + STALL_US;
}

bool turn_end(turn_t *self)
{
    uint64_t now_us = turn_now_us(self);
    self->is_postponed = !self->is_postponed && turn_has_stalled(self, now_us) &&
                         self->ops->deadline(self->core) <= now_us;
    if (!self->is_postponed) {
        self->ops->step(self->core, &(step_in_t){.now_us = now_us}, self->outbox);
    }
    return !self->is_postponed;
}
