/* client_login: authenticates each new session. No other call is sent until the login has completed. Pure; embedded in
 * client_session. */
#pragma once

#include "client/native/calls/client_calls.h"

typedef struct {
    client_call_t call; /* its body is an AuthenticateRequest, or empty if there is no user */
    bool is_open;
    buf_t kept; /* the last request that the server accepted */
} client_login_t;

/* `self` must not move afterwards. */
void client_login_init(client_login_t *self);
/* The outcome of the application's own call of quoral_client_login. */
typedef enum {
    LOGIN_PENDING, /* no response yet; use these credentials meanwhile */
    LOGIN_ACCEPTED,
    LOGIN_REJECTED, /* rejected; keep the last accepted credentials, as the member does */
} client_login_outcome_t;
/* Copies `request` for future logins. A login in progress restarts with it. */
void client_login_set(client_login_t *self, client_calls_t *calls, slice_t request,
                      client_login_outcome_t outcome);
/* Queues the login ahead of all waiting calls, if there are credentials. */
void client_login_begin(client_login_t *self, client_calls_t *calls);
/* Returns whether a call that failed with this error should be retried after a new login. */
bool client_login_should_retry(const client_login_t *self, const client_call_t *call,
                               grpc_code_t code, slice_t text);
/* Returns whether the login call can be sent now. */
bool client_login_is_due(const client_login_t *self, uint64_t now_us);
