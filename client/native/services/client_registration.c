#include "client/native/services/client_registration.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/errors.h"
#include "messages/field_numbers.h"
#include "messages/services/instance.h"
#include "client/native/services/client_follow.h"
#include "client/native/leases/client_lease_calls.h"
#include "client/native/calls/client_request.h"
#include "messages/zmq/native_event.h"

_Static_assert(PB_TXN_RESPONSE_HEADER == PB_PUT_RESPONSE_HEADER &&
                   PB_TXN_RESPONSE_HEADER == PB_RANGE_RESPONSE_HEADER,
               "one code path serves these messages");
#define SUBSCRIBERS_US  200000u /* between two looks at who has seen it */
#define SUBSCRIBERS_MAX 10000   /* looked at; with more, the window is waited */
/* How long the revocation waits for the last value, which it could overtake. It must still be sent well within the
 * second for which quoral_service_destroy waits. */
#define LAST_VALUE_US 250000u

typedef enum {
    SERVING,
    DRAINING,
    FINISHING, /* the drain has ended, but the key stays until the owner has sent its last reply */
    LEAVING,
} phase_t;

/* What a put requires of the key. */
typedef enum {
    IF_ANYTHING,
    IF_UNCHANGED, /* it has the revision that this instance last wrote or read */
    IF_OWN_LEASE,
    IF_OTHER_LEASE, /* or it does not exist */
    IF_SEEN_LEASE,  /* it has entry.seen_lease; a missing key has the lease 0 */
} condition_t;

struct client_registration {
    bytes_t *key;
    bytes_t *subscribers;
    client_entry_t entry;
    client_lease_calls_t lease_calls;
    client_follow_t follow;
    phase_t phase;
    bool outlasts_drain;
    bool is_held;
    bool is_paused;
    bool has_weight; /* an operator has set it */
    uint32_t weight;
    client_entry_want_t key_asked;
    client_call_t key_call;
    condition_t condition;   /* of that call */
    bool has_key;            /* the last put or read has shown the key under entry.put_lease */
    uint64_t amended_number; /* the entry's value_number after the last amendment */
    char refusal[CLIENT_REFUSAL_BYTES];
    uint64_t drain_us;
    uint64_t drain_until_us;
    uint64_t subscribers_us; /* when to look at them again */
    bool subscribers_asked;
    char subscribers_refusal[CLIENT_REFUSAL_BYTES];
    client_call_t subscribers_call;
    bytes_t *last_value; /* NULL if there is none, or once it has been sent */
    client_call_t last_call;
    bool last_asked;
    uint64_t revoke_us; /* the lease is not revoked before this time */
};

client_registration_t *client_registration_new(const client_registration_cfg_t *cfg)
{
    client_registration_t *self = xcalloc(1, sizeof *self);
    self->key = bytes_new(cfg->key.data, cfg->key.len);
    self->subscribers = bytes_new(cfg->subscribers.data, cfg->subscribers.len);
    self->drain_us = cfg->drain_us;
    self->outlasts_drain = cfg->outlasts_drain;
    client_entry_init(&self->entry, cfg->ttl_s);
    client_lease_calls_init(&self->lease_calls, &self->entry.lease);
    client_follow_init(&self->follow, cfg->ttl_s);
    self->key_call.owner = self;
    self->subscribers_call.owner = self;
    self->last_call.owner = self;
    return self;
}

void client_registration_destroy(client_registration_t **self_p, client_session_t *session,
                                 uint64_t now_us)
{
    client_registration_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    client_lease_calls_deinit(&self->lease_calls, session, now_us);
    client_follow_deinit(&self->follow, session, now_us);
    if (self->key_asked != CLIENT_ENTRY_WANTS_NOTHING) {
        client_session_cancel(session, &self->key_call, now_us);
    }
    if (self->subscribers_asked) {
        client_session_cancel(session, &self->subscribers_call, now_us);
    }
    if (self->last_asked) {
        client_session_cancel(session, &self->last_call, now_us);
    }
    buf_deinit(&self->last_call.body);
    bytes_unref(&self->last_value);
    buf_deinit(&self->key_call.body);
    buf_deinit(&self->subscribers_call.body);
    client_entry_deinit(&self->entry);
    bytes_unref(&self->key);
    bytes_unref(&self->subscribers);
    free(self);
}

void client_registration_hold(client_registration_t *self, bool is_held)
{
    self->is_held = is_held;
}

void client_registration_set(client_registration_t *self, slice_t value)
{
    if (self->phase == SERVING) {
        client_follow_set(&self->follow, &self->entry, value);
    }
}

