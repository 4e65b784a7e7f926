/* The connection as conn.h wants it: bytes through the session, the output buffer, time-outs, drain.
 * nghttp2 never sees the socket: bytes in by mem_recv, bytes out by mem_send. */
#include "actors/gateway/grpc/h2_private.h"

#include <assert.h>
#include <stdlib.h>

#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/limits.h"

static uint64_t us_after(uint64_t time_us, uint64_t span_us)
{
    return span_us > DEADLINE_NONE - time_us ? DEADLINE_NONE : time_us + span_us;
}

static const conn_ops_t h2_ops;

/* gRPC libraries use a connection only after they have received the server's SETTINGS. Withholding them from a member
 * that is catching up makes clients choose their other endpoints, as they do with etcd. A client that sends a request
 * anyway is served. If no leader has reached the member, or the whole cluster waits, operators may connect, so that
 * they can ask for its status. */
static bool should_withhold_settings(const h2_conn_t *conn)
{
    api_status_t status = api_status(conn->env->api);
    /* On a slow link, the leader times out between large appends. Entry 1 is written at bootstrap. */
    bool was_reached = status.leader != 0 || status.applied_index > 1;
    bool expects_leader = conn->now_us < status.joining_since_us + LIMIT_JOIN_LEADER_WAIT_US;
    return status.is_joining && !status.is_restoring && (was_reached || expects_leader) &&
           !conn->used && !conn->draining && !conn->failed;
}

conn_t *h2_conn_new(const conn_env_t *env, const http_site_t *site, uint64_t now_us)
{
    h2_conn_t *conn = xcalloc(1, sizeof *conn);
    conn->conn.ops = &h2_ops;
    conn->conn.id = calls_next_connection_id(env->calls);
    conn->env = env;
    conn->site = site;
    conn->now_us = conn->created_us = conn->last_input_us = conn->last_written_us = now_us;
    conn->free_first = -1;
    conn->requests.link = conn->held.link = LINK_REQUEST;
    conn->upload.waiting.link = LINK_GRANT;
    conn->turns.small.link = conn->turns.large.link = LINK_TURN;
    conn->sending_unary.link = conn->sending_stream.link = LINK_SENDING;
    conn->is_withheld = should_withhold_settings(conn);
    h2_session_open(conn);
    return &conn->conn;
}

static void h2_destroy(conn_t **self_p)
{
    h2_conn_t *conn = (h2_conn_t *)*self_p;
    *self_p = NULL;
    if (!conn) {
        return;
    }
    h2_streams_deinit(conn);
    calls_clear_dirty(conn->env->calls,
                      &conn->conn); /* a route may have woken it with its last words */
    h2_headers_reset(&conn->headers);
    http_fields_deinit(&conn->fields);
    nghttp2_session_del(conn->session);
    byte_queue_deinit(&conn->out);
    byte_queue_deinit(&conn->unread);
    buf_deinit(&conn->reason);
    buf_deinit(&conn->text);
    buf_deinit(&conn->scratch);
    free(conn);
}

/* ---- bytes ---- */

/* nghttp2 gave up: say why, if that is still possible. */
static void session_broken(h2_conn_t *conn, ssize_t error)
{
    bool flood = error == NGHTTP2_ERR_FLOODED || error == NGHTTP2_ERR_TOO_MANY_CONTINUATIONS;
    conn->failed = true;
    h2_blame_client(conn, nghttp2_strerror((int)error));
    int rc = nghttp2_session_terminate_session(conn->session, flood ? NGHTTP2_ENHANCE_YOUR_CALM
                                                                    : NGHTTP2_PROTOCOL_ERROR);
    conn->aborted = rc != 0;
}

/* Feeds nghttp2, and returns how many bytes it has taken. That is fewer than all only after a pause or a failure. */
static size_t receive(h2_conn_t *conn, slice_t bytes)
{
    conn->is_paused = false;
    conn->inflated_bytes = 0;
    ssize_t taken = nghttp2_session_mem_recv(conn->session, bytes.data, bytes.len);
    int rc = taken < 0 ? (int)taken : 0;
    if (!conn->failed && rc == 0 && conn->received_bytes > 0) {
        h2_upload_received(conn, conn->received_bytes);
        rc = nghttp2_session_consume_connection(conn->session, conn->received_bytes);
        conn->received_bytes = 0;
    }
    if (!conn->failed && rc < 0) {
        session_broken(conn, rc);
    }
    conn->is_paused = conn->is_paused && !conn->failed;
    return conn->failed ? 0 : (size_t)taken;
}

/* nghttp2 must be called even if no bytes are left: it has not finished the frame at which it paused. */
static void resume_input(h2_conn_t *conn)
{
    bool is_empty = byte_queue_len(&conn->unread) == 0;
    size_t taken = receive(conn, is_empty ? slice("", 0) : byte_queue_slice(&conn->unread));
    byte_queue_take(&conn->unread, taken);
    if (!conn->is_paused) {
        byte_queue_deinit(&conn->unread);
    }
}

