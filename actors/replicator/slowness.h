/* slowness: decides whether this member is persistently slower than the other voters, and whether it fails its
 * readiness check for that reason (docs/internals/consensus.md, "Slow members"). Pure; embedded in the replicator.
 *
 * The state is kept by the member itself, so it survives leader changes. The leader supplies only the latency to
 * compare with and the permission to be unready (standing.h). */
#pragma once

#include "messages/peer/peer_msg.h"

enum {
    /* A member is marked after this many slow intervals in a row. An interval is one election timeout. */
    SLOWNESS_INTERVALS = 30,
    SLOWNESS_DOUBLINGS_MAX = 4,
    SLOWNESS_SAMPLES = 5, /* the latency is their median, so two outliers have no effect */
    /* A hung stage gives a longer sample in each interval but the first, so its latency rises within this many. */
    SLOWNESS_STALL_INTERVALS = SLOWNESS_SAMPLES / 2 + 3,
    /* The applier reports an entry within this time, which is far below the latency that counts as slow. */
    SLOWNESS_APPLY_REPORT_US = 50000,
};

typedef enum { STAGE_SYNC, STAGE_APPLY, STAGE_COUNT } slowness_stage_t;

/* Times one log index at a time on its way through a stage. */
typedef struct {
    uint64_t index; /* being timed; 0 = none */
    uint64_t started_us;
    uint64_t samples_us[SLOWNESS_SAMPLES]; /* a ring */
    uint64_t sample_count;
    uint64_t median_ms; /* rounded up; 0 = no samples */
    bool is_fresh;      /* a sample was taken in the current interval */
} latency_meter_t;

/* A number of intervals that doubles each time it is used, until it has not been used for a long time. */
typedef struct {
    unsigned doublings;
    uint64_t forget_us;
} slowness_backoff_t;

typedef struct {
    uint64_t interval_us, interval_end_us;
    latency_meter_t meters[STAGE_COUNT];
    peer_latency_t typical;

    unsigned slow_intervals;   /* consecutive ones, until it is marked */
    bool is_slow[STAGE_COUNT]; /* the mark, by the stages that caused it */
    unsigned hold, hold_left;  /* good intervals that remove the mark */
    slowness_backoff_t relapses;

    bool is_unready;
    uint64_t permit_term, permit_end_us;
    uint64_t ask_after_us; /* after a permission was lost, the next is not requested before this */
    slowness_backoff_t withdrawals;
} slowness_t;

void slowness_init(slowness_t *self, uint64_t election_timeout_us);
/* Reports that entries up to `submitted` have entered the stage, and those up to `completed` have left it. */
void slowness_measure(slowness_t *self, slowness_stage_t stage, uint64_t submitted,
                      uint64_t completed, uint64_t now_us);
/* Records the typical latency and the permission from the leader of `term`, which may be this member. */
void slowness_hear_leader(slowness_t *self, uint64_t term, peer_latency_t typical,
                          bool may_be_unready, uint64_t now_us);
/* Evaluates the interval if it is over, and ends an expired permission. */
void slowness_advance(slowness_t *self, uint64_t now_us);
/* When slowness_advance must be called, even if nothing else happens. */
uint64_t slowness_due_us(const slowness_t *self);
bool slowness_is_marked(const slowness_t *self);
/* What this member reports to the leader, except for its priority. */
peer_condition_t slowness_condition(const slowness_t *self, uint64_t now_us);
