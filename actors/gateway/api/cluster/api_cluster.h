/* api_cluster: the service that lists and changes members, and publishes this member through the log. Pure. */
#pragma once

#include "actors/gateway/api/core/core.h"

extern const api_service_t api_cluster_service;

api_handler_t api_on_member_list, api_on_member_add, api_on_member_remove;
api_handler_t api_on_member_update, api_on_member_promote, api_on_native_voters;
api_call_hook_t api_members_read, api_voters_read;
api_applied_hook_t api_change_applied;
api_error_hook_t api_change_in_doubt;

/* ---- within the service ---- */

/* Fills in the change's origin and request id, and proposes it. */
void api_propose_membership(api_t *self, call_t *call, Quoral__MembershipChange *change);
/* Responds to calls that asked this member to remove itself. No leader sends it the log any more. */
void api_on_removed(api_t *self);