static bool was_put_under_this_lease(const client_entry_t *entry)
{
    return entry->put_number != 0 && entry->put_lease == entry->lease.id;
}

/* Returns whether the key is in the store, and lacks only an amendment. */
static bool is_amending(const client_registration_t *self)
{
    const client_entry_t *entry = &self->entry;
    return entry->state == CLIENT_ENTRY_PUTTING && entry->value_number == self->amended_number &&
           was_put_under_this_lease(entry);
}

void client_registration_amend(client_registration_t *self, slice_t value)
{
    bool is_there = self->entry.state == CLIENT_ENTRY_THERE || is_amending(self);
    client_registration_set(self, value);
    self->amended_number = is_there ? self->entry.value_number : 0;
}

void client_registration_follow(client_registration_t *self, slice_t beginning)
{
    client_follow_begin(&self->follow, beginning);
}

void client_registration_applied(client_registration_t *self, int64_t applied, int64_t changed)
{
    client_follow_applied(&self->follow, applied, changed);
}

void client_registration_set_last(client_registration_t *self, slice_t value)
{
    if (self->phase == SERVING) {
        bytes_unref(&self->last_value);
        self->last_value = bytes_new(value.data, value.len);
    }
}

void client_registration_leave(client_registration_t *self, uint64_t now_us)
{
    if (self->phase != LEAVING) {
        self->phase = LEAVING;
        client_entry_remove(&self->entry, now_us);
    }
}

static void end_drain(client_registration_t *self, uint64_t now_us)
{
    if (self->outlasts_drain) {
        self->phase = FINISHING;
    } else {
        client_registration_leave(self, now_us);
    }
}

void client_registration_drain(client_registration_t *self, slice_t value, uint64_t window_us,
                               uint64_t now_us)
{
    if (self->phase != SERVING) {
        return;
    }
    bool was_never_accepted = self->refusal[0] && self->entry.put_lease == 0;
    if (self->entry.state == CLIENT_ENTRY_ABSENT || self->is_held || was_never_accepted) {
        client_registration_leave(self, now_us); /* nobody has ever heard of it */
        return;
    }
    self->phase = DRAINING;
    self->drain_until_us = now_us + window_us;
    self->subscribers_us = now_us;
    client_entry_set(&self->entry, value);
}

/* ---- the key ---- */

/* Otherwise, it is a subscriber's announcement. */
static bool is_instance(const client_registration_t *self)
{
    return bytes_len(self->subscribers) > 0;
}

/* PutResponse, RangeResponse, TxnResponse: header = 1, of which revision = 3. */
static int64_t header_revision(slice_t rest)
{
    slice_t header = wire_get_bytes(rest, PB_TXN_RESPONSE_HEADER);
    return (int64_t)wire_get_u64(header, PB_RESPONSE_HEADER_REVISION);
}

/* RangeResponse: kvs = 2. WIRE_END when there is no further one. */
static int next_kv(slice_t *rest, native_kv_t *kv)
{
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(rest, &field)) == 0) {
        if (field.type == WIRE_LEN && field.number == PB_RANGE_RESPONSE_KVS) {
            return native_kv_read(field.data, kv);
        }
    }
    return rc;
}

/* Writing the value confirms an operator's request, so it is written even if it stays the same. */
static void obey(client_registration_t *self, const instance_t *asked)
{
    client_entry_t *entry = &self->entry;
    bool is_there = entry->state == CLIENT_ENTRY_THERE || is_amending(self);
    bytes_t *value = bytes_ref(entry->value);
    client_entry_set(entry, bytes_slice(value));
    bytes_unref(&value);
    self->amended_number = is_there ? entry->value_number : 0;
    if (asked->request != INSTANCE_REQUEST_NONE) {
        self->is_paused = asked->request == INSTANCE_REQUEST_PAUSE;
    }
    if (asked->has_set_weight) {
        self->has_weight = true;
        self->weight = asked->set_weight;
    }
}

/* Handles a read that found the key under this instance's lease, where an operator may have left a request. */
static void on_own_key(client_registration_t *self, const native_kv_t *kv, uint64_t now_us)
{
    client_entry_t *entry = &self->entry;
    entry->put_revision = kv->mod_revision; /* the next conditional write replaces what was read */
    instance_t asked;
    if (instance_read(kv->value, &asked) != 0) {
        return;
    }
    if (asked.request == INSTANCE_REQUEST_DRAIN) {
        client_registration_drain(self, kv->value, self->drain_us, now_us);
        client_entry_adopt(entry, kv->mod_revision);
    } else if (asked.request != INSTANCE_REQUEST_NONE || asked.has_set_weight) {
        obey(self, &asked);
    }
    instance_deinit(&asked);
}

