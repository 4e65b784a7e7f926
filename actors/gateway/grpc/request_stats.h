/* request_stats: describes a request for the log: its sizes, its counts, and its text without values. The fields match
 * etcd's log line "request stats". Pure. */
#pragma once

#include "actors/gateway/api/slow_calls.h"
#include "base/buf.h"

/* All are -1 for methods other than Range, Put, DeleteRange and Txn. */
typedef struct {
    int64_t request_count, request_size;
    int64_t response_count, response_size;
} request_stats_t;

/* Takes the encoded request and response; `response.data` is NULL if there was no response. Appends the request's text
 * to `content`, truncated at about LIMIT_LOGGED_REQUEST_BYTES. */
request_stats_t request_stats(method_t method, slice_t request, slice_t response, buf_t *content);
/* The same for a response that was sent in parts. */
request_stats_t request_stats_of_parts(method_t method, slice_t request,
                                       const response_ends_t *response, buf_t *content);
