#include "client/native/workers/client_callers.h"

#include <stdlib.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"

void client_callers_deinit(client_callers_t *self)
{
    free(self->items);
    buf_deinit(&self->digest);
    *self = (client_callers_t){0};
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

bool client_callers_apply(client_callers_t *self, slice_t response)
{
    bool is_valid = wire_is_valid(response);
    if (!is_valid || wire_get_u64(response, PB_NATIVE_CALLERS_RESPONSE_IS_UNCHANGED)) {
        return is_valid;
    }
    client_callers_deinit(self);
    self->is_loaded = true;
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
    return true;
}

const client_caller_t *client_callers_find(const client_callers_t *self, const char *key)
{
    return key && self->n > 0
               ? bsearch(key, self->items, self->n, sizeof *self->items, compare_keys)
               : NULL;
}