static void on_put_done(client_registration_t *self, const client_call_t *call, uint64_t now_us)
{
    bool is_written =
        self->condition == IF_ANYTHING || wire_get_u64(call->answer, PB_TXN_RESPONSE_SUCCEEDED);
    if (!is_written && self->condition != IF_OTHER_LEASE) {
        client_entry_put_refused(&self->entry, now_us);
        return;
    }
    self->has_key = true;
    client_entry_put_done(&self->entry, now_us, header_revision(call->answer));
    client_follow_put_done(&self->follow, &self->entry);
    /* An earlier put has created the key. It must be read before a put can replace it. */
    if (!is_written && self->phase == SERVING) {
        self->entry.put_revision = 0;
        client_entry_put_refused(&self->entry, now_us);
    }
}

static void on_key_done(client_call_t *call, uint64_t now_us)
{
    client_registration_t *self = call->owner;
    client_call_refusal(call, self->refusal);
    const char *denied = api_error_text(API_PERMISSION_DENIED);
    if (is_instance(self) && strcmp(self->refusal, denied) == 0) {
        snprintf(self->refusal, sizeof self->refusal,
                 "%s; registering needs permission to both read and write the instance's key",
                 denied);
    }
    client_entry_want_t asked = self->key_asked;
    self->key_asked = CLIENT_ENTRY_WANTS_NOTHING;
    if (call->code != GRPC_OK) {
        client_entry_failed(&self->entry, now_us, call->code == GRPC_NOT_FOUND);
    } else if (asked == CLIENT_ENTRY_WANTS_PUT) {
        on_put_done(self, call, now_us);
    } else {
        native_kv_t kv = {0};
        slice_t rest = call->answer;
        int rc = next_kv(&rest, &kv);
        self->has_key = rc == 0 && kv.lease != 0 && kv.lease == self->entry.put_lease;
        if (self->has_key && self->phase == SERVING) {
            on_own_key(self, &kv, now_us);
        }
        if (rc == 0 || rc == WIRE_END) {
            client_entry_looked(&self->entry, now_us, rc == 0, kv.lease, kv.value);
        } else {
            client_entry_failed(&self->entry, now_us, false);
        }
    }
}

static void write_put(const client_registration_t *self, const bytes_t *value, buf_t *out)
{
    buf_field_bytes(out, PB_PUT_REQUEST_KEY, bytes_slice(self->key));
    buf_field_bytes(out, PB_PUT_REQUEST_VALUE, bytes_slice(value));
    buf_field_u64(out, PB_PUT_REQUEST_LEASE, (uint64_t)self->entry.lease.id);
}

enum { TARGET_MOD = 2, TARGET_LEASE = 4, RESULT_NOT_EQUAL = 3 }; /* of a Compare */

/* Writes a TxnRequest that puts the value on a condition. */
static void write_replacement(const client_registration_t *self, condition_t condition,
                              const bytes_t *value, buf_t *out)
{
    buf_t inner = {0};
    buf_t put = {0};
    if (condition == IF_OTHER_LEASE) {
        buf_field_u64(&inner, PB_COMPARE_RESULT, RESULT_NOT_EQUAL);
    }
    buf_field_u64(&inner, PB_COMPARE_TARGET, condition == IF_UNCHANGED ? TARGET_MOD : TARGET_LEASE);
    buf_field_bytes(&inner, PB_COMPARE_KEY, bytes_slice(self->key));
    if (condition == IF_UNCHANGED) {
        buf_field_u64(&inner, PB_COMPARE_MOD_REVISION, (uint64_t)self->entry.put_revision);
    } else {
        int64_t lease = condition == IF_SEEN_LEASE ? self->entry.seen_lease : self->entry.lease.id;
        buf_field_u64(&inner, PB_COMPARE_LEASE, (uint64_t)lease);
    }
    buf_field_bytes(out, PB_TXN_REQUEST_COMPARE, buf_slice(&inner));
    buf_clear(&inner);
    write_put(self, value, &put);
    buf_field_bytes(&inner, PB_REQUEST_OP_REQUEST_PUT, buf_slice(&put));
    buf_field_bytes(out, PB_TXN_REQUEST_SUCCESS, buf_slice(&inner));
    buf_deinit(&inner);
    buf_deinit(&put);
}

/* An instance writes its value conditionally, or a flapping health check would erase an operator's request before it
 * was read. A condition needs permission to read the key, so an instance that could not see requests never appears. */
