#include "actors/replicator/catch_up.h"

static uint64_t half_of(uint64_t bytes_per_s)
{
    return bytes_per_s >= CATCH_UP_MIN_BYTES_PER_S ? bytes_per_s / 2 : 0;
}

void catch_up_reset(catch_up_t *self, catch_up_sample_t sample)
{
    *self = (catch_up_t){.start = sample, .first = sample};
}

void catch_up_start_over(catch_up_t *self)
{
    uint64_t elapsed_ms = (self->start.now_us - self->first.now_us) / 1000;
    uint64_t appended = self->start.appended_bytes - self->first.appended_bytes;
    bool took_entries = self->start.acked_bytes != self->first.acked_bytes;
    uint64_t speed = elapsed_ms && !took_entries ? appended * 1000 / elapsed_ms : 0;
    self->snapshot_bytes_per_s = half_of(speed);
    self->first = self->start;
}

void catch_up_observe(catch_up_t *self, catch_up_sample_t sample, bool is_alive,
                      bool takes_snapshot)
{
    bool takes_entries = is_alive && !takes_snapshot;
    uint64_t elapsed_us = sample.now_us - self->start.now_us;
    if (takes_entries && elapsed_us < CATCH_UP_INTERVAL_US) {
        return;
    }
    uint64_t appended = sample.appended_bytes - self->start.appended_bytes;
    uint64_t acked = sample.acked_bytes - self->start.acked_bytes;
    self->start = sample;
    self->lag_bytes = self->lag_bytes + appended > acked ? self->lag_bytes + appended - acked : 0;
    if (!takes_entries) {
        self->bytes_per_s = is_alive ? self->snapshot_bytes_per_s : 0;
        return;
    }
    bool gains = acked > appended + appended / 8;
    bool needs_limit = self->bytes_per_s || (!gains && self->lag_bytes > CATCH_UP_LAG_BYTES);
    self->bytes_per_s = needs_limit ? half_of(acked * 1000000 / elapsed_us) : 0;
}
