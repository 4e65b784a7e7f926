/* events_query: parses the parameters of a request for /v3/events (docs/reference/http.md). Pure; one owner. */
#pragma once

#include "base/buf.h"

typedef struct {
    buf_t subscription;  /* the keys, in the format of messages/zmq/native_event.h */
    bool with_previous;  /* include each key's previous value */
    bool wants_snapshot; /* the client needs a snapshot first */
    int64_t next;        /* otherwise the first revision to send; 0 = from now on */
    uint64_t cluster_id; /* the cluster that `next` refers to; 0 = not given */
} events_query_t;        /* zero-initialise before use */

/* `last_id` is the Last-Event-ID header, which overrides the revision in the URL. Returns NULL, or a static error
 * message. */
const char *events_query_read(events_query_t *self, slice_t query, slice_t last_id)
    __attribute__((warn_unused_result));
void events_query_deinit(events_query_t *self);
