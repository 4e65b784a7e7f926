/* api_lease: the service for leases. Pure. */
#pragma once

#include "actors/gateway/api/core/respond.h"

extern const api_service_t api_lease_service;

api_handler_t api_on_lease_grant, api_on_lease_revoke, api_on_keep_alive;
api_handler_t api_on_time_to_live, api_on_leases;
api_read_check_t api_time_to_live_check_read, api_leases_check_read;
api_call_hook_t api_time_to_live_read, api_leases_read, api_lease_reply_destroy;
api_call_hook_t api_keep_alive_half_closed, api_keep_alive_destroy;
