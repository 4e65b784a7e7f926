#include "client/native/leases/client_lease_calls.h"

#include <stdlib.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"

/* ---- abandoned leases ---- */

static void free_revocation(client_call_t *call, uint64_t now_us)
{
    (void)now_us;
    buf_deinit(&call->body);
    free(call);
}

/* Revokes a lease as soon as the cluster is available, and before any write of the application that is still unsent.
 * Such a write may be guarded by a key of this lease. The calls cannot pile up: each needs a lease that was granted,
 * and the server that grants leases also answers them. */
static void revoke_abandoned(client_session_t *session, int64_t id, uint64_t now_us)
{
    if (id == 0) {
        return;
    }
    client_call_t *call = xcalloc(1, sizeof *call);
    *call = (client_call_t){.method = "etcdserverpb.Lease/LeaseRevoke",
                            .is_repeatable = true,
                            .needs_leader = true,
                            .is_barrier = true,
                            .deadline_us = UINT64_MAX,
                            .on_done = free_revocation};
    buf_field_u64(&call->body, PB_LEASE_REVOKE_REQUEST_ID, (uint64_t)id);
    client_session_call(session, call, now_us);
}

static void cancel(client_lease_calls_t *self, client_session_t *session, uint64_t now_us)
{
    if (self->asked != CLIENT_LEASE_WANTS_NOTHING) {
        client_session_cancel(session, &self->call, now_us);
    }
}

static void pass_on_overdue(client_lease_calls_t *self, client_session_t *session, uint64_t now_us)
{
    if (self->lease->is_overdue) {
        self->lease->is_overdue = false;
        cancel(self, session, now_us);
        revoke_abandoned(session, self->lease->id, now_us);
    }
}

static bool has_history_changed(client_lease_calls_t *self, const client_session_t *session)
{
    uint64_t seen = self->history_changes;
    self->history_changes = client_session_history_changes(session);
    return seen != self->history_changes;
}

/* A lost lease and the previous one are retired too, because the last history may have been an empty cluster that
 * preceded the restored one. */
bool client_lease_calls_retire_if_history_changed(client_lease_calls_t *self,
                                                  client_session_t *session, uint64_t now_us)
{
    if (!has_history_changed(self, session)) {
        return false;
    }
    self->retired[0] = self->lease->previous_id;
    self->retired[1] = self->lease->id;
    if (self->lease->id) {
        cancel(self, session, now_us);
        client_lease_abandon(self->lease);
    }
    return true;
}

void client_lease_calls_revoke_retired(client_lease_calls_t *self, client_session_t *session,
                                       uint64_t now_us)
{
    for (size_t i = 0; i < sizeof self->retired / sizeof *self->retired; i++) {
        revoke_abandoned(session, self->retired[i], now_us);
        self->retired[i] = 0;
    }
}

bool client_lease_calls_abandon_if_history_changed(client_lease_calls_t *self,
                                                   client_session_t *session, uint64_t now_us)
{
    bool has_changed = client_lease_calls_retire_if_history_changed(self, session, now_us);
    client_lease_calls_revoke_retired(self, session, now_us);
    return has_changed;
}

void client_lease_calls_doubt_if_history_changed(client_lease_calls_t *self,
                                                 const client_session_t *session)
{
    if (has_history_changed(self, session)) {
        client_lease_doubt(self->lease);
    }
}

/* ---- the lease's own requests ---- */

void client_lease_calls_init(client_lease_calls_t *self, client_lease_t *lease)
{
    *self = (client_lease_calls_t){.lease = lease};
    self->call.owner = self;
}

void client_lease_calls_deinit(client_lease_calls_t *self, client_session_t *session,
                               uint64_t now_us)
{
    cancel(self, session, now_us);
    buf_deinit(&self->call.body);
}

_Static_assert(PB_LEASE_GRANT_RESPONSE_ID == PB_LEASE_KEEP_ALIVE_RESPONSE_ID &&
                   PB_LEASE_GRANT_RESPONSE_TTL == PB_LEASE_KEEP_ALIVE_RESPONSE_TTL,
               "one code path serves these messages");

/* Reads a LeaseGrantResponse or a LeaseKeepAliveResponse. */
static bool read_answer(client_lease_calls_t *self, slice_t rest)
{
    self->id = (int64_t)wire_get_u64(rest, PB_LEASE_GRANT_RESPONSE_ID);
    self->ttl_s = (int64_t)wire_get_u64(rest, PB_LEASE_GRANT_RESPONSE_TTL);
    return wire_is_valid(rest) && self->id != 0;
}

/* A renewal is a stream of one question: its answer comes before the end. */
static void on_message(client_call_t *call, slice_t body, uint64_t now_us)
{
    (void)now_us;
    read_answer(call->owner, body);
}

static void on_done(client_call_t *call, uint64_t now_us)
{
    client_lease_calls_t *self = call->owner;
    client_lease_want_t asked = self->asked;
    self->asked = CLIENT_LEASE_WANTS_NOTHING;
    client_denial_note(&self->denial, call, self->session, now_us);
    bool is_answered = call->code == GRPC_OK;
    if (is_answered && asked == CLIENT_LEASE_WANTS_GRANT) {
        is_answered = read_answer(self, call->answer) && self->ttl_s > 0;
    } else if (is_answered && asked == CLIENT_LEASE_WANTS_KEEP_ALIVE) {
        is_answered = self->id != 0;
    }
    if (is_answered) {
        client_lease_answered(self->lease, now_us, self->id, self->ttl_s);
    } else {
        client_lease_failed(self->lease, now_us, call->code);
    }
}

void client_lease_calls_ask(client_lease_calls_t *self, client_lease_want_t want,
                            client_session_t *session, uint64_t now_us)
{
    client_call_t *call = &self->call;
    pass_on_overdue(self, session, now_us);
    if (want == CLIENT_LEASE_WANTS_NOTHING) {
        return;
    }
    self->session = session;
    self->asked = want;
    self->id = 0;
    self->ttl_s = 0;
    buf_clear(&call->body);
    switch (want) {
    case CLIENT_LEASE_WANTS_GRANT:
        call->method = "etcdserverpb.Lease/LeaseGrant";
        buf_field_u64(&call->body, PB_LEASE_GRANT_REQUEST_TTL, (uint64_t)self->lease->ttl_s);
        break;
    case CLIENT_LEASE_WANTS_KEEP_ALIVE:
        call->method = "etcdserverpb.Lease/LeaseKeepAlive";
        buf_field_u64(&call->body, PB_LEASE_KEEP_ALIVE_REQUEST_ID, (uint64_t)self->lease->id);
        break;
    default:
        call->method = "etcdserverpb.Lease/LeaseRevoke";
        buf_field_u64(&call->body, PB_LEASE_REVOKE_REQUEST_ID, (uint64_t)self->lease->id);
        break;
    }
    /* Repeatable calls are sent even while a failover waits for writes. */
    call->is_repeatable = want == CLIENT_LEASE_WANTS_KEEP_ALIVE;
    call->deadline_us = now_us + CLIENT_QUESTION_US;
    call->on_message = on_message;
    call->on_done = on_done;
    client_session_call(session, call, now_us);
}
