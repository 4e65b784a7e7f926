/* bridge_fields: decides which headers pass between a caller and a program. Pure.
 *
 * Both sides apply these rules, because the other side may be any program. */
#pragma once

#include "net/http/http_fields.h"

/* Ends the errors for traffic that does not consist of single requests and replies between programs. */
#define BRIDGE_USE_WEB_PROXY "use --addr with nginx or HAProxy, through \"service render\""

/* These iterate like http_fields_next, over the headers that pass. Content-Length is not among them. */
bool bridge_fields_next_of_request(const http_fields_t *fields, size_t *at, slice_t *name,
                                   slice_t *value);
bool bridge_fields_next_of_response(const http_fields_t *fields, size_t *at, slice_t *name,
                                    slice_t *value);
/* Returns whether a request depends on a switch to another protocol, such as WebSocket. */
bool bridge_fields_need_upgrade(const http_fields_t *request);
bool bridge_fields_are_event_stream(const http_fields_t *response);
