/* catch_up: decides whether writes must be slowed for a follower that is far behind. Pure; embedded in its progress_t.
 *
 * If the follower does not gain, writes are limited to half of its speed until it has caught up. If the WAL cannot
 * keep what is written during its snapshot, the next snapshot gets half of that write rate. A follower that is very
 * slow or stuck limits nothing, because it would make the whole cluster unusable. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum {
    CATCH_UP_INTERVAL_US = 2000000,    /* long enough to average over a flush of the store */
    CATCH_UP_LAG_BYTES = 64 << 20,     /* a burst of this size is never slowed */
    CATCH_UP_MIN_BYTES_PER_S = 4 << 20 /* the slowest follower that writes wait for */
};

/* Running totals of what the leader has appended and the follower has acknowledged. */
typedef struct {
    uint64_t now_us, appended_bytes, acked_bytes;
} catch_up_sample_t;

typedef struct {
    catch_up_sample_t start; /* of the current interval */
    uint64_t lag_bytes;      /* by how much it has fallen behind since catch_up_reset */
    uint64_t bytes_per_s;    /* the limit on writes; 0 = none */
    catch_up_sample_t first; /* of the current attempt to catch up */
    uint64_t snapshot_bytes_per_s;
} catch_up_t;

void catch_up_reset(catch_up_t *self, catch_up_sample_t sample);
/* Call it when the follower needs a snapshot although entries were being kept for it. */
void catch_up_start_over(catch_up_t *self);
void catch_up_observe(catch_up_t *self, catch_up_sample_t sample, bool is_alive,
                      bool takes_snapshot);