static int h2_input(conn_t *self, slice_t bytes, uint64_t now_us)
{
    h2_conn_t *conn = (h2_conn_t *)self;
    conn->now_us = conn->last_input_us = now_us;
    conn->ping_sent_us = 0;
    if (conn->failed) {
        return 1;
    }
    metrics_add(conn->env->metrics, METRIC_CLIENT_RECEIVED, bytes.len);
    conn->input_bytes += bytes.len;
    h2_backlog_release(conn);
    size_t taken = conn->is_paused ? 0 : receive(conn, bytes);
    if (conn->is_paused) {
        byte_queue_append(&conn->unread, bytes.data + taken, bytes.len - taken);
    }
    return conn->failed;
}

/* h2_turns.c decides how much DATA goes into the buffer. Other frames, such as PING acks, need not wait for that. */
static void produce(h2_conn_t *conn)
{
    enum { OTHER_FRAMES_BYTES = 32768 };
    while (byte_queue_len(&conn->out) < LIMIT_OUTPUT_BYTES + OTHER_FRAMES_BYTES) {
        const uint8_t *data = NULL;
        ssize_t len = nghttp2_session_mem_send(conn->session, &data);
        if (len < 0) {
            conn->aborted = true;
            return;
        }
        if (len > 0) {
            byte_queue_append(&conn->out, data, (size_t)len);
        } else if (!h2_turn_give(conn)) {
            return;
        }
    }
}

static slice_t h2_output(conn_t *self, uint64_t now_us)
{
    h2_conn_t *conn = (h2_conn_t *)self;
    conn->now_us = now_us;
    conn->is_withheld = conn->is_withheld && should_withhold_settings(conn);
    if (conn->aborted || conn->is_withheld) {
        return slice(NULL, 0);
    }
    if (byte_queue_len(&conn->out) == 0) {
        conn->last_written_us = now_us; /* the socket owes us nothing */
    }
    if (conn->upload.waiting.first) {
        h2_upload_admit(conn);
    }
    if (conn->exchange_count) {
        h2_exchanges_run(conn);
    }
    if (!conn->flushed) {
        produce(conn);
        conn->flushed = conn->failed;
    }
    conn->is_held_back = intake_must_pause(calls_intake(conn->env->calls), self);
    if (conn->aborted) {
        return slice(NULL, 0);
    }
    return byte_queue_slice(&conn->out);
}

static void h2_written(conn_t *self, size_t len)
{
    h2_conn_t *conn = (h2_conn_t *)self;
    byte_queue_take(&conn->out, len);
    conn->last_written_us = conn->now_us;
    conn->input_bytes = 0;
    if (conn->page_bytes > 0) {
        size_t of_pages = conn->page_bytes < len ? conn->page_bytes : len;
        conn->page_bytes -= of_pages;
        len -= of_pages;
    }
    metrics_add(conn->env->metrics, METRIC_CLIENT_SENT, len);
}

/* Back-pressure through the socket, but only while the socket is what holds us up: when it is the
 * peer's flow-control windows, its WINDOW_UPDATEs must be read. A client that reads slowly
 * may send a little after each write, so that its keepalives and small requests get through. */
static bool h2_want_input(const conn_t *self)
{
    const h2_conn_t *conn = (const h2_conn_t *)self;
    return !conn->failed && !conn->is_paused &&
           !intake_must_pause(calls_intake(conn->env->calls), self) &&
           (byte_queue_len(&conn->out) == 0 || conn->input_bytes < LIMIT_OUTPUT_BYTES ||
            !(conn->is_backlogged || memory_is_tight(conn->env->memory)));
}

static size_t h2_trim(conn_t *self)
{
    enum { FRAME_BYTES = 1024 }; /* a frame that nghttp2 has queued, with its stream */
    h2_conn_t *conn = (h2_conn_t *)self;
    h2_streams_trim(conn);
    h2_backlog_update(conn);
    return conn_trim_queue(&conn->out) + conn->backlog_bytes + h2_exchanges_trim(conn) +
           FRAME_BYTES * nghttp2_session_get_outbound_queue_size(conn->session);
}

static bool h2_finished(const conn_t *self)
{
    const h2_conn_t *conn = (const h2_conn_t *)self;
    return conn->aborted || conn->failed ||
           (!nghttp2_session_want_read(conn->session) &&
            !nghttp2_session_want_write(conn->session));
}

/* ---- answers ---- */

static void h2_message(conn_t *self, int32_t stream, bytes_t **message_p)
{
    h2_conn_t *conn = (h2_conn_t *)self;
    h2_response_message(conn, h2_stream_at(conn, stream), message_p);
}

