#include "actors/replicator/slowness.h"

#include <assert.h>

#include "base/time/deadline.h"

enum {
    /* A stage is slow if it takes this many times as long as on the typical voter, and also exceeds a floor below
     * which clients hardly notice. Applying has the higher floor because it depends on spare CPU time. */
    SLOW_FACTOR = 5,
    SYNC_FLOOR_MS = 100,
    APPLY_FLOOR_MS = 1000,
    FORGET_INTERVALS = 3600, /* far above the longest backoff, so that a cycle cannot reset it */
};

void slowness_init(slowness_t *self, uint64_t election_timeout_us)
{
    assert(election_timeout_us > 0);
    *self = (slowness_t){.interval_us = election_timeout_us};
}

bool slowness_is_marked(const slowness_t *self)
{
    return self->is_slow[STAGE_SYNC] || self->is_slow[STAGE_APPLY];
}

static unsigned next_backoff(const slowness_t *self, slowness_backoff_t *backoff, uint64_t now_us)
{
    unsigned doublings = now_us < backoff->forget_us ? backoff->doublings : 0;
    backoff->doublings = doublings + (doublings < SLOWNESS_DOUBLINGS_MAX);
    backoff->forget_us = now_us + FORGET_INTERVALS * self->interval_us;
    return (unsigned)SLOWNESS_INTERVALS << doublings;
}

/* ---- measuring ---- */

static void add_sample(latency_meter_t *meter, uint64_t now_us)
{
    meter->samples_us[meter->sample_count++ % SLOWNESS_SAMPLES] = now_us - meter->started_us;
    meter->is_fresh = true;
    size_t count = meter->sample_count < SLOWNESS_SAMPLES ? meter->sample_count : SLOWNESS_SAMPLES;
    uint64_t sorted[SLOWNESS_SAMPLES] = {0};
    for (size_t i = 0; i < count; i++) {
        size_t at = i;
        for (; at > 0 && sorted[at - 1] > meter->samples_us[i]; at--) {
            sorted[at] = sorted[at - 1];
        }
        sorted[at] = meter->samples_us[i];
    }
    meter->median_ms = sorted[(count - 1) / 2] / 1000 + 1;
}

void slowness_measure(slowness_t *self, slowness_stage_t stage, uint64_t submitted,
                      uint64_t completed, uint64_t now_us)
{
    latency_meter_t *meter = &self->meters[stage];
    if (meter->index > submitted) {
        meter->index = 0; /* the entry was truncated, or the stage is suspended */
    } else if (meter->index && meter->index <= completed) {
        add_sample(meter, now_us);
        meter->index = 0;
    }
    if (meter->index == 0 && submitted > completed) {
        meter->index = submitted;
        meter->started_us = now_us;
    }
}

/* ---- the mark ---- */

/* Returns the latency above which the stage is slow, or UINT64_MAX if there is nothing to compare with. */
static uint64_t threshold_ms(const slowness_t *self, slowness_stage_t stage)
{
    uint64_t typical_ms = stage == STAGE_SYNC ? self->typical.sync_ms : self->typical.apply_ms;
    uint64_t floor_ms = stage == STAGE_SYNC ? SYNC_FLOOR_MS : APPLY_FLOOR_MS;
    if (typical_ms == 0 || typical_ms > UINT64_MAX / SLOW_FACTOR) {
        return UINT64_MAX;
    }
    return typical_ms * SLOW_FACTOR > floor_ms ? typical_ms * SLOW_FACTOR : floor_ms;
}

static bool exceeds(const slowness_t *self, slowness_stage_t stage, uint64_t divisor)
{
    return self->meters[stage].median_ms > threshold_ms(self, stage) / divisor;
}

