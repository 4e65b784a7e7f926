#include "actors/lease/checkpoint_policy.h"

#include "base/time/time_units.h"

enum {
    ALL_INTERVAL_MAX_US = 60 * US_PER_S,
    ALL_GAIN_MAX_S = 30,

    LONG_INTERVAL_US = 10 * US_PER_S,
    /* An expiry may be delayed by this time or this percentage of the TTL, whichever is more. */
    DELAY_S = 120,
    DELAY_PERCENT = 5,
    /* A checkpoint is due this much earlier. That covers the wait for the next round, a round that records 300,000
     * leases, and the election timeout that a new leader adds. */
    MARGIN_S = 45,
    RECORDED_MIN_S = 60, /* the time that a client has to reconnect after an outage */
    FIRST_GAIN_S = 3600,
};

_Static_assert(DELAY_S - MARGIN_S > 60, "a lease that is renewed every minute gets no checkpoint");

static int64_t at_least(int64_t value, int64_t lowest)
{
    return value < lowest ? lowest : value;
}

static int64_t clamp(int64_t value, int64_t lowest, int64_t highest)
{
    return value > highest ? highest : at_least(value, lowest);
}

bool checkpoint_policy_is_long(int64_t ttl_s)
{
    return ttl_s >= DELAY_S;
}

/* With the gate, the interval doubles from a second, so that even a leader that lasts only seconds records about half
 * of its time. */
uint64_t checkpoint_policy_interval_us(checkpoint_mode_t mode, uint64_t tenure_us)
{
    return mode == CHECKPOINT_ALL
               ? (uint64_t)clamp((int64_t)tenure_us, US_PER_S, ALL_INTERVAL_MAX_US)
               : LONG_INTERVAL_US;
}

/* The allowed delay alone would let daily elections keep a 60-day lease alive forever. So a leader also records it
 * after an hour, and then each time that its undisturbed time has doubled. */
static bool is_long_lease_due(const checkpoint_facts_t *facts)
{
    int64_t gain_s = facts->recorded_s - facts->remaining_s;
    int64_t allowed_s = at_least(facts->ttl_s * DELAY_PERCENT / 100, DELAY_S);
    return checkpoint_policy_is_long(facts->recorded_s) &&
           (gain_s >= allowed_s - MARGIN_S ||
            gain_s >= at_least(facts->undisturbed_s / 2, FIRST_GAIN_S));
}

int64_t checkpoint_policy_decide(checkpoint_mode_t mode, const checkpoint_facts_t *facts)
{
    if (mode == CHECKPOINT_ALL) {
        int64_t min_gain_s = clamp(facts->tenure_s / 4, 1, ALL_GAIN_MAX_S);
        return facts->recorded_s - facts->remaining_s >= min_gain_s ? facts->remaining_s : 0;
    }
    /* Full members need the reserve of their disks for deletes and for the clears of keepalives. */
    bool is_due = mode == CHECKPOINT_LONG && !facts->is_out_of_space && is_long_lease_due(facts);
    return is_due ? at_least(facts->remaining_s, RECORDED_MIN_S) : 0;
}
