/* client_stall: decides whether a lease has run out because the thread that renews it did not run. Pure; embedded in
 * its owner, and zero is its initial state.
 *
 * The owner calls client_stall_step at least every CLIENT_STALL_STEP_US, even while it waits for the cluster. A much
 * longer gap between two calls is therefore a stall, which neither the cluster nor the network can cause. */
#pragma once

#include <stdint.h>

enum { CLIENT_STALL_STEP_US = 1000000 };

/* Describes a stall. It takes the length in seconds, as a double. */
#define CLIENT_STALL_FORMAT                                                                        \
    "this process was stalled for %.1f s (paused, short of CPU or memory, or in a slow callback)"

typedef struct {
    uint64_t stepped_us; /* time of the last call */
    uint64_t until_us;   /* the end of the window to which the sums below belong */
    uint64_t total_us;   /* the length of the stalls that overlap the window */
    uint64_t missed_us;  /* how much of the window they cover */
} client_stall_t;

/* A renewal must be confirmed during the `window_us` before `until_us`. The first call from `until_us` on returns how
 * long the thread was stalled, if stalls have covered nearly all of that window. Other calls return 0. */
uint64_t client_stall_step(client_stall_t *self, uint64_t now_us, uint64_t until_us,
                           uint64_t window_us);
/* Call this after a blocking request, so that the wait for the cluster does not count as a stall. */
void client_stall_excuse(client_stall_t *self, uint64_t now_us);
