/* Flow control and timeouts for large requests.
 *
 * A client writes as much of its large requests into its socket as flow control allows, and later requests queue after
 * those bytes. The streams that are uploading therefore share one window, which starts small and doubles only while the
 * link delivers it quickly. The round-trip time is measured with our first SETTINGS frame, which also works through a
 * TCP proxy. The connection's own window stays large, because some clients wait until a whole message fits into it.
 *
 * A stream that waits for its grant (intake.h) gets no more window, while the other streams continue. Every new stream
 * may still send the initial window, so that window is narrowed for as long as streams have to wait. */
#include "actors/gateway/grpc/h2_private.h"

#include "messages/limits.h"

/* A window is too small for the link if it is delivered within two round trips plus this time. */
enum { SLACK_US = 20000 };
enum { SHARE_BYTES_MIN = 16384 };

/* The initial window stays narrow for this long after the last wait, because each change affects every stream. */
enum { NARROW_US = 1000000 };

/* ---- the initial window ---- */

static void announce_window(h2_conn_t *conn)
{
    const h2_upload_t *upload = &conn->upload;
    uint32_t bytes = upload->narrow_until_us ? INTAKE_SMALL_BYTES : upload->window_bytes;
    nghttp2_settings_entry setting = {
        NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE,
        bytes < LIMIT_STREAM_WINDOW_BYTES ? bytes : LIMIT_STREAM_WINDOW_BYTES};
    int rc = nghttp2_submit_settings(conn->session, NGHTTP2_FLAG_NONE, &setting, 1);
    conn->aborted = conn->aborted || rc != 0;
}

static void keep_window_narrow(h2_conn_t *conn)
{
    bool was_narrow = conn->upload.narrow_until_us != 0;
    conn->upload.narrow_until_us = conn->now_us + NARROW_US;
    if (!was_narrow) {
        announce_window(conn);
    }
}

static void grow_window(h2_conn_t *conn)
{
    conn->upload.window_bytes *= 2;
    if (conn->upload.window_bytes <= LIMIT_STREAM_WINDOW_BYTES && !conn->upload.narrow_until_us) {
        announce_window(conn);
    }
}

static void measure(h2_conn_t *conn, size_t bytes)
{
    h2_upload_t *upload = &conn->upload;
    uint64_t acknowledged_us = upload->acknowledged_us ? upload->acknowledged_us : conn->now_us;
    uint64_t round_trip_us = acknowledged_us - conn->created_us;
    if (conn->now_us - upload->sample_us > 2 * round_trip_us + SLACK_US) {
        upload->sample_us = conn->now_us;
        upload->sample_bytes = 0;
    }
    upload->sample_bytes += bytes;
    if (upload->sample_bytes >= upload->window_bytes) {
        upload->sample_us = conn->now_us;
        upload->sample_bytes = 0;
        grow_window(conn);
    }
}

void h2_upload_received(h2_conn_t *conn, size_t bytes)
{
    h2_upload_t *upload = &conn->upload;
    upload->progress_bytes += bytes;
    if (upload->progress_bytes >= LIMIT_REQUEST_PROGRESS) {
        upload->progress_bytes = 0;
        upload->busy_until_us = conn->now_us + LIMIT_REQUEST_US;
    }
    if (upload->window_bytes < LIMIT_CONNECTION_WINDOW_BYTES) {
        measure(conn, bytes);
    }
    if (upload->narrow_until_us && upload->narrow_until_us <= conn->now_us &&
        !upload->waiting.first) {
        upload->narrow_until_us = 0;
        announce_window(conn);
    }
}

/* ---- the windows of streams ---- */

int32_t h2_upload_initial_window(const h2_conn_t *conn)
{
    return (int32_t)nghttp2_session_get_local_settings(conn->session,
                                                       NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE);
}

/* Negative if the initial window has shrunk below what the stream had used (RFC 9113 section 6.9.2). Growth of the
 * initial window does not count, because Erlang's gun 1.3, which eetcd uses, applies it only to new streams. */
static int32_t window_left(const h2_conn_t *conn, const h2_stream_t *stream)
{
    int32_t growth = h2_upload_initial_window(conn) - stream->initial_window_bytes;
    return nghttp2_session_get_stream_effective_local_window_size(conn->session, stream->id) -
           nghttp2_session_get_stream_effective_recv_data_length(conn->session, stream->id) -
           (growth > 0 ? growth : 0);
}

void h2_upload_forget(h2_conn_t *conn, h2_stream_t *stream)
{
    conn->upload.stream_count -= stream->is_uploading;
    stream->is_uploading = false;
}

int h2_upload_refill(h2_conn_t *conn, h2_stream_t *stream)
{
    h2_upload_t *upload = &conn->upload;
    if (h2_upload_is_waiting(stream)) {
        return 0;
    }
    stream->is_uploading = stream->is_in_body;
    upload->stream_count += stream->is_uploading;
    uint32_t share = upload->window_bytes / (upload->stream_count ? upload->stream_count : 1);
    share = share < SHARE_BYTES_MIN ? SHARE_BYTES_MIN : share;
    share = share > LIMIT_STREAM_WINDOW_BYTES ? LIMIT_STREAM_WINDOW_BYTES : share;
    int32_t left = window_left(conn, stream);
    if (left > (int32_t)share / 2) {
        return 0;
    }
    return nghttp2_submit_window_update(conn->session, NGHTTP2_FLAG_NONE, stream->id,
                                        (int32_t)share - left);
}

