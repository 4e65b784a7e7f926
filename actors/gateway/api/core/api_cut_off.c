/* Turns calls away while the member is cut off. api_verdict.c decides which.
 *
 * This file also counts the attempts of clientv3's writes that have no deadline, or a distant one. After 100 refusals,
 * clientv3 would report the text of API_RETRY_ELSEWHERE, which does not name the cause. So a request that keeps coming
 * back waits for the request timeout instead, and then fails with "no leader". An error in the count is harmless: a
 * call then waits as other clients' calls do, or ends with that text. */
#include "actors/gateway/api/core/core_private.h"

#include "base/containers/hash.h"
#include "base/xalloc.h"

enum {
    CHECKS_PER_PACE = 5,
    ATTEMPT_SLOTS = 4096,
    RETURN_PACES = 5 /* a retry may first visit the other members, which may be cut off too */
};

struct attempts {
    uint64_t request_hash, last_us;
    unsigned count;
};

void api_count_attempt(api_t *self, call_t *call, slice_t request)
{
    if (self->now_us < api_cut_off_from_us(self) || !api_is_patient_write(self, call)) {
        return;
    }
    cut_off_t *state = &self->core->cut_off;
    if (!state->attempts) {
        state->attempts = xcalloc(ATTEMPT_SLOTS, sizeof *state->attempts);
    }
    uint64_t hash = hash_slice(request) ^ hash_u64(call->connection);
    struct attempts *slot = &state->attempts[hash % ATTEMPT_SLOTS];
    if (slot->request_hash != hash ||
        self->now_us > slot->last_us + RETURN_PACES * api_refusal_pace_us(self)) {
        *slot = (struct attempts){.request_hash = hash};
    }
    slot->last_us = self->now_us;
    call->is_last_attempt = ++slot->count % REFUSALS_PER_TIMEOUT == 0;
}

uint64_t api_cut_off_deadline(const api_t *self)
{
    const api_core_t *core = self->core;
    if (core->clients.write_count + core->writes.batch.count + core->reads_next.count == 0) {
        return DEADLINE_NONE;
    }
    uint64_t from_us = api_cut_off_from_us(self);
    return from_us > core->cut_off.check_us ? from_us : core->cut_off.check_us;
}

/* Returns when the other member fell silent, or 0 unless it is a silent voter. */
static uint64_t silent_since_us(const api_t *self, const reachable_t *other)
{
    const Quoral__ConfigurationMember *member = configuration_member(self->members, other->id);
    return member && !member->learner && !other->since_us && !other->has_closed ? other->lost_us
                                                                                : 0;
}

/* In a partition, a majority of the voters falls silent together. In a slow election, or after members have exited or
 * failed one by one, nobody else serves either. A retry could then go to a machine without power, and hang there. */
static bool looks_partitioned(const api_t *self)
{
    const member_tracking_t *members = &self->core->members;
    uint64_t last_us = 0;
    for (size_t i = 0; i < members->other_count; i++) {
        uint64_t since_us = silent_since_us(self, &members->others[i]);
        last_us = since_us > last_us ? since_us : last_us;
    }
    size_t silent = 0;
    for (size_t i = 0; i < members->other_count; i++) {
        uint64_t since_us = silent_since_us(self, &members->others[i]);
        silent += since_us && last_us - since_us < self->cfg.request_timeout_us;
    }
    return silent >= api_quorum(members_count_roles(self->members).voters);
}

static bool may_leave(const api_t *self, const call_t *call)
{
    return !(call->flags & CALL_FAILS_OVER) ||
           (self->sink.send_away &&
            self->sink.send_away(self->sink.context, call->id, self->now_us));
}

void api_turn_away_if_cut_off(api_t *self)
{
    cut_off_t *state = &self->core->cut_off;
    if (self->role.leader || !self->has_joined) {
        state->since_us = DEADLINE_NONE;
        return;
    }
    state->since_us = earlier(state->since_us, self->now_us);
    state->looks_partitioned = looks_partitioned(self);
    if (self->now_us < api_cut_off_deadline(self)) {
        return;
    }
    state->check_us = self->now_us + api_refusal_pace_us(self) / CHECKS_PER_PACE;
    size_t at = 0;
    call_t *call = NULL;
    while ((call = id_map_next(&self->core->calls, &at))) {
        api_error_t error = api_verdict_on_cut_off(self, call);
        if (error && may_leave(self, call)) {
            bytes_unref(
                &call->proposal); /* it was never made, so the metrics must not count it as failed */
            api_fail(self, call, error);
            id_map_again(&at);
        }
    }
}
