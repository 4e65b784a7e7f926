#include "messages/log_limiter.h"

#include "base/containers/hash.h"
#include "base/time/time_units.h"

enum { REPEAT_US = 60000000 };

/* Returns the slot that has this hash, or else the one that expires first. */
static size_t find_slot(const log_limiter_t *self, uint64_t hash)
{
    size_t soonest = 0;
    for (size_t i = 0; i < LIMIT_LOG_SOURCES; i++) {
        if (self->recent[i].hash == hash) {
            return i;
        }
        soonest = self->recent[i].until_us < self->recent[soonest].until_us ? i : soonest;
    }
    return soonest;
}

bool log_limiter_admit_any(log_limiter_t *self, uint64_t now_us, uint64_t *suppressed)
{
    if (now_us - self->second_us >= US_PER_S) {
        self->second_us = now_us;
        self->lines = 0;
    }
    if (self->lines == LIMIT_LOG_LINES_PER_S) {
        self->suppressed++;
        return false;
    }
    self->lines++;
    *suppressed = self->suppressed;
    self->suppressed = 0;
    return true;
}

bool log_limiter_admit(log_limiter_t *self, unsigned kind, slice_t source, uint64_t now_us,
                       uint64_t *suppressed)
{
    uint64_t hash = hash_u64(hash_slice(source) ^ kind) | 1; /* a collision only costs a line */
    size_t slot = find_slot(self, hash);
    if (self->recent[slot].hash == hash && now_us < self->recent[slot].until_us) {
        self->suppressed++;
        return false;
    }
    if (!log_limiter_admit_any(self, now_us, suppressed)) {
        return false;
    }
    self->recent[slot].hash = hash;
    self->recent[slot].until_us = now_us + REPEAT_US;
    return true;
}

bool log_burst_admit(log_burst_t *self, uint64_t now_us, uint64_t *suppressed)
{
    uint64_t refilled_us = (self->refilled_us > now_us ? self->refilled_us : now_us) + US_PER_S;
    if (refilled_us - now_us > (uint64_t)LOG_BURST_LINES * US_PER_S) {
        self->suppressed++;
        return false;
    }
    self->refilled_us = refilled_us;
    *suppressed = self->suppressed;
    self->suppressed = 0;
    return true;
}

bool log_pause_is_active(const log_pause_t *self, uint64_t now_us)
{
    return now_us < self->until_us;
}

void log_pause_start(log_pause_t *self, uint64_t now_us)
{
    self->until_us = now_us + US_PER_S;
}
