#include "actors/replicator/catch_up.h"

void catch_up_reset(catch_up_t *self, catch_up_sample_t sample)
{
    *self = (catch_up_t){.start = sample};
}

void catch_up_observe(catch_up_t *self, catch_up_sample_t sample, bool takes_entries)
{
    uint64_t elapsed_us = sample.now_us - self->start.now_us;
    if (takes_entries && elapsed_us < CATCH_UP_INTERVAL_US) {
        return;
    }
    uint64_t appended = sample.appended_bytes - self->start.appended_bytes;
    uint64_t acked = sample.acked_bytes - self->start.acked_bytes;
    self->start = sample;
    self->lag_bytes = self->lag_bytes + appended > acked ? self->lag_bytes + appended - acked : 0;
    uint64_t speed = takes_entries ? acked * 1000000 / elapsed_us : 0;
    bool gains = acked > appended + appended / 8;
    bool needs_limit = self->bytes_per_s || (!gains && self->lag_bytes > CATCH_UP_LAG_BYTES);
    self->bytes_per_s = needs_limit && speed >= CATCH_UP_MIN_BYTES_PER_S ? speed / 2 : 0;
}
