#include "client/native/leases/client_lock_calls.h"

#include <inttypes.h>

#include "base/wire.h"
#include "client/native/calls/client_request.h"
#include "messages/field_numbers.h"
#include "messages/zmq/native_event.h"

void client_lock_calls_init(client_lock_calls_t *self, client_lock_t *lock, slice_t name,
                            slice_t value)
{
    *self = (client_lock_calls_t){.lock = lock,
                                  .name = bytes_new(name.data, name.len),
                                  .value = bytes_new(value.data, value.len)};
    self->call.owner = self;
    client_lease_calls_init(&self->lease, &lock->lease);
}

/* ---- responses ---- */

/* Reads the lock's key and token from a CampaignResponse. */
static bool read_claim(slice_t response, slice_t *key, int64_t *token)
{
    slice_t leader = wire_get_bytes(response, PB_CAMPAIGN_RESPONSE_LEADER);
    *key = wire_get_bytes(leader, PB_LEADER_KEY_KEY);
    *token = (int64_t)wire_get_u64(leader, PB_LEADER_KEY_REV);
    return wire_is_valid(response) && key->len > 0 && *token > 0;
}

/* Reads the key's create revision from a RangeResponse. */
static bool read_check(slice_t rest, int64_t *created)
{
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&rest, &field)) == 0) {
        native_kv_t kv = {0};
        if (field.type == WIRE_LEN && field.number == PB_RANGE_RESPONSE_KVS) {
            if (native_kv_read(field.data, &kv)) {
                return false;
            }
            *created = kv.create_revision;
        }
    }
    return rc == WIRE_END;
}

/* The last response of a try's transaction has the lock's key, unless the lock is busy. The one before it then has the
 * first key under the lock's name. */
static void on_tried(client_lock_calls_t *self, slice_t rest, uint64_t now_us)
{
    slice_t first = {0};
    slice_t found = {0};
    wire_field_t field;
    while (wire_next(&rest, &field) == 0) {
        if (field.type == WIRE_LEN && field.number == PB_TXN_RESPONSE_RESPONSES) {
            first = found;
            found = wire_get_bytes(wire_get_bytes(field.data, PB_RESPONSE_OP_RESPONSE_RANGE),
                                   PB_RANGE_RESPONSE_KVS);
        }
    }
    native_kv_t kv = {0};
    if (found.len && native_kv_read(found, &kv) == 0) {
        client_lock_claimed(self->lock, now_us, kv.key, kv.create_revision);
    } else {
        self->is_busy = true;
        self->is_blocked = first.len && native_kv_read(first, &kv) == 0 && kv.lease == 0;
        client_lock_release(self->lock, now_us);
    }
}

static void on_done(client_call_t *call, uint64_t now_us)
{
    client_lock_calls_t *self = call->owner;
    client_lock_t *lock = self->lock;
    if (lock->asked == CLIENT_LOCK_WANTS_NOTHING) {
        return; /* the call was cancelled */
    }
    client_denial_note(&self->denial, call, self->session, now_us);
    slice_t key = {0};
    int64_t revision = 0;
    bool is_answered = call->code == GRPC_OK;
    bool is_claim = lock->asked == CLIENT_LOCK_WANTS_CLAIM;
    if (is_answered && is_claim && self->is_try) {
        on_tried(self, call->answer, now_us);
    } else if (is_answered && is_claim && read_claim(call->answer, &key, &revision)) {
        client_lock_claimed(lock, now_us, key, revision);
    } else if (is_answered && !is_claim && read_check(call->answer, &revision)) {
        client_lock_checked(lock, now_us, revision);
    } else {
        client_lock_failed(lock, now_us);
    }
}

/* ---- requests ---- */

static void write_claim(const client_lock_calls_t *self, buf_t *out)
{
    buf_field_bytes(out, PB_CAMPAIGN_REQUEST_NAME, bytes_slice(self->name));
    buf_field_u64(out, PB_CAMPAIGN_REQUEST_LEASE, (uint64_t)self->lock->lease.id);
    buf_field_bytes(out, PB_CAMPAIGN_REQUEST_VALUE, bytes_slice(self->value));
}

