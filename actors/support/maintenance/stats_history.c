#include "actors/support/maintenance/stats_history.h"

#include "actors/runtime/step.h"
#include "messages/actor/msg.h"
#include "messages/field_numbers.h"

enum { FIRST_BUCKET_US = 1000 }; /* upper bound of the first bucket; each further bound doubles */

/* ---- sampling ---- */

static void add_timing(latencies_t *self, const metrics_t *block, histogram_t id)
{
    const histogram_data_t *data = &block->histograms[id];
    for (size_t i = 0; i < STATS_BUCKETS; i++) {
        /* the overflow bucket */
        size_t bucket = i + 1 < STATS_BUCKETS ? i : HISTOGRAM_BUCKETS_MAX;
        self->buckets[i] += atomic_load_explicit(&data->buckets[bucket], memory_order_relaxed);
    }
    self->sum_us += atomic_load_explicit(&data->sum, memory_order_relaxed);
}

static uint64_t count_of(const latencies_t *self)
{
    uint64_t count = 0;
    for (size_t i = 0; i < STATS_BUCKETS; i++) {
        count += self->buckets[i];
    }
    return count;
}

/* Returns the totals since startup for the client requests that this member's gateways have answered. */
static stats_interval_t read_all(const stats_history_t *self, uint64_t now_us)
{
    static const histogram_t reads[] = {HISTOGRAM_REQUEST_RANGE, HISTOGRAM_REQUEST_READONLY_TXN};
    static const histogram_t writes[] = {HISTOGRAM_REQUEST_PUT, HISTOGRAM_REQUEST_DELETE_RANGE,
                                         HISTOGRAM_REQUEST_TXN};
    stats_interval_t all = {.ended_us = now_us ? now_us : 1}; /* 0 would mean "never" */
    latencies_t failed = {0};
    for (size_t i = 0; i < ACTOR_COUNT + self->extra_gateways; i++) {
        const metrics_t *block = &self->blocks[i];
        for (size_t k = 0; k < sizeof reads / sizeof *reads; k++) {
            add_timing(&all.reads, block, reads[k]);
            /* each histogram is followed by that of its failures */
            add_timing(&failed, block, (histogram_t)(reads[k] + 1));
        }
        for (size_t k = 0; k < sizeof writes / sizeof *writes; k++) {
            add_timing(&all.writes, block, writes[k]);
            add_timing(&failed, block, (histogram_t)(writes[k] + 1));
        }
        add_timing(&all.syncs, block, HISTOGRAM_WAL_FSYNC);
        all.leader_changes += metrics_get(block, METRIC_LEADER_CHANGES);
    }
    all.failed = count_of(&failed);
    return all;
}

static latencies_t timing_minus(const latencies_t *a, const latencies_t *b)
{
    latencies_t result = {.sum_us = a->sum_us - b->sum_us};
    for (size_t i = 0; i < STATS_BUCKETS; i++) {
        result.buckets[i] = a->buckets[i] - b->buckets[i];
    }
    return result;
}

static stats_interval_t current_interval(const stats_history_t *self, uint64_t now_us)
{
    const stats_interval_t *before = &self->before;
    stats_interval_t now = read_all(self, now_us);
    return (stats_interval_t){.began_us = before->ended_us,
                              .ended_us = now_us,
                              .reads = timing_minus(&now.reads, &before->reads),
                              .writes = timing_minus(&now.writes, &before->writes),
                              .syncs = timing_minus(&now.syncs, &before->syncs),
                              .failed = now.failed - before->failed,
                              .leader_changes = now.leader_changes - before->leader_changes};
}

/* ---- intervals ---- */

void stats_history_step(stats_history_t *self, uint64_t now_us)
{
    if (now_us < stats_history_deadline(self)) {
        return;
    }
    if (self->has_begun) {
        self->steps[(self->first + self->count) % STATS_STEPS] = current_interval(self, now_us);
        bool is_full = self->count == STATS_STEPS;
        self->first = (self->first + is_full) % STATS_STEPS;
        self->count += !is_full;
    }
    self->before = read_all(self, now_us);
    self->has_begun = true;
}