static condition_t choose_condition(const client_registration_t *self)
{
    /* A drain overrides an operator's requests and restores a lost key, but never replaces another process. */
    if (self->phase != SERVING) {
        return IF_SEEN_LEASE;
    }
    bool is_known = self->has_key && self->entry.put_lease == self->entry.lease.id;
    if (client_follow_replaces(&self->follow) || is_amending(self) ||
        (is_instance(self) && is_known)) {
        return IF_UNCHANGED;
    }
    /* Another put may create the key first: an earlier one with an unknown outcome, or a retry of this one. */
    return is_instance(self) ? IF_OTHER_LEASE : IF_ANYTHING;
}

static void ask_key(client_registration_t *self, client_session_t *session, uint64_t now_us)
{
    if (self->phase == SERVING) {
        client_follow_update(&self->follow, &self->entry);
    }
    client_entry_want_t want = client_entry_want(&self->entry, now_us);
    if (want == CLIENT_ENTRY_WANTS_NOTHING) {
        return;
    }
    client_call_t *call = &self->key_call;
    self->key_asked = want;
    buf_clear(&call->body);
    bool is_put = want == CLIENT_ENTRY_WANTS_PUT;
    self->condition = is_put ? choose_condition(self) : IF_ANYTHING;
    if (self->condition != IF_ANYTHING) {
        write_replacement(self, self->condition, self->entry.value, &call->body);
    } else if (is_put) {
        write_put(self, self->entry.value, &call->body);
    } else {
        buf_field_bytes(&call->body, PB_RANGE_REQUEST_KEY, bytes_slice(self->key));
    }
    call->method = self->condition != IF_ANYTHING ? "etcdserverpb.KV/Txn"
                   : is_put                       ? "etcdserverpb.KV/Put"
                                                  : "etcdserverpb.KV/Range";
    call->is_repeatable = !is_put;
    call->deadline_us = now_us + CLIENT_QUESTION_US;
    call->on_done = on_key_done;
    client_session_call(session, call, now_us);
}

static void on_last_done(client_call_t *call, uint64_t now_us)
{
    client_registration_t *self = call->owner;
    self->last_asked = false;
    self->revoke_us = 0;
    (void)now_us;
}

/* The write is tried once. It is conditional, because a successor with the same name may have the key already, and
 * would lose it with this instance's lease. */
static void ask_last(client_registration_t *self, client_session_t *session, uint64_t now_us)
{
    client_call_t *call = &self->last_call;
    write_replacement(self, IF_OWN_LEASE, self->last_value, &call->body);
    bytes_unref(&self->last_value);
    self->last_asked = true;
    self->revoke_us = now_us + LAST_VALUE_US;
    call->method = "etcdserverpb.KV/Txn";
    call->deadline_us = now_us + CLIENT_QUESTION_US;
    call->on_done = on_last_done;
    client_session_call(session, call, now_us);
}

/* ---- subscribers ---- */

static int64_t decimal(slice_t text)
{
    int64_t number = 0;
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] < '0' || text.data[i] > '9' || i >= 18) {
            return 0;
        }
        number = number * 10 + (text.data[i] - '0');
    }
    return number;
}

/* Whether there are known subscribers, and all of them have seen the revision. */
static bool all_have_seen(slice_t answer, int64_t revision)
{
    size_t known = 0;
    native_kv_t kv;
    int rc = 0;
    while ((rc = next_kv(&answer, &kv)) == 0) {
        known++;
        if (decimal(kv.value) < revision) {
            return false;
        }
    }
    return rc == WIRE_END && known > 0 && known < SUBSCRIBERS_MAX;
}

/* After a refused put, the entry is THERE until the key has been read, but put_revision is that of an older value. */
static bool has_written_value(const client_entry_t *entry)
{
    return entry->state == CLIENT_ENTRY_THERE && entry->put_number == entry->value_number;
}

static void on_subscribers_done(client_call_t *call, uint64_t now_us)
{
    client_registration_t *self = call->owner;
    self->subscribers_asked = false;
    self->subscribers_us = now_us + SUBSCRIBERS_US;
    client_call_refusal(call, self->subscribers_refusal);
    if (self->phase == DRAINING && has_written_value(&self->entry) && call->code == GRPC_OK &&
        all_have_seen(call->answer, self->entry.put_revision)) {
        end_drain(self, now_us);
    }
}

