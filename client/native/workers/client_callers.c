#include "client/native/workers/client_callers.h"

#include <stdlib.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "client/native/calls/client_calls.h"
#include "messages/field_numbers.h"

void client_callers_deinit(client_callers_t *self)
{
    free(self->items);
    buf_deinit(&self->digest);
    self->items = NULL;
    self->n = 0;
}

void client_callers_request(const client_callers_t *self, const char *service, buf_t *out)
{
    buf_field_bytes(out, PB_NATIVE_CALLERS_REQUEST_SERVICE, slice_str(service));
    buf_field_bytes(out, PB_NATIVE_CALLERS_REQUEST_DIGEST, buf_slice(&self->digest));
}

/* A name is never shortened, by its length or by a NUL, because the result could be another user's name. */
static bool read_caller(slice_t message, client_caller_t *caller)
{
    slice_t key = wire_get_bytes(message, PB_NATIVE_CALLER_CURVE_KEY);
    slice_t user = wire_get_bytes(message, PB_NATIVE_CALLER_USER);
    if (!wire_is_valid(message) || key.len != CURVE_KEY_BYTES || user.len == 0 ||
        user.len >= sizeof caller->user || memchr(user.data, 0, user.len)) {
        return false;
    }
    *caller = (client_caller_t){0};
    curve_key_encode(key.data, caller->key);
    memcpy(caller->user, user.data, user.len);
    return true;
}

static int compare_keys(const void *a, const void *b)
{
    _Static_assert(offsetof(client_caller_t, key) == 0, "callers are compared as keys");
    return strcmp(a, b);
}

static void read_list(client_callers_t *self, slice_t response)
{
    client_callers_deinit(self);
    slice_t digest = wire_get_bytes(response, PB_NATIVE_CALLERS_RESPONSE_DIGEST);
    buf_append(&self->digest, digest.data, digest.len);
    size_t capacity = 0;
    wire_field_t field;
    while (wire_next(&response, &field) == 0) {
        if (field.type == WIRE_LEN && field.number == PB_NATIVE_CALLERS_RESPONSE_CALLERS) {
            self->items = xgrow(self->items, &capacity, self->n + 1, sizeof *self->items);
            self->n += read_caller(field.data, &self->items[self->n]);
        }
    }
    if (self->n > 0) {
        qsort(self->items, self->n, sizeof *self->items, compare_keys);
    }
}

/* Returns what the worker lacks if the call was refused, and otherwise NULL. */
static const char *missing_requirement(const client_call_t *call, bool is_accepted)
{
    if (call->code == GRPC_PERMISSION_DENIED || call->code == GRPC_UNAUTHENTICATED) {
        return "a valid credential with --serve";
    }
    bool is_unsupported = call->code == GRPC_FAILED_PRECONDITION ||
                          call->code == GRPC_UNIMPLEMENTED || call->code == GRPC_INVALID_ARGUMENT;
    return is_unsupported && !is_accepted && !client_call_needs_voter(call->code, call->text)
               ? "a cluster that runs with --secret"
               : NULL;
}

client_callers_outcome_t client_callers_refresh(client_callers_t *self, const client_call_t *call,
                                                uint64_t history_changes)
{
    bool is_new_history = self->was_accepted && self->accepted_in != history_changes;
    if (is_new_history) {
        buf_clear(&self->digest); /* a digest is valid only in its own history */
    }
    const char *missing = missing_requirement(call, self->was_accepted && !is_new_history);
    if (missing) {
        bool is_repeated = is_new_history && self->refused_in == history_changes;
        self->refused_in = history_changes;
        self->refusals = is_repeated ? self->refusals + 1 : 1;
        if (self->refusals >= CLIENT_CALLERS_REFUSALS_MAX) {
            client_callers_deinit(self);
        }
        return (client_callers_outcome_t){.missing = is_repeated ? NULL : missing,
                                          .is_final = !is_new_history};
    }
    if (call->code != GRPC_OK || !wire_is_valid(call->answer)) {
        return (client_callers_outcome_t){0};
    }
    if (wire_get_u64(call->answer, PB_NATIVE_CALLERS_RESPONSE_IS_UNCHANGED)) {
        return (client_callers_outcome_t){.is_current = !is_new_history};
    }
    read_list(self, call->answer);
    self->was_accepted = true;
    self->accepted_in = history_changes;
    return (client_callers_outcome_t){.is_current = true};
}

const client_caller_t *client_callers_find(const client_callers_t *self, const char *key)
{
    return key && self->n > 0
               ? bsearch(key, self->items, self->n, sizeof *self->items, compare_keys)
               : NULL;
}
