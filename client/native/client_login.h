/* client_login: a session's first call, when its client is a user. Nothing else is sent before it has ended. Pure;
 * embedded in client_session. */
#pragma once

#include "client/native/client_calls.h"

typedef struct {
    client_call_t call; /* its body: an AuthenticateRequest, or nothing: nobody logs in */
    bool is_open;
    buf_t kept; /* the last request that was taken */
} client_login_t;

/* Stays where it is. */
void client_login_init(client_login_t *self);
/* What has become of the program's own call with a request. */
typedef enum {
    LOGIN_ASKED, /* nobody has judged it; it counts meanwhile */
    LOGIN_TAKEN,
    LOGIN_WRONG, /* the last one that was taken holds, as at the member */
} client_login_outcome_t;
/* Copied. What is open begins anew. */
void client_login_set(client_login_t *self, client_calls_t *calls, slice_t request,
                      client_login_outcome_t outcome);
/* Before all calls that wait. */
void client_login_begin(client_login_t *self, client_calls_t *calls);
/* Is there another try for this call, which has failed so? */
bool client_login_helps(const client_login_t *self, const client_call_t *call, grpc_code_t code,
                        slice_t text);
/* It may be sent now. */
bool client_login_is_due(const client_login_t *self, uint64_t now_us);