static bool h2_begin_parts(conn_t *self, int32_t stream, size_t len)
{
    return h2_response_begin_parts(h2_stream_at((h2_conn_t *)self, stream), len);
}

static void h2_part(conn_t *self, int32_t stream, bytes_t **part_p)
{
    h2_conn_t *conn = (h2_conn_t *)self;
    h2_response_part(conn, h2_stream_at(conn, stream), part_p);
}

static bool is_key_refusal(const char *text)
{
    return strcmp(text, api_error_text(API_CREDENTIAL_REFUSED)) == 0 ||
           strcmp(text, api_error_text(API_CREDENTIAL_EXPIRED)) == 0;
}

/* A connection whose key has stopped being valid is being closed, and its client may have a new key for the next one.
 * clientv3 repeats a watch or a range after UNAVAILABLE, but not after UNAUTHENTICATED. It resumes keepalives after any
 * error. Other calls keep their code, by which `quoralctl elect --listen` tells a revocation from a restore. */
static void h2_finish(conn_t *self, int32_t stream, grpc_code_t code, const char *text)
{
    h2_conn_t *conn = (h2_conn_t *)self;
    if (code == GRPC_UNAUTHENTICATED && self->had_valid_key && text && is_key_refusal(text)) {
        method_t method = h2_stream_at(conn, stream)->method;
        code = method == METHOD_WATCH || method == METHOD_RANGE ? GRPC_UNAVAILABLE : code;
    }
    h2_response_finish(conn, h2_stream_at(conn, stream), code, slice_str(text ? text : ""));
}

/* ---- time ---- */

static uint64_t list_deadline(const h2_list_t *list)
{
    return list->first ? list->first->links[list->link].deadline_us : DEADLINE_NONE;
}

/* When the client must have said or taken something, at the latest. */
static uint64_t silence_deadline(const h2_conn_t *conn)
{
    uint64_t at = DEADLINE_NONE;
    if (!conn->settings_received) {
        at = conn->created_us + LIMIT_HANDSHAKE_US;
    }
    if (byte_queue_len(&conn->out) > 0) {
        at = earlier(at, conn->last_written_us + LIMIT_SOCKET_STALL_US);
    }
    if (conn->ping_sent_us && !conn->is_held_back) {
        at = earlier(at, us_after(conn->ping_sent_us, conn->env->keepalive_timeout_us));
    }
    return at;
}

/* Which part of silence_deadline() has passed. */
static const char *silence_reason(const h2_conn_t *conn)
{
    if (!conn->settings_received) {
        return "the client did not complete the HTTP/2 handshake in time";
    }
    bool is_stalled = byte_queue_len(&conn->out) > 0 &&
                      conn->last_written_us + LIMIT_SOCKET_STALL_US <= conn->now_us;
    return is_stalled ? CONN_REASON_NOT_READING : "the client did not answer a keepalive ping";
}

/* Ended in good order: the client may make its first call at this very moment. */
static uint64_t unused_deadline(const h2_conn_t *conn)
{
    return conn->used || conn->draining ? DEADLINE_NONE : conn->created_us + LIMIT_UNUSED_US;
}

/* The client's own pings get no reply while its socket is not read. gRPC libraries accept any frame as a sign of life,
 * so frequent pings from this side keep them connected. */
static uint64_t keepalive_deadline(const h2_conn_t *conn)
{
    enum { HELD_BACK_PING_US = 1000000 };
    if (conn->is_held_back) {
        return conn->last_input_us + HELD_BACK_PING_US;
    }
    if (conn->ping_sent_us || conn->env->keepalive_interval_us == 0) {
        return DEADLINE_NONE;
    }
    return us_after(conn->last_input_us, conn->env->keepalive_interval_us);
}

static uint64_t h2_deadline(const conn_t *self)
{
    const h2_conn_t *conn = (const h2_conn_t *)self;
    if (conn->is_paused || h2_backlog_can_release(conn)) {
        return 0;
    }
    uint64_t at = earlier(silence_deadline(conn), keepalive_deadline(conn));
    at = earlier(at, unused_deadline(conn));
    if (conn->is_withheld) {
        enum { RECHECK_US = 20000 };
        at = earlier(at, conn->now_us + RECHECK_US);
    }
    at = earlier(at, list_deadline(&conn->requests));
    at = earlier(at, list_deadline(&conn->sending_unary));
    at = earlier(at, list_deadline(&conn->sending_stream));
    if (conn->exchange_count) {
        at = earlier(at, h2_exchanges_deadline(conn));
    }
    return conn->draining && !conn->drained ? earlier(at, conn->drain_us) : at;
}

