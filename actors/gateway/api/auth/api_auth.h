/* api_auth: the service for users, roles and logins. The request core enforces the permissions. Pure. */
#pragma once

#include "actors/gateway/api/core/core.h"

extern const api_service_t api_auth_service;

api_handler_t api_on_auth_change, api_on_auth_read, api_on_authenticate, api_on_new_password;
api_read_check_t api_auth_check_get;
api_call_hook_t api_auth_status_read, api_auth_user_read, api_auth_role_read, api_auth_list_read;
api_call_hook_t api_authenticate_read, api_password_destroy;
api_applied_hook_t api_retry_stale_login;
api_handler_t api_on_credential_create, api_on_credential_revoke;
api_handler_t api_on_callers;
api_read_check_t api_callers_check_read;
api_call_hook_t api_callers_read;

/* ---- within the service ---- */

typedef struct {
    call_list_t queued; /* their requests have not been sent to the auth actor yet */
    bool was_enabled;
    rights_size_t size;     /* of the users and roles */
    uint64_t size_revision; /* the auth revision at which the rows were last read, or 0 */
} auth_service_t;

/* Checks that every voter has the memory for a request of `bytes` that adds a user, a role or a grant. If not, it fails
 * the call and returns false. */
bool api_auth_admit_addition(api_t *self, call_t *call, size_t bytes);
/* Like api_propose, but first calls api_auth_admit_addition if the request adds something. */
void api_propose_users(api_t *self, call_t *call, uint32_t op, slice_t request);
