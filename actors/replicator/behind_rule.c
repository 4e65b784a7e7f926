#include "actors/replicator/behind_rule.h"

#include "base/time/deadline.h"
#include "messages/behind.h"

void behind_rule_reset(behind_rule_t *self)
{
    *self = (behind_rule_t){.election_timeout_us = self->election_timeout_us};
}

/* This is below the limit, so that a member near the limit does not change its state with every heartbeat. */
static uint64_t prompt_us(const behind_rule_t *self)
{
    return BEHIND_TIMEOUTS * self->election_timeout_us * 3 / 4;
}

static uint64_t echo_age_us(const behind_rule_t *self)
{
    uint64_t echo_us = self->majority.echo_us;
    return echo_us != 0 && echo_us <= self->heard_us ? self->heard_us - echo_us : UINT64_MAX;
}

static void count_wait(behind_rule_t *self, uint64_t term, uint64_t now_us)
{
    if (term == self->term) {
        /* After a pause or a partition, the member still has the time for a round trip. */
        self->waited_us += earlier(now_us - self->heard_us, self->election_timeout_us);
    }
    self->term = term;
    self->heard_us = now_us;
    self->is_unanswered = echo_age_us(self) >= prompt_us(self);
}

static bool exceeds(const behind_rule_t *self, uint64_t wait_us, uint64_t limit_us)
{
    return wait_us - earlier(wait_us, self->majority.allowance_us) >= limit_us;
}

static void check_limits(behind_rule_t *self)
{
    uint64_t limit_us = BEHIND_TIMEOUTS * self->election_timeout_us;
    self->is_behind |= exceeds(self, self->waited_us, limit_us);
    /* The echo's age includes the gaps that count_wait excuses, which are common on a congested link. */
    uint64_t age_us = echo_age_us(self);
    uint64_t wait_us = age_us != UINT64_MAX && age_us > self->waited_us ? age_us : self->waited_us;
    self->is_sustained |=
        exceeds(self, wait_us, BEHIND_SUSTAINED_TIMEOUTS * self->election_timeout_us);
    self->is_timed_out |= exceeds(self, wait_us, limit_us + REQUEST_TIMEOUT_BASE_US);
    self->is_sustained &= self->is_behind;
    self->is_timed_out &= self->is_sustained;
}

void behind_rule_hear(behind_rule_t *self, uint64_t term, peer_majority_t majority,
                      uint64_t applied, uint64_t now_us)
{
    if (majority.allowance_us == 0) { /* the leader's version sends no evidence */
        behind_rule_reset(self);
        return;
    }
    if (term != self->term) { /* a new leader does not know what the previous one has excused */
        self->waited_us -= earlier(self->waited_us, self->majority.allowance_us);
    }
    self->majority = majority;
    count_wait(self, term, now_us);
    /* The goal stands even if a new leader names a lower index, because it has not heard from all voters. */
    if (applied >= self->goal) {
        bool has_all = majority.applied != 0 && applied >= majority.applied;
        self->is_behind &= self->is_unanswered || !(has_all || self->waited_us < prompt_us(self));
        self->goal = majority.applied;
        self->waited_us = earlier(self->waited_us, echo_age_us(self));
    }
    check_limits(self);
}

void behind_rule_wait(behind_rule_t *self, uint64_t term, uint64_t now_us)
{
    if (term == self->term && self->majority.allowance_us != 0) {
        count_wait(self, term, now_us);
        check_limits(self);
    }
}

uint64_t majority_timer_step(majority_timer_t *self, uint64_t last_index, uint64_t majority_applied,
                             uint64_t election_timeout_us, uint64_t now_us)
{
    uint64_t max_us = BEHIND_ALLOWANCE_TIMEOUTS_MAX * election_timeout_us;
    uint64_t taken_us = self->index ? earlier(now_us - self->started_us, max_us) : 0;
    if (now_us >= self->expires_us) {
        self->allowance_us = 0;
    }
    /* An allowance lasts until the members that it excuses have run out of time. Slow entries that follow extend it,
     * but fast ones must not, or it would never end. */
    if (2 * taken_us >= self->allowance_us) {
        self->allowance_us = taken_us > self->allowance_us ? taken_us : self->allowance_us;
        self->expires_us = now_us + self->allowance_us + BEHIND_TIMEOUTS * election_timeout_us;
    }
    if (majority_applied >= self->index) {
        self->index = majority_applied != 0 && majority_applied < last_index ? last_index : 0;
        self->started_us = now_us;
    }
    return self->allowance_us;
}