static int reopen_window(h2_conn_t *conn, h2_stream_t *stream)
{
    h2_upload_forget(conn, stream);
    return stream->remote_closed || stream->answered ? 0 : h2_upload_refill(conn, stream);
}

/* A narrower initial window also closes the windows of open streams, and only their next DATA would reopen them.
 * gun 1.3 ignores this change too, so a window that is too small for its next frame is reopened as well. */
int h2_upload_acknowledged(h2_conn_t *conn)
{
    h2_upload_t *upload = &conn->upload;
    upload->acknowledged_us = upload->acknowledged_us ? upload->acknowledged_us : conn->now_us;
    int rc = 0;
    h2_stream_t *stream = NULL;
    for (int32_t index = 0; rc == 0 && (stream = h2_stream_next(conn, &index));) {
        rc = window_left(conn, stream) < SHARE_BYTES_MIN ? reopen_window(conn, stream) : 0;
    }
    return rc;
}

/* ---- grants ---- */

bool h2_upload_is_waiting(const h2_stream_t *stream)
{
    return stream->links[LINK_GRANT].list != NULL;
}

static bool ask_for_grant(h2_conn_t *conn, const h2_stream_t *stream)
{
    intake_request_t request = {.bytes = stream->grant_bytes,
                                .token = stream->exchange ? h2_exchange_token(stream)
                                                          : h2_stream_token(stream),
                                .common_name = stream->is_by_proxy ? NULL : conn->conn.common_name};
    return intake_grant(calls_intake(conn->env->calls), conn->env->api, &conn->conn, request,
                        conn->now_us);
}

bool h2_upload_begin(h2_conn_t *conn, h2_stream_t *stream, size_t bytes)
{
    stream->grant_bytes = bytes;
    if (!conn->upload.waiting.first && ask_for_grant(conn, stream)) {
        return true;
    }
    h2_list_append(&conn->upload.waiting, stream, 0);
    keep_window_narrow(conn);
    return false;
}

void h2_upload_end(h2_conn_t *conn, h2_stream_t *stream)
{
    if (stream->grant_bytes == 0) {
        return;
    }
    intake_t *intake = calls_intake(conn->env->calls);
    if (h2_upload_is_waiting(stream)) {
        h2_list_remove(stream, LINK_GRANT);
        /* An exchange may stop needing its grant without any DATA, which would reopen its window. */
        conn->aborted = (stream->exchange && reopen_window(conn, stream) != 0) || conn->aborted;
    } else {
        intake_release(intake, &conn->conn, stream->grant_bytes);
    }
    stream->grant_bytes = 0;
    if (conn->upload.waiting.first) {
        calls_mark_dirty(conn->env->calls, &conn->conn);
    } else {
        intake_withdraw(intake, &conn->conn);
    }
}

/* Requests that are already complete go to the request core here, so one turn takes only a few. */
void h2_upload_admit(h2_conn_t *conn)
{
    size_t admitted_bytes = 0;
    h2_stream_t *stream = NULL;
    while ((stream = conn->upload.waiting.first) && admitted_bytes < LIMIT_STREAM_WINDOW_BYTES) {
        if (!ask_for_grant(conn, stream)) {
            api_error_t error = intake_check_wait(calls_intake(conn->env->calls), &conn->conn,
                                                  stream->grant_bytes, conn->now_us);
            if (error) {
                h2_request_refuse(conn, stream, error);
            }
            return;
        }
        admitted_bytes += stream->grant_bytes;
        h2_list_remove(stream, LINK_GRANT);
        keep_window_narrow(conn);
        conn->upload.busy_until_us = conn->now_us + LIMIT_REQUEST_US;
        h2_upload_restart_timer(conn, stream);
        if (!stream->exchange) {
            h2_request_granted(conn, stream);
        } else if (stream->remote_closed) {
            h2_exchange_end(conn, stream);
        }
        conn->aborted = reopen_window(conn, stream) != 0 || conn->aborted;
        calls_mark_dirty(conn->env->calls, &conn->conn);
    }
}

/* ---- timeouts ---- */

void h2_upload_restart_timer(h2_conn_t *conn, h2_stream_t *stream)
{
    h2_list_remove(stream, LINK_REQUEST);
    h2_list_append(&conn->requests, stream, conn->now_us + LIMIT_REQUEST_US);
}

bool h2_upload_extend(h2_conn_t *conn, h2_stream_t *stream)
{
    /* A connection that only waits for grants may not be read at all (intake_must_pause). */
    bool is_our_delay = h2_upload_is_waiting(stream) ||
                        (conn->upload.waiting.first && conn->conn.intake.granted_bytes == 0);
    if (!is_our_delay && (conn->now_us >= conn->upload.busy_until_us || stream->answered ||
                          stream->extensions == LIMIT_REQUEST_EXTENSIONS)) {
        return false;
    }
    stream->extensions += !is_our_delay;
    h2_upload_restart_timer(conn, stream);
    return true;
}
