/* slow_calls: the callback for unary calls that took long. Each gateway invokes it on its own thread. Pure. */
#pragma once

#include "actors/gateway/api/methods.h"
#include "base/slice.h"

/* What the log needs of a response that is sent in parts. Starts zeroed. */
typedef struct {
    size_t len;
    uint8_t
        head[64]; /* the ResponseHeader, and a transaction's `succeeded` or a delete's `deleted` */
    uint8_t tail[12]; /* a range's `count` */
} response_ends_t;

static inline void response_ends_add(response_ends_t *self, slice_t part)
{
    if (self->len < sizeof self->head && part.len > 0) {
        size_t missing = sizeof self->head - self->len;
        memcpy(self->head + self->len, part.data, part.len < missing ? part.len : missing);
    }
    size_t len = part.len < sizeof self->tail ? part.len : sizeof self->tail;
    if (len > 0) {
        memmove(self->tail, self->tail + len, sizeof self->tail - len);
        memcpy(self->tail + sizeof self->tail - len, part.data + part.len - len, len);
    }
    self->len += part.len;
}

/* A completed unary call. The slices are borrowed. */
typedef struct {
    method_t method;
    uint64_t took_us; /* from the request to the response */
    slice_t request;
    slice_t response;             /* no data = the call failed, or its response was sent in parts */
    const response_ends_t *parts; /* of a successful response; NULL or empty = it was whole */
} completed_call_t;

enum { SLOW_CALLS_LAG_US = 100000, CLIENT_ADDRESS_BYTES = 64 };
typedef struct {
    uint64_t from_us; /* faster calls are not reported */
    /* An optional cheap clock that lags the metrics clock by at most SLOW_CALLS_LAG_US. It rules out most calls without
     * reading the precise clock. */
    uint64_t (*coarse_us)(void);
    /* NULL disables reporting. `client` is the gateway's own handle for the client. */
    void (*report)(void *context, const void *client, const completed_call_t *call);
    void *context;
} slow_calls_t;
