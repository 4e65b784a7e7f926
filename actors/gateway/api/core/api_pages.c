/* Permission checks and reads for the HTTP pages that respond without making a call. */
#include "actors/gateway/api/core/core_private.h"
#include "store/mvcc/read/mvcc_age.h"

/* Checks the credentials of an HTTP request that is not a call. Appends the user's name to `name` or, if that is NULL,
 * requires the root role. */
static api_error_t check_http_client(api_t *self, slice_t token, const bytes_t *common_name,
                                     uint64_t now_us, buf_t *name)
{
    call_t call = {.caller = token.data || common_name ? caller_new(token, common_name) : NULL};
    self->now_us = now_us;
    api_error_t error = api_resolve_key(self, &call);
    if (self->rights && !error) {
        const rights_t *rights = shared_object(self->rights);
        principal_t who;
        error = api_identify(self, &call, rights, &who);
        if (!error && name) {
            buf_append(name, who.user.data, who.user.len);
        } else if (!error) {
            error = rights_check_root(rights, &who);
        }
    }
    caller_unref(&call.caller);
    /* These requests cannot wait for a read index. Their clients log in again after this error. */
    return error == API_AUTH_OLD_REVISION ? API_INVALID_AUTH_TOKEN : error;
}

api_error_t api_check_client(api_t *self, slice_t token, const bytes_t *common_name,
                             uint64_t now_us)
{
    if (common_name || !self->cfg.allows_passwords) {
        return api_check_key(self, common_name);
    }
    buf_t name = {0};
    api_error_t error = check_http_client(self, token, NULL, now_us, &name);
    buf_deinit(&name);
    return error;
}

api_error_t api_check_root(api_t *self, slice_t token, const bytes_t *common_name, uint64_t now_us)
{
    return check_http_client(self, token, common_name, now_us, NULL);
}

api_error_t api_find_user(api_t *self, slice_t token, const bytes_t *common_name, uint64_t now_us,
                          buf_t *name)
{
    return check_http_client(self, token, common_name, now_us, name);
}

api_error_t api_check_read(api_t *self, caller_t *caller, slice_t key, bool is_prefix,
                           uint64_t now_us)
{
    if (!self->rights) {
        return api_check_key(self, NULL);
    }
    buf_t end = {0};
    if (is_prefix) {
        buf_append(&end, key.data, key.len);
        while (end.len > 0 && end.data[end.len - 1] == UINT8_MAX) {
            end.len--;
        }
        if (end.len > 0) {
            end.data[end.len - 1]++;
        } else {
            buf_byte(&end, '\0'); /* the range has no end */
        }
    }
    const rights_t *rights = shared_object(self->rights);
    const mvcc_interval_t keys = {.key = key, .range_end = buf_slice(&end)};
    principal_t who;
    self->now_us = now_us;
    api_error_t error = api_identify(self, &(call_t){.caller = caller}, rights, &who);
    error = error ? error : rights_check(rights, &who, ACCESS_READ, &keys);
    buf_deinit(&end);
    return error == API_AUTH_OLD_REVISION ? API_INVALID_AUTH_TOKEN : error;
}

/* This runs outside a step, where api_broken has no outbox. A failed read leaves the times unknown, and stops the
 * member when a call repeats it. */
void api_revision_times(api_t *self, const int64_t *revisions, size_t n, uint64_t *times_ms)
{
    memset(times_ms, 0, n * sizeof *times_ms);
    if (n == 0 || !api_can_read(self)) {
        return;
    }
    int rc = api_refresh_view(self);
    for (size_t i = 0; rc == 0 && i < n; i++) {
        rc = mvcc_time_of(self->view->reader, revisions[i], &times_ms[i]);
    }
    if (self->core->calls.count == 0) {
        view_retire(&self->view); /* an idle gateway would keep the snapshot's files forever */
    }
}