/* Drops responses that the client does not read. After CANCEL, clientv3 repeats a unary call, even a write, and
 * abandons a watch. So only a range gets that code; after INTERNAL_ERROR, a write fails and a watch resumes.
 * A stream is not stalled while it waits for its turn and others send, or while its WINDOW_UPDATE cannot be read. */
static void reset_stalled(h2_conn_t *conn, h2_list_t *list, uint64_t timeout_us)
{
    while (list_deadline(list) <= conn->now_us) {
        h2_stream_t *stream = list->first;
        h2_list_remove(stream, list->link);
        bool awaits_turn =
            stream->links[LINK_TURN].list && conn->turns.last_data_us + timeout_us > conn->now_us;
        if (awaits_turn || conn->is_held_back) {
            h2_list_append(list, stream, conn->now_us + timeout_us);
        } else {
            h2_reset(conn, stream->id,
                     stream->method == METHOD_RANGE ? NGHTTP2_CANCEL : NGHTTP2_INTERNAL_ERROR);
        }
    }
}

static void finish_drain(h2_conn_t *conn)
{
    conn->drained = true;
    int rc = nghttp2_submit_goaway(conn->session, NGHTTP2_FLAG_NONE,
                                   nghttp2_session_get_last_proc_stream_id(conn->session),
                                   NGHTTP2_NO_ERROR, NULL, 0);
    conn->aborted = conn->aborted || rc != 0;
}

/* In two steps, so that no call is lost that is on its way: "send no more", then, after a round
 * trip, "this was the last I took". */
static void h2_drain(conn_t *self)
{
    const uint64_t round_trip_max_us = 200000;
    h2_conn_t *conn = (h2_conn_t *)self;
    if (conn->draining || conn->failed) {
        return;
    }
    conn->draining = true;
    conn->drain_us = conn->now_us + round_trip_max_us;
    h2_exchanges_drain(conn);
    int rc = nghttp2_submit_shutdown_notice(conn->session); /* h2_session.c adds the PING */
    conn->aborted = conn->aborted || rc != 0;
}

/* Some libraries do not read an idle connection, so they would not answer the ping. The final GOAWAY tells them which
 * calls they can repeat. */
static void h2_stop(conn_t *self, uint64_t now_us)
{
    h2_conn_t *conn = (h2_conn_t *)self;
    uint64_t used_us = conn->now_us;
    conn->now_us = now_us;
    h2_drain(self);
    if (conn->open_streams == 0) {
        conn->drain_us = earlier(conn->drain_us, used_us + CONN_QUIET_US);
    }
}

static void end_late_request(h2_conn_t *conn, h2_stream_t *stream)
{
    if (h2_upload_extend(conn, stream)) {
        return;
    }
    if (stream->exchange) {
        h2_exchange_timeout(conn, stream);
    } else {
        h2_response_fail(conn, stream, GRPC_DEADLINE_EXCEEDED,
                         slice_str("the request message was not completed in time"));
    }
}

static void h2_timeout(conn_t *self, uint64_t now_us)
{
    h2_conn_t *conn = (h2_conn_t *)self;
    conn->now_us = now_us;
    h2_backlog_release(conn);
    h2_upload_admit(conn);
    if (conn->is_paused) {
        resume_input(conn);
    }
    if (silence_deadline(conn) <= now_us) {
        self->close_reason = self->close_reason ? self->close_reason : silence_reason(conn);
        conn->aborted = true;
        return;
    }
    if (unused_deadline(conn) <= now_us) {
        h2_drain(self);
    }
    if (keepalive_deadline(conn) <= now_us) {
        conn->ping_sent_us = conn->is_held_back ? 0 : now_us;
        conn->last_input_us = conn->is_held_back ? now_us : conn->last_input_us;
        int rc = nghttp2_submit_ping(conn->session, NGHTTP2_FLAG_NONE, NULL);
        conn->aborted = conn->aborted || rc != 0;
    }
    while (list_deadline(&conn->requests) <= now_us) {
        end_late_request(conn, conn->requests.first);
    }
    reset_stalled(conn, &conn->sending_unary, LIMIT_UNARY_STALL_US);
    reset_stalled(conn, &conn->sending_stream, LIMIT_STREAM_STALL_US);
    if (conn->draining && !conn->drained && conn->drain_us <= now_us) {
        finish_drain(conn);
    }
}

static const conn_ops_t h2_ops = {
    .input = h2_input,
    .output = h2_output,
    .written = h2_written,
    .want_input = h2_want_input,
    .finished = h2_finished,
    .message = h2_message,
    .begin_parts = h2_begin_parts,
    .part = h2_part,
    .finish = h2_finish,
    .deadline = h2_deadline,
    .timeout = h2_timeout,
    .trim = h2_trim,
    .drain = h2_drain,
    .stop = h2_stop,
    .destroy = h2_destroy,
};
