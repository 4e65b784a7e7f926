/* api_endpoints: the service that streams the members' ZeroMQ endpoints to clients (Native/Endpoints). Pure. */
#pragma once

#include "actors/gateway/api/core/core.h"

extern const api_service_t api_endpoints_service;

api_handler_t api_on_endpoints;
