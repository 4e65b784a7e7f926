#include "client/native/leases/client_lease.h"

#include <assert.h>

#include "base/time/deadline.h"
#include "base/time/time_units.h"

enum {
    RENEWALS = 3, /* per TTL: two may fail */
};

void client_lease_init(client_lease_t *self, int64_t ttl_s)
{
    assert(ttl_s > 0);
    *self = (client_lease_t){.ttl_s = ttl_s};
}

void client_lease_restart(client_lease_t *self)
{
    assert(self->state == CLIENT_LEASE_LOST && !self->releasing);
    *self =
        (client_lease_t){.ttl_s = self->ttl_s, .previous_id = self->id, .stall_us = self->stall_us};
}

void client_lease_release(client_lease_t *self, uint64_t now_us)
{
    self->releasing = true;
    self->retry_us = 0;
    self->give_up_us = now_us > self->alive_until_us ? now_us : self->alive_until_us;
    bool nothing_there = self->id == 0 && self->asked == CLIENT_LEASE_WANTS_NOTHING;
    if (nothing_there || self->state == CLIENT_LEASE_LOST) {
        self->state = CLIENT_LEASE_RELEASED;
    }
}

void client_lease_doubt(client_lease_t *self)
{
    if (self->state == CLIENT_LEASE_ALIVE || self->state == CLIENT_LEASE_UNSURE) {
        self->state = CLIENT_LEASE_UNSURE;
        self->alive_until_us = 0;
        self->renew_us = 0;
        self->retry_us = 0;
        self->stall_us = 0;
    }
}

void client_lease_abandon(client_lease_t *self)
{
    self->state = self->releasing ? CLIENT_LEASE_RELEASED : CLIENT_LEASE_LOST;
    self->stall_us = 0;
}

uint64_t client_lease_take_stall_us(client_lease_t *self)
{
    uint64_t stall_us = self->stall_us;
    self->stall_us = 0;
    return stall_us;
}

static client_lease_want_t want_kind(const client_lease_t *self, uint64_t now_us)
{
    if (self->asked != CLIENT_LEASE_WANTS_NOTHING) {
        return CLIENT_LEASE_WANTS_NOTHING;
    }
    switch (self->state) {
    case CLIENT_LEASE_NONE:
        return self->releasing ? CLIENT_LEASE_WANTS_NOTHING : CLIENT_LEASE_WANTS_GRANT;
    case CLIENT_LEASE_ALIVE:
    case CLIENT_LEASE_UNSURE:
        if (self->releasing) {
            return CLIENT_LEASE_WANTS_REVOKE;
        }
        return now_us >= self->renew_us ? CLIENT_LEASE_WANTS_KEEP_ALIVE
                                        : CLIENT_LEASE_WANTS_NOTHING;
    default: return CLIENT_LEASE_WANTS_NOTHING;
    }
}

client_lease_want_t client_lease_want(client_lease_t *self, uint64_t now_us)
{
    client_lease_want_t want = want_kind(self, now_us);
    if (want != CLIENT_LEASE_WANTS_NOTHING && now_us >= self->retry_us) {
        self->asked = want;
        self->asked_us = now_us;
        return want;
    }
    return CLIENT_LEASE_WANTS_NOTHING;
}

static void renewed(client_lease_t *self, int64_t ttl_s)
{
    /* A server may grant more than was asked for, and nobody lives longer than ten years. */
    uint64_t ttl_us = (uint64_t)(ttl_s < INT32_MAX ? ttl_s : INT32_MAX) * US_PER_S;
    self->state = CLIENT_LEASE_ALIVE;
    self->alive_until_us = self->asked_us + ttl_us;
    self->renew_us = self->asked_us + ttl_us / RENEWALS;
    self->give_up_us = self->alive_until_us;
}

void client_lease_answered(client_lease_t *self, uint64_t now_us, int64_t id, int64_t ttl_s)
{
    client_lease_want_t asked = self->asked;
    self->asked = CLIENT_LEASE_WANTS_NOTHING;
    self->failures = 0;
    self->retry_us = 0;
    if (asked == CLIENT_LEASE_WANTS_REVOKE) {
        self->state = CLIENT_LEASE_RELEASED;
    } else if (asked == CLIENT_LEASE_WANTS_NOTHING || self->state == CLIENT_LEASE_RELEASED) {
        return;
    } else if (ttl_s <= 0) {
        self->state = self->releasing ? CLIENT_LEASE_RELEASED : CLIENT_LEASE_LOST;
    } else {
        self->id = id;
        renewed(self, ttl_s);
    }
    client_lease_step(self, now_us);
}

void client_lease_failed(client_lease_t *self, uint64_t now_us, grpc_code_t code)
{
    client_lease_want_t asked = self->asked;
    if (code == GRPC_NOT_FOUND && asked != CLIENT_LEASE_WANTS_GRANT) {
        client_lease_answered(self, now_us, self->id, 0);
        return;
    }
    self->asked = CLIENT_LEASE_WANTS_NOTHING;
    self->retry_us =
        now_us + backoff_delay(self->failures++, CLIENT_RETRY_FIRST_US, CLIENT_RETRY_MAX_US);
    if (self->releasing && self->state == CLIENT_LEASE_NONE) {
        self->state = CLIENT_LEASE_RELEASED; /* whatever was granted expires by itself */
    }
    client_lease_step(self, now_us);
}

void client_lease_step(client_lease_t *self, uint64_t now_us)
{
    uint64_t ttl_us = (uint64_t)self->ttl_s * US_PER_S;
    uint64_t stall_us =
        client_stall_step(&self->stalls, now_us, self->alive_until_us, ttl_us - ttl_us / RENEWALS);
    if (self->state == CLIENT_LEASE_ALIVE && (stall_us || now_us < self->alive_until_us)) {
        self->stall_us = stall_us;
    }
    if (self->state == CLIENT_LEASE_ALIVE && now_us >= self->alive_until_us) {
        self->state = CLIENT_LEASE_UNSURE;
    }
    bool is_held = self->state == CLIENT_LEASE_ALIVE || self->state == CLIENT_LEASE_UNSURE;
    if (self->releasing && is_held && now_us > self->give_up_us) {
        self->state = CLIENT_LEASE_RELEASED;
        self->is_overdue = true;
    }
}

uint64_t client_lease_deadline(const client_lease_t *self, uint64_t now_us)
{
    uint64_t deadline_us = UINT64_MAX;
    bool is_held = self->state == CLIENT_LEASE_ALIVE || self->state == CLIENT_LEASE_UNSURE;
    if (want_kind(self, now_us) != CLIENT_LEASE_WANTS_NOTHING) {
        deadline_us = earlier(deadline_us, self->retry_us);
    } else if (is_held && self->asked == CLIENT_LEASE_WANTS_NOTHING) {
        deadline_us = earlier(deadline_us, self->renew_us);
    }
    if (self->state == CLIENT_LEASE_ALIVE) {
        deadline_us = earlier(deadline_us, self->alive_until_us);
    }
    if (self->releasing && is_held) {
        deadline_us = earlier(deadline_us, self->give_up_us + 1);
    }
    return deadline_us;
}