static void ask_subscribers(client_registration_t *self, client_session_t *session, uint64_t now_us)
{
    slice_t prefix = bytes_slice(self->subscribers);
    client_call_t *call = &self->subscribers_call;
    self->subscribers_asked = true;
    buf_clear(&call->body);
    client_request_get(&call->body, (quoral_bytes_t){prefix.data, prefix.len},
                       &(quoral_get_options_t){.prefix = true, .limit = SUBSCRIBERS_MAX});
    call->method = "etcdserverpb.KV/Range";
    call->is_repeatable = true;
    call->deadline_us = now_us + CLIENT_QUESTION_US;
    call->on_done = on_subscribers_done;
    client_session_call(session, call, now_us);
}

static bool may_ask_subscribers(const client_registration_t *self)
{
    return self->phase == DRAINING && !self->subscribers_asked && is_instance(self) &&
           has_written_value(&self->entry);
}

/* ---- time ---- */

void client_registration_step(client_registration_t *self, client_session_t *session,
                              uint64_t now_us)
{
    if (client_lease_calls_retire_if_history_changed(&self->lease_calls, session, now_us)) {
        client_session_cancel(session, &self->key_call, now_us);
    }
    client_entry_step(&self->entry, now_us);
    if (self->phase == DRAINING && now_us >= self->drain_until_us) {
        end_drain(self, now_us);
    }
    /* A restored key has a retired lease, and would disappear with it until the next put. */
    if (self->phase == LEAVING || client_entry_has_current_lease(&self->entry)) {
        client_lease_calls_revoke_retired(&self->lease_calls, session, now_us);
    }
    if (self->last_value && self->entry.state == CLIENT_ENTRY_REMOVING && self->entry.lease.id) {
        ask_last(self, session, now_us);
    }
    if (now_us < self->revoke_us) {
        return;
    }
    client_lease_calls_ask(&self->lease_calls, client_entry_want_lease(&self->entry, now_us),
                           session, now_us);
    if (self->is_held) {
        return;
    }
    ask_key(self, session, now_us);
    client_follow_report(&self->follow, &self->entry, session, now_us);
    if (may_ask_subscribers(self) && now_us >= self->subscribers_us) {
        ask_subscribers(self, session, now_us);
    }
}

uint64_t client_registration_deadline(const client_registration_t *self, uint64_t now_us)
{
    if (now_us < self->revoke_us) {
        return self->revoke_us;
    }
    if (self->is_held && self->entry.state != CLIENT_ENTRY_ABSENT) {
        return client_lease_deadline(&self->entry.lease, now_us);
    }
    uint64_t deadline_us = client_entry_deadline(&self->entry, now_us);
    uint64_t report_us = client_follow_deadline(&self->follow, &self->entry);
    deadline_us = report_us < deadline_us ? report_us : deadline_us;
    if (self->phase == DRAINING && self->drain_until_us < deadline_us) {
        deadline_us = self->drain_until_us;
    }
    if (may_ask_subscribers(self) && self->subscribers_us < deadline_us) {
        deadline_us = self->subscribers_us;
    }
    return deadline_us;
}

client_registration_state_t client_registration_state(const client_registration_t *self)
{
    if (self->phase == DRAINING || self->phase == FINISHING) {
        return self->phase == DRAINING ? CLIENT_REGISTRATION_DRAINING : CLIENT_REGISTRATION_LEAVING;
    }
    switch (is_amending(self) ? CLIENT_ENTRY_THERE : self->entry.state) {
    case CLIENT_ENTRY_ABSENT: return CLIENT_REGISTRATION_WAITING;
    case CLIENT_ENTRY_PUTTING: return CLIENT_REGISTRATION_PENDING;
    case CLIENT_ENTRY_THERE:
        return client_follow_has_caught_up(&self->follow) ? CLIENT_REGISTRATION_PRESENT
                                                          : CLIENT_REGISTRATION_PENDING;
    case CLIENT_ENTRY_TAKEN: return CLIENT_REGISTRATION_TAKEN;
    case CLIENT_ENTRY_REMOVING: return CLIENT_REGISTRATION_LEAVING;
    default: return CLIENT_REGISTRATION_LEFT;
    }
}

client_lease_t *client_registration_lease(client_registration_t *self)
{
    return &self->entry.lease;
}

bool client_registration_is_paused(const client_registration_t *self)
{
    return self->is_paused;
}

uint32_t client_registration_weight(const client_registration_t *self, uint32_t configured)
{
    return self->has_weight ? self->weight : configured;
}

const char *client_registration_refusal(const client_registration_t *self)
{
    return self->refusal[0] ? self->refusal : self->lease_calls.denial.text;
}

const char *client_registration_subscribers_refusal(const client_registration_t *self)
{
    return self->subscribers_refusal;
}

uint64_t client_registration_again(const client_registration_t *self)
{
    return self->entry.again;
}
