/* The default policy over the whole life of leases that are too long to run in the lease actor's tests. */
#include "actors/lease/checkpoint_policy.h"
#include "base/time/time_units.h"
#include "tests/support/test.h"

enum { HOUR_S = 3600, DAY_S = 24 * HOUR_S };

typedef struct {
    int64_t seconds, checkpoints;
    int64_t delay_max_s; /* that an election at the worst moment would have caused */
} life_t;

static life_t live(int64_t ttl_s, int64_t election_interval_s)
{
    int64_t step_s = (int64_t)(checkpoint_policy_interval_us(CHECKPOINT_LONG, 0) / US_PER_S);
    checkpoint_facts_t facts = {.ttl_s = ttl_s, .remaining_s = ttl_s, .recorded_s = ttl_s};
    life_t life = {0};
    while ((facts.remaining_s -= step_s) > 0 && life.seconds < 3 * ttl_s) {
        life.seconds += step_s;
        facts.undisturbed_s += step_s;
        int64_t delay_s = facts.recorded_s - facts.remaining_s;
        life.delay_max_s = delay_s > life.delay_max_s ? delay_s : life.delay_max_s;
        int64_t recorded_s = checkpoint_policy_decide(CHECKPOINT_LONG, &facts);
        if (recorded_s) {
            assert_true(recorded_s >= facts.remaining_s && recorded_s >= 60);
            facts.recorded_s = recorded_s;
            life.checkpoints++;
        }
        if (facts.undisturbed_s >= election_interval_s) {
            facts.undisturbed_s = 0;
            facts.remaining_s = facts.recorded_s;
        }
    }
    return life;
}

TEST(about_thirty_checkpoints_keep_the_delay_of_any_lease_within_its_bound)
{
    for (int64_t ttl_s = 100; ttl_s < 100L * DAY_S; ttl_s += ttl_s / 2) {
        life_t life = live(ttl_s, INT64_MAX);
        assert_true(life.delay_max_s < 120 || life.delay_max_s < ttl_s / 20);
        assert_in_range(life.checkpoints, 0, 32);
    }
}

TEST(a_lease_of_sixty_days_expires_despite_monthly_or_daily_elections)
{
    assert_true(live(60L * DAY_S, 28L * DAY_S).seconds <= 66L * DAY_S);
    assert_true(live(60L * DAY_S, DAY_S).seconds <= 120L * DAY_S);
}
