/* The RPCs that change credentials, and Callers, which tells a secured worker whose keys may call it. */
#include <stdlib.h>

#include "actors/gateway/api/auth/api_auth.h"
#include "actors/gateway/api/key_user.h"
#include "base/big_endian.h"
#include "base/containers/hash.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/version.h"

static bool require_secret(api_t *self, call_t *call)
{
    if (!self->cfg.secret) {
        api_fail(self, call, API_NO_SECRET);
    }
    return self->cfg.secret != NULL;
}

/* ---- changes ---- */

/* Returns NULL, or an error that the caller frees. */
static char *sign(const cluster_secret_t *secret, const credential_request_t *asked,
                  buf_t *certificate, credential_t *out)
{
    if (asked->user.len == 0 || asked->user.len > LIMIT_CREDENTIAL_USER_BYTES) {
        return xasprintf("the user's name must have 1 to %d bytes", LIMIT_CREDENTIAL_USER_BYTES);
    }
    if (asked->curve_key.len != CREDENTIAL_KEY_BYTES) {
        return xasprintf("the CURVE key must have %d bytes", CREDENTIAL_KEY_BYTES);
    }
    if (asked->signing_request.len == 0 ||
        asked->signing_request.len > LIMIT_SIGNING_REQUEST_BYTES) {
        return xasprintf("the signing request must have 1 to %d bytes",
                         LIMIT_SIGNING_REQUEST_BYTES);
    }
    /* UINT32_MAX seconds outlast any CA, and cannot overflow a date. */
    uint64_t lifetime_s = asked->lifetime_s ? earlier(asked->lifetime_s, UINT32_MAX) : UINT32_MAX;
    char *error = secret->sign(secret->context, asked->user, asked->signing_request, lifetime_s,
                               certificate, out);
    memcpy(out->curve_key, asked->curve_key.data, CREDENTIAL_KEY_BYTES);
    return error;
}

void api_on_credential_create(api_t *self, call_t *call, request_t *request)
{
    if (!require_secret(self, call) || !api_require_level(self, call, request, LEVEL_FLOOR)) {
        return;
    }
    credential_t credential = {0};
    buf_t certificate = {0};
    char *error = sign(self->cfg.secret, &request->credential, &certificate, &credential);
    if (error) {
        char *text = xasprintf("quoral: cannot create the credential: %s", error);
        api_finish(self, call, GRPC_INVALID_ARGUMENT, text);
        free(text);
    } else {
        credential.created_s = key_user_now_s(self->cfg.secret);
        buf_t entry = {0};
        buf_field_bytes(&entry, PB_CREDENTIAL_ADD_REQUEST_USER, request->credential.user);
        credential_encode(&credential, PB_CREDENTIAL_ADD_REQUEST_CREDENTIAL, &entry);
        buf_field_bytes(&entry, PB_CREDENTIAL_ADD_REQUEST_CERTIFICATE, buf_slice(&certificate));
        api_propose(self, call, OP_CREDENTIAL_ADD, buf_slice(&entry));
        buf_deinit(&entry);
    }
    free(error);
    buf_deinit(&certificate);
}

void api_on_credential_revoke(api_t *self, call_t *call, request_t *request)
{
    if (require_secret(self, call) && api_require_level(self, call, request, LEVEL_FLOOR)) {
        api_on_auth_change(self, call, request);
    }
}

/* ---- Callers ---- */

/* Keeps the service in call->range.key, and the client's digest in call->range.range_end. */
void api_on_callers(api_t *self, call_t *call, request_t *request)
{
    slice_t service = request->auth.fields[PB_NATIVE_CALLERS_REQUEST_SERVICE];
    if (!require_secret(self, call)) {
        return;
    }
    if (!decode_is_service(service)) {
        api_fail(self, call, API_NO_SERVICE);
        return;
    }
    call->range.key = service;
    call->range.range_end = request->auth.fields[PB_NATIVE_CALLERS_REQUEST_DIGEST];
    call->request = bytes_take(&request->message);
    api_read_soon(self, call, false);
}

