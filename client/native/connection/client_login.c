#include "client/native/connection/client_login.h"

#include <string.h>

/* The result is ignored. If the login failed, the calls after it fail with their own errors. */
static void on_done(client_call_t *call, uint64_t now_us)
{
    client_login_t *self = call->owner;
    (void)now_us;
    self->is_open = false;
}

void client_login_init(client_login_t *self)
{
    self->call = (client_call_t){.method = "etcdserverpb.Auth/Authenticate",
                                 .is_repeatable = true,
                                 .deadline_us = UINT64_MAX,
                                 .on_done = on_done,
                                 .owner = self};
}

static void replace(buf_t *body, slice_t request)
{
    buf_wipe(body); /* it contains the password */
    buf_append(body, request.data, request.len);
}

void client_login_set(client_login_t *self, client_calls_t *calls, slice_t request,
                      client_login_outcome_t outcome)
{
    if (outcome == LOGIN_ACCEPTED) {
        replace(&self->kept, request);
    }
    request = outcome == LOGIN_REJECTED ? buf_slice(&self->kept) : request;
    if (slice_equal(buf_slice(&self->call.body), request)) {
        return;
    }
    bool was_open = self->is_open;
    if (was_open) {
        client_calls_remove(calls, &self->call);
        self->is_open = false;
    }
    replace(&self->call.body, request);
    if (was_open) {
        client_login_begin(self, calls);
    }
}

void client_login_begin(client_login_t *self, client_calls_t *calls)
{
    if (self->call.body.len > 0 && !self->is_open) {
        self->is_open = true;
        self->call.refusals = 0;
        self->call.not_before_us = 0;
        client_calls_wait(calls, &self->call, true);
    }
}

bool client_login_should_retry(const client_login_t *self, const client_call_t *call,
                               grpc_code_t code, slice_t text)
{
    static const api_error_t errors[] = {API_USER_EMPTY, API_INVALID_AUTH_TOKEN,
                                         API_AUTH_OLD_REVISION};
    bool is_one = false;
    for (size_t i = 0; i < sizeof errors / sizeof *errors; i++) {
        is_one = is_one || slice_equal(text, slice_str(api_error_text(errors[i])));
    }
    return is_one && code != GRPC_OK && !call->had_login && self->call.body.len > 0;
}

bool client_login_is_due(const client_login_t *self, uint64_t now_us)
{
    return self->call.id == 0 && now_us >= self->call.not_before_us;
}
