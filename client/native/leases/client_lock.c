#include "client/native/leases/client_lock.h"

#include <assert.h>

#include "base/time/deadline.h"
#include "base/time/time_units.h"

enum {
    CHECKS = 3, /* checks of the key per TTL */
    MARGIN = 5, /* the application gets 1/MARGIN of the TTL to stop working */
};

void client_lock_init(client_lock_t *self, int64_t ttl_s)
{
    *self = (client_lock_t){0};
    client_lease_init(&self->lease, ttl_s);
}

void client_lock_deinit(client_lock_t *self)
{
    bytes_unref(&self->key);
}

void client_lock_release(client_lock_t *self, uint64_t now_us)
{
    client_lease_release(&self->lease, now_us);
}

static uint64_t ttl_us(const client_lock_t *self)
{
    return (uint64_t)self->lease.ttl_s * US_PER_S;
}

void client_lock_step(client_lock_t *self, uint64_t now_us)
{
    client_lease_step(&self->lease, now_us);
    if (self->lease.state != CLIENT_LEASE_LOST) {
        return;
    }
    if (self->key) {
        self->is_lost = true;
    } else if (!self->lease.releasing) {
        client_lease_restart(&self->lease);
        self->next_us = 0;
    }
}

/* ---- requests ---- */

static client_lock_want_t want_kind(const client_lock_t *self)
{
    bool is_claiming = self->asked == CLIENT_LOCK_WANTS_CLAIM;
    if (is_claiming && (self->lease.releasing || self->asked_lease != self->lease.id)) {
        return CLIENT_LOCK_WANTS_CANCEL;
    }
    if (self->asked != CLIENT_LOCK_WANTS_NOTHING || self->lease.releasing || self->is_lost ||
        self->lease.id == 0) {
        return CLIENT_LOCK_WANTS_NOTHING;
    }
    return self->key ? CLIENT_LOCK_WANTS_CHECK : CLIENT_LOCK_WANTS_CLAIM;
}

client_lock_want_t client_lock_want(client_lock_t *self, uint64_t now_us)
{
    client_lock_want_t want = want_kind(self);
    if (want == CLIENT_LOCK_WANTS_CANCEL) {
        self->asked = CLIENT_LOCK_WANTS_NOTHING;
    } else if (want != CLIENT_LOCK_WANTS_NOTHING && now_us >= self->next_us) {
        self->asked = want;
        self->asked_lease = self->lease.id;
    } else {
        want = CLIENT_LOCK_WANTS_NOTHING;
    }
    return want;
}

static void answered(client_lock_t *self, uint64_t next_us)
{
    self->asked = CLIENT_LOCK_WANTS_NOTHING;
    self->failures = 0;
    self->next_us = next_us;
}

void client_lock_claimed(client_lock_t *self, uint64_t now_us, slice_t key, int64_t token)
{
    assert(self->asked == CLIENT_LOCK_WANTS_CLAIM && !self->key);
    self->key = bytes_new(key.data, key.len);
    self->token = token;
    answered(self, now_us + ttl_us(self) / CHECKS);
}

void client_lock_checked(client_lock_t *self, uint64_t now_us, int64_t created)
{
    answered(self, now_us + ttl_us(self) / CHECKS);
    if (created != self->token) {
        self->is_lost = true;
        client_lock_release(self, now_us);
    }
}

void client_lock_failed(client_lock_t *self, uint64_t now_us)
{
    self->asked = CLIENT_LOCK_WANTS_NOTHING;
    self->next_us =
        now_us + backoff_delay(self->failures++, CLIENT_RETRY_FIRST_US, CLIENT_RETRY_MAX_US);
    self->lease.renew_us = 0; /* renew now, in case the lease has expired */
}

/* ---- state ---- */

/* Returns the time at which the application must stop, unless the lease is renewed first. */
static uint64_t secure_until(const client_lock_t *self)
{
    uint64_t margin_us = ttl_us(self) / MARGIN;
    return self->lease.alive_until_us > margin_us ? self->lease.alive_until_us - margin_us : 0;
}

uint64_t client_lock_deadline(const client_lock_t *self, uint64_t now_us)
{
    uint64_t deadline_us = client_lease_deadline(&self->lease, now_us);
    client_lock_want_t want = want_kind(self);
    if (want == CLIENT_LOCK_WANTS_CANCEL) {
        deadline_us = 0;
    } else if (want != CLIENT_LOCK_WANTS_NOTHING) {
        deadline_us = earlier(deadline_us, self->next_us);
    }
    if (client_lock_state(self, now_us) == CLIENT_LOCK_HELD) {
        deadline_us = earlier(deadline_us, secure_until(self));
    }
    return deadline_us;
}

client_lock_state_t client_lock_state(const client_lock_t *self, uint64_t now_us)
{
    if (!self->key) {
        return CLIENT_LOCK_WAITING;
    }
    if (self->is_lost) {
        return CLIENT_LOCK_LOST;
    }
    bool is_secure = self->lease.state == CLIENT_LEASE_ALIVE && now_us < secure_until(self);
    return is_secure ? CLIENT_LOCK_HELD : CLIENT_LOCK_UNSURE;
}

int64_t client_lock_token(const client_lock_t *self, uint64_t now_us)
{
    bool is_certain = self->key && !self->is_lost && !self->lease.releasing &&
                      self->lease.state == CLIENT_LEASE_ALIVE &&
                      now_us < self->lease.alive_until_us;
    return is_certain ? self->token : 0;
}
