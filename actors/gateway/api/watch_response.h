/* watch_response: encodes etcd's WatchResponse. Pure. */
#pragma once

#include "actors/gateway/api/header.h"
#include "messages/errors.h"

/* The watch id of a rejected create request, and of a progress notification for the whole stream. */
enum { INVALID_WATCH_ID = -1 };

typedef struct {
    int64_t revision; /* of the header, 0 = none */
    int64_t watch_id;
    bool created, canceled, fragment;
    int64_t compact_revision;
    const char *cancel_reason;
    slice_t events; /* already encoded as fields of the response */
} watch_response_t;

/* The cancel_reason for an error, as a constant. For authentication errors etcd sends the text of the whole gRPC
 * status, which clients compare to decide whether to log in again. */
const char *watch_cancel_reason(api_error_t error);
/* The cancel_reason for a revision whose events do not fit into a response. The caller frees it. */
char *watch_too_large_reason(int64_t revision);
/* Maps a cancel_reason back to its authentication error. Returns API_NONE for any other reason. */
api_error_t watch_cancel_error(slice_t reason);

/* The caller owns the returned bytes. */
bytes_t *watch_response_encode(const watch_response_t *response, const header_t *header,
                               uint64_t term);