static void count_interval(slowness_t *self, uint64_t now_us)
{
    bool is_slow = exceeds(self, STAGE_SYNC, 1) || exceeds(self, STAGE_APPLY, 1);
    /* Recovery needs half the threshold, so a latency near the threshold changes nothing. */
    bool is_good = !exceeds(self, STAGE_SYNC, 2) && !exceeds(self, STAGE_APPLY, 2);
    if (!slowness_is_marked(self)) {
        self->slow_intervals = is_slow ? self->slow_intervals + 1 : 0;
        if (self->slow_intervals < SLOWNESS_INTERVALS) {
            return;
        }
        self->slow_intervals = 0;
        self->hold = next_backoff(self, &self->relapses, now_us);
    }
    if (is_slow) {
        self->is_slow[STAGE_SYNC] |= exceeds(self, STAGE_SYNC, 1);
        self->is_slow[STAGE_APPLY] |= exceeds(self, STAGE_APPLY, 1);
        self->hold_left = self->hold;
    } else if (is_good && --self->hold_left == 0) {
        self->is_slow[STAGE_SYNC] = false;
        self->is_slow[STAGE_APPLY] = false;
        self->is_unready = false;
    }
}

/* An interval without samples proves nothing and is skipped. The exception is a leader that reports no typical
 * latency: it sends no probes either, so the mark would otherwise stay forever. */
static void end_interval(slowness_t *self, uint64_t now_us)
{
    bool counts = self->typical.sync_ms == 0;
    for (size_t i = 0; i < STAGE_COUNT; i++) {
        latency_meter_t *meter = &self->meters[i];
        if (meter->index && now_us - meter->started_us >= self->interval_us) {
            add_sample(meter, now_us); /* a stage that hangs never completes a sample */
        }
        counts |= meter->is_fresh;
        meter->is_fresh = false;
    }
    if (counts) {
        count_interval(self, now_us);
    }
}

/* ---- readiness ---- */

static bool wants_unready(const slowness_t *self, uint64_t now_us)
{
    return slowness_is_marked(self) && now_us >= self->ask_after_us;
}

/* The backoff keeps this member's readiness from following another member that keeps failing. */
static void lose_permission(slowness_t *self, uint64_t now_us)
{
    self->is_unready = false;
    self->ask_after_us =
        now_us + next_backoff(self, &self->withdrawals, now_us) * self->interval_us;
}

void slowness_hear_leader(slowness_t *self, uint64_t term, peer_latency_t typical,
                          bool may_be_unready, uint64_t now_us)
{
    self->typical = typical;
    if (may_be_unready && wants_unready(self, now_us)) {
        self->is_unready = true;
        self->permit_term = term;
        self->permit_end_us = now_us + self->interval_us;
    } else if (self->is_unready && term == self->permit_term) {
        /* A new leader cannot renew the permission before it has heard from the other voters. Its first
         * heartbeats therefore withdraw nothing, and the permission expires unless it is renewed. */
        lose_permission(self, now_us);
    }
}

void slowness_advance(slowness_t *self, uint64_t now_us)
{
    if (now_us >= self->interval_end_us) {
        self->interval_end_us = now_us + self->interval_us;
        end_interval(self, now_us);
    }
    if (self->is_unready && now_us >= self->permit_end_us) {
        lose_permission(self, now_us);
    }
}

uint64_t slowness_due_us(const slowness_t *self)
{
    return earlier(slowness_is_marked(self) ? self->interval_end_us : DEADLINE_NONE,
                   self->is_unready ? self->permit_end_us : DEADLINE_NONE);
}

peer_condition_t slowness_condition(const slowness_t *self, uint64_t now_us)
{
    bool is_slow = slowness_is_marked(self);
    return (peer_condition_t){
        .latency = {.sync_ms = self->meters[STAGE_SYNC].median_ms,
                    .apply_ms = self->meters[STAGE_APPLY].median_ms},
        .is_suspect = is_slow || self->slow_intervals > 0,
        .is_slow = is_slow,
        .wants_unready = wants_unready(self, now_us),
        .is_unready = self->is_unready,
    };
}
