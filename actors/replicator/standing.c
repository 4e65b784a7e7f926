#include "actors/replicator/standing.h"

/* The readiness check includes a linearizable read, which waits for the applier. A member that takes longer than this
 * to apply an entry may fail that check without any permission: Kubernetes gives a probe one second by default. */
enum { READY_APPLY_MS = 1000 };

void standing_update(member_standing_t *self, bool is_up, uint64_t incarnation, uint64_t now_us)
{
    is_up &= self->incarnation == 0 || self->incarnation == incarnation;
    bool is_fit = is_up && self->is_voter && !self->is_unsuitable && !self->condition.is_suspect;
    self->incarnation = incarnation;
    self->up_since_us = self->is_up ? self->up_since_us : now_us;
    self->fit_since_us = self->is_fit ? self->fit_since_us : now_us;
    self->is_up = is_up;
    self->is_fit = is_fit;
}

/* ---- the typical latency ---- */

static uint64_t reported_ms(const member_standing_t *standing, bool is_sync)
{
    const peer_latency_t *latency = &standing->condition.latency;
    if (!standing->is_voter) {
        return 0;
    }
    return is_sync ? latency->sync_ms : latency->apply_ms;
}

static uint64_t median_ms(const standings_t *self, bool is_sync)
{
    uint64_t median = 0;
    for (size_t i = 0; i < self->count; i++) {
        uint64_t value = reported_ms(self->items[i], is_sync);
        size_t known = 0;
        size_t at_most = 0;
        for (size_t k = 0; value && k < self->count; k++) {
            uint64_t other = reported_ms(self->items[k], is_sync);
            known += other != 0;
            at_most += other != 0 && other <= value;
        }
        if (value && 2 * at_most >= known && (median == 0 || value < median)) {
            median = value;
        }
    }
    return median;
}

peer_latency_t standings_typical(const standings_t *self)
{
    return (peer_latency_t){.sync_ms = median_ms(self, true), .apply_ms = median_ms(self, false)};
}

/* ---- permissions ---- */

static bool may_hold_permit(const standings_t *self, const member_standing_t *standing)
{
    return standing->condition.is_unready || self->now_us < standing->permit_end_us;
}

/* A new permission has stricter conditions than a renewal: a member that has only just come back may fail again, and
 * one whose permission was withdrawn may not know that yet. */
static bool is_ready(const standings_t *self, const member_standing_t *standing, bool is_renewal)
{
    uint64_t steady_us = STANDING_STEADY_TIMEOUTS * self->election_timeout_us;
    if (!standing->is_up || standing->may_be_unready ||
        standing->condition.latency.apply_ms > READY_APPLY_MS) {
        return false;
    }
    return is_renewal ||
           (self->now_us - standing->up_since_us >= steady_us && !may_hold_permit(self, standing));
}

static bool is_dispensable(const standings_t *self, const member_standing_t *slow, bool is_renewal)
{
    size_t members = 0;
    size_t ready = 0;
    for (size_t i = 0; i < self->count; i++) {
        const member_standing_t *other = self->items[i];
        if (other->is_voter || !slow->is_voter) {
            members++;
            ready += other != slow && is_ready(self, other, is_renewal);
        }
    }
    return ready > members / 2;
}

static void permit_group(const standings_t *self, bool is_voter, bool is_renewal)
{
    for (size_t i = 0; i < self->count; i++) {
        member_standing_t *standing = self->items[i];
        if (standing->is_voter == is_voter && standing->condition.wants_unready &&
            may_hold_permit(self, standing) == is_renewal &&
            is_dispensable(self, standing, is_renewal)) {
            standing->may_be_unready = true;
            standing->permit_end_us = self->now_us + self->election_timeout_us;
        }
    }
}

/* Renewals come first, so that two slow members do not take the permission from each other. */
void standings_permit(const standings_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        self->items[i]->may_be_unready = false;
    }
    permit_group(self, true, true);
    permit_group(self, true, false);
    permit_group(self, false, true);
    permit_group(self, false, false);
}
