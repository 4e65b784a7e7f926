#include "client/native/connection/client_expiry.h"

#include "base/time/time_units.h"
#include "base/wire.h"
#include "client/native/connection/client_session_private.h"
#include "messages/field_numbers.h"

enum {
    SLACK_SHARE = 25, /* a lease is 4% longer than its first key needs, and at least a second */
    DENIAL_INTERVAL_US = 60000000, /* writes to a forbidden key must not cost a lease each */
};

static int64_t slack_s(int64_t ttl_s)
{
    return ttl_s < SLACK_SHARE ? 1 : ttl_s / SLACK_SHARE;
}

void client_expiry_forget(client_session_t *session)
{
    session->expiry.leases_n = 0;
    session->expiry.epoch++;
}

static void follow_session(client_session_t *session)
{
    if (session->expiry.generation != session->generation) {
        session->expiry.generation = session->generation;
        client_expiry_forget(session);
    }
}

static uint64_t find(const client_expiry_t *self, int64_t ttl_s, uint64_t started_us,
                     uint64_t now_us)
{
    int64_t slack_us = slack_s(ttl_s) * (int64_t)US_PER_S;
    for (size_t i = 0; i < self->leases_n; i++) {
        const client_shared_lease_t *lease = &self->leases[i];
        int64_t longer_us = (lease->ttl_s - ttl_s) * (int64_t)US_PER_S;
        int64_t late_us =
            longer_us - (int64_t)(now_us > lease->granted_us ? now_us - lease->granted_us : 0);
        if ((int64_t)lease->requested_us + longer_us >= (int64_t)started_us &&
            late_us >= slack_us / 4 && late_us <= slack_us && longer_us <= 2 * slack_us) {
            return lease->id;
        }
    }
    return 0;
}

/* Gives the call's keys leases. Returns the first TTL for which there is none, or 0 if the body is complete. */
static int64_t choose(const client_expiry_t *self, client_call_t *call, uint64_t now_us)
{
    client_expiring_t *keys = call->expiring;
    if (keys->epoch != self->epoch) {
        keys->epoch = self->epoch;
        keys->filled_n = 0;
    }
    for (; keys->filled_n < keys->slots_n; keys->filled_n++) {
        const client_lease_slot_t *slot = &keys->slots[keys->filled_n];
        uint64_t id = find(self, slot->ttl_s, keys->started_us, now_us);
        if (!id) {
            return slot->ttl_s;
        }
        for (size_t left = CLIENT_LEASE_SLOT_BYTES; left > 0; left--, id >>= 7) {
            call->body.data[slot->end - left] = (uint8_t)(left > 1 ? id | 0x80 : id);
        }
    }
    return 0;
}

static void fail(client_session_t *session, client_call_t *call, grpc_code_t code, slice_t text,
                 uint64_t now_us)
{
    client_calls_remove(&session->calls, call);
    client_session_report_denial(session, call, text, now_us);
    client_call_fail(call, code, text, false, now_us);
}

static void on_granted(client_call_t *grant, uint64_t now_us)
{
    client_session_t *session = grant->owner;
    client_expiry_t *self = &session->expiry;
    buf_deinit(&grant->body);
    self->requested.id = wire_get_u64(grant->answer, PB_LEASE_GRANT_RESPONSE_ID);
    self->requested.granted_us = now_us;
    if (self->requested.id) {
        follow_session(session);
        self->leases_n += self->leases_n < CLIENT_EXPIRY_LEASES_MAX;
        memmove(self->leases + 1, self->leases, (self->leases_n - 1) * sizeof *self->leases);
        self->leases[0] = self->requested;
    }
    client_call_t *call = TAILQ_FIRST(&session->calls.waiting);
    while (call && !(call->expiring && call->number == self->requester)) {
        call = TAILQ_NEXT(call, link);
    }
    if (call && self->requested.id) {
        /* A slow callback could otherwise make every new lease too old. */
        choose(self, call, now_us);
    } else if (call && grant->code != GRPC_OK) {
        fail(session, call, grant->code, grant->text, now_us);
    } else if (call) {
        fail(session, call, GRPC_INTERNAL, slice_str("quoral: the response is malformed"), now_us);
    }
}

bool client_expiry_prepare(client_session_t *session, client_call_t *call, uint64_t now_us)
{
    client_expiry_t *self = &session->expiry;
    follow_session(session);
    int64_t ttl_s = choose(self, call, now_us);
    if (ttl_s && !client_call_is_open(&self->grant)) {
        self->requester = call->number;
        self->requested =
            (client_shared_lease_t){.ttl_s = ttl_s + slack_s(ttl_s), .requested_us = now_us};
        self->grant = (client_call_t){.method = "etcdserverpb.Lease/LeaseGrant",
                                      .is_repeatable = true, /* an unused lease just expires */
                                      .deadline_us = call->deadline_us,
                                      .on_done = on_granted,
                                      .owner = session};
        buf_field_u64(&self->grant.body, PB_LEASE_GRANT_REQUEST_TTL,
                      (uint64_t)self->requested.ttl_s);
        buf_field_u64(&self->grant.body, PB_LEASE_GRANT_REQUEST_FIXED_DEADLINE, true);
        client_session_call(session, &self->grant, now_us);
    }
    return ttl_s == 0;
}

bool client_expiry_retry(client_session_t *session, client_call_t *call, slice_t text,
                         uint64_t now_us)
{
    client_expiry_t *self = &session->expiry;
    bool is_denied = slice_equal(text, slice_str(api_error_text(API_PERMISSION_DENIED)));
    bool is_gone = slice_equal(text, slice_str(api_error_text(API_LEASE_NOT_FOUND)));
    if (!call->expiring || call->expiring->refusal || !(is_denied || is_gone)) {
        return false;
    }
    if (call->expiring->epoch == self->epoch) {
        if (is_denied && now_us < self->next_denial_us) {
            return false;
        }
        self->next_denial_us = is_denied ? now_us + DENIAL_INTERVAL_US : self->next_denial_us;
        client_expiry_forget(session);
    }
    call->expiring->refusal = is_denied ? API_PERMISSION_DENIED : API_LEASE_NOT_FOUND;
    client_calls_wait_again(&session->calls, call);
    return true;
}
