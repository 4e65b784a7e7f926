/* Bounds the memory for finished responses that a client has not read yet, by delaying its requests.
 *
 * While a call is in progress, the request core limits its unsent bytes, and it produces large responses only as fast
 * as they are sent. So the backlog holds only what is left when a call ends, and one large response cannot fill it.
 * Thousands of requests may be delivered before the first response, so the core is also told to delay their responses.
 *
 * Messages of bidirectional streams (watches, lease keepalives) never wait here. */
#include "actors/gateway/grpc/h2_private.h"

#include "messages/limits.h"

/* Charged for each stream in addition to its response, so that tiny responses cannot pin unlimited streams. */
enum { STREAM_OVERHEAD_BYTES = 512 };

void h2_backlog_set(h2_conn_t *conn, h2_stream_t *stream, size_t unsent_bytes)
{
    /* A piece counts in full until its last byte is sent, because its memory is freed only then. */
    size_t bytes = stream->answered && unsent_bytes > 0
                       ? STREAM_OVERHEAD_BYTES + stream->sent_bytes + unsent_bytes
                       : 0;
    conn->backlog_bytes = conn->backlog_bytes - stream->backlog_bytes + bytes;
    stream->backlog_bytes = bytes;
    stream->unsent_bytes = unsent_bytes;
    h2_backlog_update(conn);
}

/* A light connection never waits here, because its next request may free memory. */
void h2_backlog_update(h2_conn_t *conn)
{
    size_t bytes = conn->backlog_bytes;
    bool is_full = bytes > MEMORY_LIGHT_BYTES &&
                   (bytes > LIMIT_CONNECTION_BYTES || !memory_admits(conn->env->memory, bytes, 0));
    if (is_full != conn->is_backlogged) {
        conn->is_backlogged = is_full;
        calls_touch(conn->env->calls);
        calls_mark_dirty(conn->env->calls, &conn->conn);
        api_set_backlogged(conn->env->api, conn->conn.id, is_full);
    }
}

void h2_backlog_submit(h2_conn_t *conn, h2_stream_t *stream)
{
    if (!conn->held.first && !conn->is_backlogged) {
        h2_request_deliver(conn, stream);
    } else if (h2_request_keep(conn, stream)) {
        h2_list_append(&conn->held, stream, 0);
    }
}

bool h2_backlog_can_release(const h2_conn_t *conn)
{
    return conn->held.first && !conn->is_backlogged;
}

void h2_backlog_release(h2_conn_t *conn)
{
    while (h2_backlog_can_release(conn)) {
        h2_stream_t *stream = conn->held.first;
        h2_list_remove(stream, LINK_REQUEST);
        h2_request_deliver(conn, stream);
    }
}
