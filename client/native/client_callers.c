#include "client/native/client_callers.h"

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
    slice_t key = {0};
    slice_t user = {0};
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&message, &field)) == 0) {
        if (field.type == WIRE_LEN && field.number == PB_NATIVE_CALLER_CURVE_KEY) {
            key = field.data;
        } else if (field.type == WIRE_LEN && field.number == PB_NATIVE_CALLER_USER) {
            user = field.data;
        }
    }
    if (rc != WIRE_END || key.len != CURVE_KEY_BYTES || user.len == 0 ||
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
    client_callers_t list = {.is_loaded = true};
    size_t capacity = 0;
    bool is_unchanged = false;
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&response, &field)) == 0) {
        if (field.type == WIRE_VARINT && field.number == PB_NATIVE_CALLERS_RESPONSE_IS_UNCHANGED) {
            is_unchanged = field.value != 0;
        } else if (field.type == WIRE_LEN && field.number == PB_NATIVE_CALLERS_RESPONSE_DIGEST) {
            buf_clear(&list.digest);
            buf_append(&list.digest, field.data.data, field.data.len);
        } else if (field.type == WIRE_LEN && field.number == PB_NATIVE_CALLERS_RESPONSE_CALLERS) {
            list.items = xgrow(list.items, &capacity, list.n + 1, sizeof *list.items);
            list.n += read_caller(field.data, &list.items[list.n]);
        }
    }
    if (rc != WIRE_END || is_unchanged) {
        client_callers_deinit(&list);
        return rc == WIRE_END;
    }
    if (list.n > 0) {
        qsort(list.items, list.n, sizeof *list.items, compare_keys);
    }
    client_callers_deinit(self);
    *self = list;
    return true;
}

const client_caller_t *client_callers_find(const client_callers_t *self, const char *key)
{
    return key && self->n > 0
               ? bsearch(key, self->items, self->n, sizeof *self->items, compare_keys)
               : NULL;
}
