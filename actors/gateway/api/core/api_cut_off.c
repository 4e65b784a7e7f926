/* Turns calls away while the member is cut off. api_verdict.c decides which.
 *
 * This file also recognizes the retries of clientv3's writes that have no deadline, or a distant one. With one
 * endpoint, 100 attempts would each wait here, and end with an error that does not name the cause. So a request that
 * comes back is turned away quickly, and if it keeps coming back, it times out with "no leader". That last attempt
 * waits in full, because an equal request may belong to a new call. */
#include "actors/gateway/api/core/core_private.h"

#include "base/containers/hash.h"
#include "base/xalloc.h"

enum {
    CHECK_US = 20000,
    RETURN_US = 1000000,
    ATTEMPT_SLOTS = 4096,
    RETURNS_MAX = 10 /* with three endpoints, each retry comes back with a chance of a third */
};

struct attempts {
    uint64_t request_hash, refused_us;
    unsigned count; /* of its refusals */
};

static struct attempts *slot_of(api_t *self, const call_t *call)
{
    cut_off_t *state = &self->core->cut_off;
    if (!state->attempts) {
        state->attempts = xcalloc(ATTEMPT_SLOTS, sizeof *state->attempts);
    }
    return &state->attempts[call->request_hash % ATTEMPT_SLOTS];
}

void api_count_attempt(api_t *self, call_t *call, slice_t request)
{
    if (self->role.leader || !api_is_patient_write(self, call)) {
        return;
    }
    call->request_hash = hash_slice(request) ^ hash_u64(call->connection);
    const struct attempts *slot = slot_of(self, call);
    /* The first retry may have waited on two other members that are cut off too. */
    uint64_t within_us = slot->count == 1 ? 2 * self->cfg.request_timeout_us : RETURN_US;
    if (slot->request_hash == call->request_hash && self->now_us < slot->refused_us + within_us) {
        call->attempt = slot->count > RETURNS_MAX ? ATTEMPT_LAST : ATTEMPT_RETURNED;
    }
}

static void note_refusal(api_t *self, const call_t *call)
{
    if (call->request_hash) {
        struct attempts *slot = slot_of(self, call);
        *slot = (struct attempts){.request_hash = call->request_hash,
                                  .refused_us = self->now_us,
                                  .count = call->attempt == ATTEMPT_FIRST ? 1 : slot->count + 1};
    }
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
 * failed one by one, no other member has a leader either. */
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
           (self->sink.may_leave && self->sink.may_leave(self->sink.context, call->id));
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
    state->check_us = self->now_us + CHECK_US;
    size_t at = 0;
    call_t *call = NULL;
    while ((call = id_map_next(&self->core->calls, &at))) {
        api_error_t error = api_verdict_on_cut_off(self, call);
        if (error && may_leave(self, call)) {
            note_refusal(self, call);
            bytes_unref(&call->proposal); /* or the metrics would count it as failed */
            api_fail(self, call, error);
            id_map_again(&at);
        }
    }
}
