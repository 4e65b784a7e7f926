#include "client/native/services/client_shards_calls.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdlib.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "client/native/calls/client_request.h"
#include "messages/field_numbers.h"

/* ---- transactions ---- */

typedef struct {
    const client_shards_view_t *view;
    const char *instance;
    quoral_put_options_t under_lease;
    quoral_txn_t *txn;
    buf_t key;
} shards_txn_t;

/* Formats a key under the prefix. The result is valid until the next call. */
static quoral_bytes_t key_of(shards_txn_t *self, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

static quoral_bytes_t key_of(shards_txn_t *self, const char *format, ...)
{
    char rest[300];
    va_list args;
    va_start(args, format);
    vsnprintf(rest, sizeof rest, format, args);
    va_end(args);
    buf_clear(&self->key);
    buf_append(&self->key, self->view->prefix.data, self->view->prefix.len);
    buf_text(&self->key, rest);
    return (quoral_bytes_t){self->key.data, self->key.len};
}

static quoral_bytes_t number_key(shards_txn_t *self)
{
    return key_of(self, "count");
}

static quoral_bytes_t own_key(shards_txn_t *self)
{
    return key_of(self, "instances/%s", self->instance);
}

static void put_number(shards_txn_t *self)
{
    char number[16];
    snprintf(number, sizeof number, "%" PRIu32, self->view->shards);
    quoral_txn_put(self->txn, QUORAL_THEN, number_key(self), quoral_str(number), NULL);
}

static void put_own(shards_txn_t *self, uint32_t weight)
{
    char text[16];
    snprintf(text, sizeof text, "%" PRIu32, weight);
    quoral_txn_put(self->txn, QUORAL_THEN, own_key(self), quoral_str(text), &self->under_lease);
}

/* Adds the condition that the stored shard count equals ours. */
static void if_number(shards_txn_t *self)
{
    char number[16];
    snprintf(number, sizeof number, "%" PRIu32, self->view->shards);
    quoral_txn_if_value(self->txn, number_key(self), QUORAL_EQUAL, quoral_str(number));
}

/* Appends to a TxnRequest the condition that no key exists in [first, end). quoral.h cannot express range
 * conditions. */
static void if_none(shards_txn_t *self, buf_t *out, const char *first, const char *end)
{
    buf_t compare = {0};
    /* The result field defaults to EQUAL. */
    buf_field_u64(&compare, PB_COMPARE_TARGET, QUORAL_IF_CREATED);
    quoral_bytes_t key = key_of(self, "%s", first);
    buf_field_bytes(&compare, PB_COMPARE_KEY, slice_of(key));
    buf_varint(&compare, PB_COMPARE_CREATE_REVISION << 3 | WIRE_VARINT);
    buf_varint(&compare, 0);
    key = key_of(self, "%s", end);
    buf_field_bytes(&compare, PB_COMPARE_RANGE_END, slice_of(key));
    buf_field_bytes(out, PB_TXN_REQUEST_COMPARE, buf_slice(&compare));
    buf_deinit(&compare);
}

static void claim(shards_txn_t *self, const client_shards_want_t *want, uint64_t wall_ms)
{
    json_t *owner =
        json_pack("{s:s, s:I}", "instance", self->instance, "since_ms", (json_int_t)wall_ms);
    char *text = json_dumps(owner, JSON_COMPACT);
    quoral_txn_if(self->txn, own_key(self), QUORAL_IF_LEASE, QUORAL_EQUAL, self->under_lease.lease);
    for (size_t i = 0; i < want->n; i++) {
        quoral_bytes_t key = key_of(self, "%" PRIu32, want->shards[i]);
        quoral_txn_if(self->txn, key, QUORAL_IF_CREATED, QUORAL_EQUAL, 0);
        quoral_txn_put(self->txn, QUORAL_THEN, key, quoral_str(text), &self->under_lease);
    }
    free(text);
    json_decref(owner);
}

static void delete (shards_txn_t *self, const client_shards_want_t *want)
{
    for (size_t i = 0; i < want->n; i++) {
        quoral_bytes_t key = key_of(self, "%" PRIu32, want->shards[i]);
        quoral_txn_if(self->txn, key, QUORAL_IF_CREATED, QUORAL_EQUAL, want->tokens[i]);
        quoral_txn_delete(self->txn, QUORAL_THEN, key, NULL);
    }
}

void client_shards_request(buf_t *out, const client_shards_view_t *view, const char *instance,
                           int64_t lease, const client_shards_want_t *want, uint64_t wall_ms)
{
    shards_txn_t writer = {.view = view,
                           .instance = instance,
                           .under_lease = {.lease = lease},
                           .txn = quoral_txn_new()};
    switch (want->kind) {
    case CLIENT_SHARDS_WANTS_NUMBER:
        quoral_txn_if(writer.txn, number_key(&writer), QUORAL_IF_MODIFIED, QUORAL_EQUAL,
                      want->revision);
        if_none(&writer, out, "0", ":");
        if_none(&writer, out, "instances/", "instances0");
        put_number(&writer);
        put_own(&writer, want->weight);
        break;
    case CLIENT_SHARDS_WANTS_REPAIR:
        quoral_txn_if(writer.txn, number_key(&writer), QUORAL_IF_MODIFIED, QUORAL_EQUAL, 0);
        put_number(&writer);
        break;
    case CLIENT_SHARDS_WANTS_JOIN:
        if_number(&writer);
        quoral_txn_if(writer.txn, own_key(&writer), QUORAL_IF_MODIFIED, QUORAL_EQUAL,
                      want->revision);
        put_own(&writer, want->weight);
        break;
    case CLIENT_SHARDS_WANTS_CLAIM:
        if_number(&writer);
        claim(&writer, want, wall_ms);
        break;
    default: delete (&writer, want); break;
    }
    slice_t request = client_request_txn(writer.txn);
    buf_append(out, request.data, request.len);
    quoral_txn_destroy(&writer.txn);
    buf_deinit(&writer.key);
}

/* ---- calls ---- */

/* Reads the revision and `succeeded` from a TxnResponse. */
static bool read_answer(slice_t response, bool *succeeded, int64_t *revision)
{
    slice_t header = wire_get_bytes(response, PB_TXN_RESPONSE_HEADER);
    *revision = (int64_t)wire_get_u64(header, PB_RESPONSE_HEADER_REVISION);
    *succeeded = wire_get_u64(response, PB_TXN_RESPONSE_SUCCEEDED) != 0;
    return wire_is_valid(response) && *revision > 0;
}

static void on_done(client_call_t *call, uint64_t now_us)
{
    client_shards_calls_t *self = call->owner;
    self->is_in_flight = false;
    self->refusal[0] = '\0';
    bool succeeded = false;
    int64_t revision = 0;
    if (call->code == GRPC_OK && read_answer(call->answer, &succeeded, &revision)) {
        client_shards_answered(self->shards, now_us, succeeded, revision);
        return;
    }
    if (call->code == GRPC_PERMISSION_DENIED || call->code == GRPC_INVALID_ARGUMENT) {
        snprintf(self->refusal, sizeof self->refusal, "%.*s", (int)call->text.len,
                 (const char *)call->text.data);
    }
    client_shards_failed(self->shards, now_us);
}

void client_shards_calls_init(client_shards_calls_t *self, client_shards_t *shards,
                              const char *instance)
{
    *self = (client_shards_calls_t){.shards = shards, .instance = xstrdup(instance)};
    self->call.owner = self;
    client_lease_calls_init(&self->lease, client_shards_lease(shards));
}

void client_shards_calls_deinit(client_shards_calls_t *self, client_session_t *session,
                                uint64_t now_us)
{
    client_lease_calls_deinit(&self->lease, session, now_us);
    if (self->is_in_flight) {
        client_session_cancel(session, &self->call, now_us);
    }
    buf_deinit(&self->call.body);
    free(self->instance);
}

void client_shards_calls_check_history(client_shards_calls_t *self, client_session_t *session,
                                       uint64_t now_us)
{
    if (client_lease_calls_abandon_if_history_changed(&self->lease, session, now_us)) {
        /* A queued deletion could match the token of another owner. */
        client_session_cancel(session, &self->call, now_us);
        client_shards_history_changed(self->shards);
    }
}

void client_shards_calls_send(client_shards_calls_t *self, client_session_t *session,
                              uint64_t now_us, uint64_t wall_ms)
{
    client_lease_t *lease = client_shards_lease(self->shards);
    client_lease_calls_ask(&self->lease, client_lease_want(lease, now_us), session, now_us);
    client_shards_want_t want;
    if (!client_shards_want(self->shards, now_us, &want)) {
        return;
    }
    client_call_t *call = &self->call;
    self->is_in_flight = true;
    buf_clear(&call->body);
    client_shards_request(&call->body, client_shards_view(self->shards), self->instance, lease->id,
                          &want, wall_ms);
    call->method = "etcdserverpb.KV/Txn";
    call->deadline_us = now_us + CLIENT_QUESTION_US;
    call->on_done = on_done;
    client_session_call(session, call, now_us);
}
