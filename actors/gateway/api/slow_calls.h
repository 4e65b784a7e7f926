/* slow_calls: the callback for unary calls that took long. Each gateway invokes it on its own thread. Pure. */
#pragma once

#include "actors/gateway/api/methods.h"
#include "base/slice.h"

/* A completed unary call. The slices are borrowed. */
typedef struct {
    method_t method;
    uint64_t took_us; /* from the request to the response */
    slice_t request;
    slice_t response;      /* no data = the call failed, or its response was sent in parts */
    size_t response_bytes; /* of a response in parts; otherwise 0 */
} completed_call_t;

enum { SLOW_CALLS_LAG_US = 10000, CLIENT_ADDRESS_BYTES = 64 };
typedef struct {
    uint64_t from_us; /* faster calls are not reported */
    /* An optional cheap clock that lags the metrics clock by at most SLOW_CALLS_LAG_US. It rules out most calls without
     * reading the precise clock. */
    uint64_t (*coarse_us)(void);
    /* NULL disables reporting. `client` is the gateway's own handle for the client. */
    void (*report)(void *context, const void *client, const completed_call_t *call);
    void *context;
} slow_calls_t;
