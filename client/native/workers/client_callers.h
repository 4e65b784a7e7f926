/* client_callers: the keys that may call a secured worker, and their users (docs/internals/design.md#workers). Pure;
 * owned by a client_guard_t. */
#pragma once

#include "messages/limits.h"
#include "net/zmtp/curve_certificate.h"

typedef struct {
    char key[CURVE_KEY_TEXT + 1]; /* Z85 */
    char user[LIMIT_CREDENTIAL_USER_BYTES + 1];
} client_caller_t;

/* A zero-initialized list is empty. */
typedef struct {
    client_caller_t *items; /* sorted by key */
    size_t n;
    buf_t digest;
    bool is_loaded;
} client_callers_t;

void client_callers_deinit(client_callers_t *self);
/* Appends the CallersRequest for the next refresh. */
void client_callers_request(const client_callers_t *self, const char *service, buf_t *out);
/* Applies a CallersResponse, without any caller whose key or name is invalid. Returns false, and changes nothing, if
 * the response is malformed. */
bool client_callers_apply(client_callers_t *self, slice_t response);
/* Returns the caller with this key, or NULL. `key` may be NULL. */
const client_caller_t *client_callers_find(const client_callers_t *self, const char *key);
