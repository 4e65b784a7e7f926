/* respond: how services send responses whose size depends on the store. Pure; part of the request core.
 *
 * A unary call describes its response, and the core produces it as fast as the client reads. A server stream builds its
 * own messages, and asks the core before each one. Both share the bounds of read_memory.h. */
#pragma once

#include "actors/gateway/api/core/core.h"
#include "store/mvcc/read/mvcc_response.h"

/* ---- unary calls ---- */

enum {
    /* It is probably small, so it does not queue behind the connection's lists. */
    RESPOND_FEW_KEYS = 1,
    RESPOND_IS_RANGE = 2 /* its duration goes into HISTOGRAM_RANGE */
};
/* Responds with the header of `view` and the described fields, which are read from `view`. Takes the description. The
 * method's `slice` hook must be api_response_slice, or call it while call->response is set. */
void api_respond(api_t *self, call_t *call, mvcc_response_t **fields_p, view_t *view,
                 unsigned flags);
api_slice_hook_t api_response_slice;
/* A response up to this size may be sent with api_answer. It is lower while the client is behind with reading. */
size_t api_small_response_bytes(const api_t *self, const call_t *call);
/* What a slice counts against LIMIT_TURN_KEYS. Large values count by their size. */
size_t api_slice_cost(size_t keys, size_t copied_bytes);

/* ---- server streams ----
 *
 * A stream that has to wait must hold no view. Its `read` hook runs again when it may continue. */

/* For the `read` hook, and after each message. Returns how many bytes the next message may have, apart from a single
 * larger value, or 0 if the stream has to wait. */
size_t api_stream_next(api_t *self, call_t *call);
/* Reports the memory that the message under construction uses. */
void api_stream_hold(api_t *self, call_t *call, size_t bytes);
/* For a stream that has to wait, and keeps a key to continue from. Ends the call if memory is too short for that. */
void api_stream_wait(api_t *self, call_t *call, size_t key_bytes);
/* Sends a message, and takes the reference. */
void api_stream_send(api_t *self, call_t *call, bytes_t **message_p);
/* Ends the call successfully once the client has taken most of its messages. Until then they count as its memory. */
void api_stream_end(api_t *self, call_t *call);