uint64_t stats_history_deadline(const stats_history_t *self)
{
    if (!self->blocks) {
        return DEADLINE_NONE;
    }
    return self->has_begun ? self->before.ended_us + STATS_STEP_US : 0;
}

/* ---- reporting ---- */

uint64_t latencies_quantile_us(const latencies_t *self, double quantile)
{
    double rank = quantile * (double)count_of(self);
    uint64_t upper = FIRST_BUCKET_US;
    uint64_t lower = 0;
    for (size_t i = 0; i + 1 < STATS_BUCKETS; i++) {
        double inside = (double)self->buckets[i];
        if (inside > 0 && rank <= inside) {
            return lower + (uint64_t)((double)(upper - lower) * rank / inside);
        }
        rank -= inside;
        lower = upper;
        upper *= 2;
    }
    return count_of(self) ? lower : 0;
}

static void write_timing(const latencies_t *self, uint32_t count_field, uint32_t mean_field,
                         uint32_t p99_field, buf_t *out)
{
    uint64_t count = count_of(self);
    buf_field_u64(out, count_field, count);
    buf_field_u64(out, mean_field, count ? self->sum_us / count : 0);
    buf_field_u64(out, p99_field, latencies_quantile_us(self, 0.99));
}

static void write_stats(const stats_interval_t *self, uint32_t field, uint64_t unix_offset_us,
                        buf_t *out)
{
    buf_t text = {0};
    buf_field_u64(&text, PB_NATIVE_FIGURES_BEGAN_MS, (self->began_us + unix_offset_us) / 1000);
    buf_field_u64(&text, PB_NATIVE_FIGURES_DURATION_MS, (self->ended_us - self->began_us) / 1000);
    write_timing(&self->reads, PB_NATIVE_FIGURES_READS, PB_NATIVE_FIGURES_READ_MEAN_US,
                 PB_NATIVE_FIGURES_READ_P99_US, &text);
    write_timing(&self->writes, PB_NATIVE_FIGURES_WRITES, PB_NATIVE_FIGURES_WRITE_MEAN_US,
                 PB_NATIVE_FIGURES_WRITE_P99_US, &text);
    buf_field_u64(&text, PB_NATIVE_FIGURES_FAILED, self->failed);
    write_timing(&self->syncs, PB_NATIVE_FIGURES_SYNCS, PB_NATIVE_FIGURES_SYNC_MEAN_US,
                 PB_NATIVE_FIGURES_SYNC_P99_US, &text);
    buf_field_u64(&text, PB_NATIVE_FIGURES_LEADER_CHANGES, self->leader_changes);
    buf_field_bytes(out, field, buf_slice(&text));
    buf_deinit(&text);
}

static void add(latencies_t *self, const latencies_t *other)
{
    for (size_t i = 0; i < STATS_BUCKETS; i++) {
        self->buckets[i] += other->buckets[i];
    }
    self->sum_us += other->sum_us;
}

void stats_history_write(const stats_history_t *self, uint64_t now_us, uint64_t unix_offset_us,
                         buf_t *out)
{
    enum { RECENT_STEPS = 6 };
    if (!self->blocks || !self->has_begun) {
        return;
    }
    stats_interval_t current = current_interval(self, now_us);
    stats_interval_t recent = current;
    for (size_t i = 0; i < self->count; i++) {
        const stats_interval_t *step = &self->steps[(self->first + i) % STATS_STEPS];
        write_stats(step, PB_NATIVE_MEMBER_OVERVIEW_FIGURES, unix_offset_us, out);
        if (i + RECENT_STEPS >= self->count) {
            recent.began_us = step->began_us < recent.began_us ? step->began_us : recent.began_us;
            add(&recent.reads, &step->reads);
            add(&recent.writes, &step->writes);
            add(&recent.syncs, &step->syncs);
            recent.failed += step->failed;
            recent.leader_changes += step->leader_changes;
        }
    }
    write_stats(&current, PB_NATIVE_MEMBER_OVERVIEW_FIGURES, unix_offset_us, out);
    write_stats(&recent, PB_NATIVE_MEMBER_OVERVIEW_RECENT, unix_offset_us, out);
}
