/* The order in which the streams of a connection send DATA frames.
 *
 * nghttp2 sends the oldest stream first and to its end. Its incremental mode is no remedy: a small response still waits
 * for one frame of every large one, and a steady supply of new streams starves the old ones. So a stream that cannot
 * send everything at once is deferred in nghttp2 and waits in one of two queues. A turn is one full frame, or as
 * many short ones as fit into that size, so a stream of small messages gets the same share as a large response. Small
 * responses go first, in order of arrival; large ones share the rest of the connection round-robin. */
#include "actors/gateway/grpc/h2_private.h"

#include <assert.h>

#include "messages/limits.h"

enum {
    SMALL_BYTES = 16384, /* the payload of one DATA frame */
    /* After this many bytes of small responses a large one gets a turn, so it cannot starve. */
    OVERTAKING_BYTES_MAX = 16 * SMALL_BYTES
};

static bool has_output_space(const h2_conn_t *conn)
{
    size_t budget = conn->conn.output_budget;
    return byte_queue_len(&conn->out) < (budget ? budget : LIMIT_OUTPUT_BYTES);
}

static bool is_large_due(const h2_turns_t *turns)
{
    return turns->large.first && turns->overtaking_bytes >= OVERTAKING_BYTES_MAX;
}

bool h2_turn_take(h2_conn_t *conn, h2_stream_t *stream, size_t ready_bytes, size_t frame_bytes,
                  size_t frame_bytes_max)
{
    h2_turns_t *turns = &conn->turns;
    if (ready_bytes == 0) {
        return true;
    }
    if (turns->current == stream &&
        (turns->current_bytes == 0 || turns->current_bytes + frame_bytes <= SMALL_BYTES)) {
        turns->current_bytes += frame_bytes;
        return true;
    }
    /* Strictly less: a frame that uses up the connection's window would stop nghttp2 before it has asked the younger
     * streams, and they would never enter the queues. */
    if (ready_bytes < frame_bytes_max && !turns->small.first && !is_large_due(turns) &&
        has_output_space(conn)) {
        turns->overtaking_bytes += frame_bytes;
        return true;
    }
    bool is_small = ready_bytes <= SMALL_BYTES;
    if (!is_small && !turns->large.first) {
        turns->overtaking_bytes = 0;
    }
    h2_list_append(is_small ? &turns->small : &turns->large, stream, 0);
    return false;
}

bool h2_turn_give(h2_conn_t *conn)
{
    h2_turns_t *turns = &conn->turns;
    turns->current = NULL; /* a stream whose window is closed has not used its turn */
    bool is_small = turns->small.first && !is_large_due(turns);
    h2_stream_t *stream = is_small ? turns->small.first : turns->large.first;
    if (!stream || !has_output_space(conn) ||
        nghttp2_session_get_remote_window_size(conn->session) <= 0) {
        return false;
    }
    size_t bytes = stream->unsent_bytes < SMALL_BYTES ? stream->unsent_bytes : SMALL_BYTES;
    turns->overtaking_bytes = is_small ? turns->overtaking_bytes + bytes : 0;
    turns->current = stream;
    turns->current_bytes = 0;
    h2_list_remove(stream, LINK_TURN);
    int rc = nghttp2_session_resume_data(conn->session, stream->id);
    assert(rc == 0 || rc == NGHTTP2_ERR_INVALID_ARGUMENT); /* the stream is being closed */
    return true;
}