/* Returns all keys under the service's folder in `parent`. They point into `storage`. */
static mvcc_interval_t folder_of(const char *parent, slice_t service, buf_t *storage)
{
    for (int last = '/'; last <= '/' + 1; last++) {
        buf_text(storage, parent);
        buf_append(storage, service.data, service.len);
        buf_byte(storage, (uint8_t)last);
    }
    size_t len = storage->len / 2;
    return (mvcc_interval_t){.key = slice(storage->data, len),
                             .range_end = slice(storage->data + len, len)};
}

int api_callers_check_read(const api_t *self, const call_t *call, const rights_t *rights,
                           const principal_t *who)
{
    (void)self;
    buf_t storage = {0};
    const mvcc_interval_t keys = folder_of("/services/", call->range.key, &storage);
    api_error_t error = rights_check(rights, who, ACCESS_WRITE, &keys);
    buf_deinit(&storage);
    return (int)error;
}

static int by_curve_key(const void *a, const void *b)
{
    return memcmp((*(const user_credential_t *const *)a)->credential.curve_key,
                  (*(const user_credential_t *const *)b)->credential.curve_key,
                  CREDENTIAL_KEY_BYTES);
}

static void append_callers(const rights_t *rights, slice_t service, uint64_t now_s, buf_t *out)
{
    buf_t storage = {0};
    const mvcc_interval_t keys = folder_of("/subscribers/", service, &storage);
    const user_credential_t **callers = NULL;
    const user_credential_t *item = NULL;
    size_t count = 0, capacity = 0;
    for (size_t i = 0; (item = rights_credential_at(rights, i)); i++) {
        const principal_t who = {.user = item->user, .revision = rights_revision(rights)};
        if (now_s < item->credential.expires_s &&
            rights_check(rights, &who, ACCESS_WRITE, &keys) == API_NONE) {
            callers = xgrow(callers, &capacity, count + 1, sizeof(user_credential_t *));
            callers[count++] = item;
        }
    }
    if (count) {
        qsort(callers, count, sizeof(user_credential_t *), by_curve_key);
    }
    buf_t caller = {0};
    for (size_t i = 0; i < count; i++) {
        buf_clear(&caller);
        buf_field_bytes(&caller, PB_NATIVE_CALLER_CURVE_KEY,
                        slice(callers[i]->credential.curve_key, CREDENTIAL_KEY_BYTES));
        buf_field_bytes(&caller, PB_NATIVE_CALLER_USER, callers[i]->user);
        buf_field_bytes(out, PB_NATIVE_CALLERS_RESPONSE_CALLERS, buf_slice(&caller));
    }
    buf_deinit(&caller);
    buf_deinit(&storage);
    free(callers);
}

/* Workers poll, so the digest consists of what the list depends on, and an unchanged list is never built. It includes
 * this process's origin and its store, because a restore or a repair uses auth revisions again. */
void api_callers_read(api_t *self, call_t *call)
{
    enum { PARTS = 4, PART_BYTES = 8 };
    const rights_t *rights = shared_object(self->view->rights);
    uint64_t now_s = key_user_now_s(self->cfg.secret);
    const uint64_t parts[PARTS] = {self->cfg.origin + self->store_index, rights_revision(rights),
                                   rights_next_expiry(rights, now_s),
                                   hash_slice_stable(call->range.key)};
    uint8_t bytes[PARTS * PART_BYTES];
    for (size_t i = 0; i < PARTS; i++) {
        write_be(bytes + i * PART_BYTES, parts[i], PART_BYTES);
    }
    slice_t digest = slice(bytes, sizeof bytes);
    buf_t out = {0};
    header_append(&self->header, &out, self->view->head.revision, self->role.term);
    buf_field_bytes(&out, PB_NATIVE_CALLERS_RESPONSE_DIGEST, digest);
    if (slice_equal(digest, call->range.range_end)) {
        buf_field_u64(&out, PB_NATIVE_CALLERS_RESPONSE_IS_UNCHANGED, true);
    } else {
        append_callers(rights, call->range.key, now_s, &out);
    }
    api_answer_list(self, call, &out);
}