/* Creates the lock's key if the queue is empty, and reads it. A retry finds the key of the first attempt. */
static void write_try(const client_lock_calls_t *self, buf_t *out)
{
    slice_t name = bytes_slice(self->name);
    slice_t value = bytes_slice(self->value);
    buf_t key = {0};
    buf_t is_free = {0}; /* a Compare's defaults are "the version equals 0" */
    buf_append(&key, name.data, name.len);
    buf_byte(&key, '/' + 1);
    buf_field_bytes(&is_free, PB_COMPARE_RANGE_END, buf_slice(&key));
    key.data[name.len] = '/';
    buf_field_bytes(&is_free, PB_COMPARE_KEY, buf_slice(&key));
    buf_field_bytes(out, PB_TXN_REQUEST_COMPARE, buf_slice(&is_free));
    buf_printf(&key, "%" PRIx64, (uint64_t)self->lock->lease.id);
    quoral_bytes_t own = {key.data, key.len};
    quoral_txn_t *txn = quoral_txn_new();
    quoral_txn_put(txn, QUORAL_THEN, own, (quoral_bytes_t){value.data, value.len},
                   &(quoral_put_options_t){.lease = self->lock->lease.id});
    quoral_txn_get(txn, QUORAL_THEN, own, NULL);
    quoral_txn_get(txn, QUORAL_ELSE, (quoral_bytes_t){key.data, name.len + 1},
                   &(quoral_get_options_t){.prefix = true, .limit = 1});
    quoral_txn_get(txn, QUORAL_ELSE, own, NULL);
    buf_append(out, client_request_txn(txn).data, client_request_txn(txn).len);
    quoral_txn_destroy(&txn);
    buf_deinit(&is_free);
    buf_deinit(&key);
}

/* A claim is idempotent, even at another member: the same lease has the same position in the wait queue. */
static void send_lock_request(client_lock_calls_t *self, client_session_t *session, uint64_t now_us)
{
    client_lock_want_t want = client_lock_want(self->lock, now_us);
    client_call_t *call = &self->call;
    if (want == CLIENT_LOCK_WANTS_CANCEL) {
        client_session_cancel(session, call, now_us);
        want = client_lock_want(self->lock, now_us);
    }
    if (want == CLIENT_LOCK_WANTS_NOTHING) {
        return;
    }
    bool is_claim = want == CLIENT_LOCK_WANTS_CLAIM;
    buf_clear(&call->body);
    if (is_claim && self->is_try) {
        call->method = "etcdserverpb.KV/Txn";
        write_try(self, &call->body);
    } else if (is_claim) {
        call->method = "v3electionpb.Election/Campaign";
        write_claim(self, &call->body);
    } else {
        slice_t key = bytes_slice(self->lock->key);
        client_request_get(&call->body, (quoral_bytes_t){key.data, key.len}, NULL);
        call->method = "etcdserverpb.KV/Range";
    }
    call->is_repeatable = true;
    call->needs_leader = true; /* a partitioned member would never see the lock released */
    call->deadline_us = is_claim && !self->is_try ? UINT64_MAX : now_us + CLIENT_QUESTION_US;
    call->on_done = on_done;
    self->session = session;
    client_session_call(session, call, now_us);
}

void client_lock_calls_step(client_lock_calls_t *self, client_session_t *session, uint64_t now_us)
{
    client_lease_calls_abandon_if_history_changed(&self->lease, session, now_us);
    client_lock_step(self->lock, now_us);
    /* This comes first, to cancel the claim before its lease is revoked. */
    send_lock_request(self, session, now_us);
    client_lease_calls_ask(&self->lease, client_lease_want(&self->lock->lease, now_us), session,
                           now_us);
}

grpc_code_t client_lock_calls_final_refusal(const client_lock_calls_t *self, uint64_t since_us,
                                            const char **text)
{
    bool is_claim = self->denial.final_us > since_us;
    const client_denial_t *denial = is_claim ? &self->denial : &self->lease.denial;
    *text = denial->text;
    return denial->final_us > since_us ? denial->code : GRPC_OK;
}

void client_lock_calls_deinit(client_lock_calls_t *self, client_session_t *session, uint64_t now_us)
{
    self->lock->asked = CLIENT_LOCK_WANTS_NOTHING;
    client_session_cancel(session, &self->call, now_us);
    client_lease_calls_deinit(&self->lease, session, now_us);
    buf_deinit(&self->call.body);
    bytes_unref(&self->name);
    bytes_unref(&self->value);
}
