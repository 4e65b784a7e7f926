/* An answer is HEADERS, DATA and trailers, or HEADERS alone when there is no message. A unary
 * answer is given to nghttp2 when it is complete, so that its frames leave together; a stream's
 * headers leave with its first message, and those of a message in parts with its first part. */
#include "actors/gateway/grpc/h2_private.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/limits.h"

enum { FRAME_HEADER_BYTES = 9 };

/* Constant text on both sides: nghttp2 need not copy it. */
#define NV_CONST(key, val)                                                                         \
    (nghttp2_nv)                                                                                   \
    {                                                                                              \
        .name = (uint8_t *)(uintptr_t)(key), .value = (uint8_t *)(uintptr_t)(val),                 \
        .namelen = sizeof(key) - 1, .valuelen = strlen(val),                                       \
        .flags = NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE                      \
    }

static const char *code_text(grpc_code_t code)
{
    static const char *const texts[] = {"0", "1",  "2",  "3",  "4",  "5",  "6",  "7", "8",
                                        "9", "10", "11", "12", "13", "14", "15", "16"};
    assert((unsigned)code < sizeof texts / sizeof texts[0]);
    return texts[code];
}

/* grpc-status and grpc-message. Like etcd, send the second even if it is empty: Erlang's eetcd recognizes trailers only
 * by exactly these two fields. The text lives in scratch, which nghttp2 copies from. */
static void status_fields(h2_conn_t *conn, nghttp2_nv fields[2], grpc_code_t code, slice_t text)
{
    fields[0] = NV_CONST("grpc-status", code_text(code));
    fields[1] = NV_CONST("grpc-message", "");
    if (text.len == 0) {
        return;
    }
    if (text.len > LIMIT_STATUS_TEXT_BYTES) {
        text.len = LIMIT_STATUS_TEXT_BYTES;
    }
    buf_clear(&conn->scratch);
    grpc_message_encode(&conn->scratch, text);
    fields[1].value = conn->scratch.data;
    fields[1].valuelen = conn->scratch.len;
    fields[1].flags = NGHTTP2_NV_FLAG_NO_COPY_NAME;
}

/* nghttp2 refuses frames for a stream only when it is being closed anyway: make sure that it is. */
static void check_submitted(h2_conn_t *conn, const h2_stream_t *stream, int rc)
{
    if (rc != 0) {
        h2_reset(conn, stream->id, NGHTTP2_INTERNAL_ERROR);
    }
}

/* grpc-go ignores the trailers after an incomplete message, and reports Internal ("unexpected EOF"). The two statuses
 * that clients act on are therefore sent as resets. Returns false if the status must go into trailers.
 *
 * CANCEL means DeadlineExceeded to a client whose deadline has passed. Any earlier, clientv3 would repeat the call.
 * REFUSED_STREAM means Unavailable, and lets clients repeat the call (RFC 9113 section 8.7). That is safe because
 * api_finish reports every failure of an applied write as Unknown. */
static bool reset_if_incomplete(h2_conn_t *conn, const h2_stream_t *stream)
{
    if (stream->missing_bytes == 0 || !stream->submitted) {
        return false;
    }
    bool is_late = stream->code == GRPC_DEADLINE_EXCEEDED || stream->deadline_us <= conn->now_us;
    if (!is_late && stream->code != GRPC_UNAVAILABLE) {
        return false;
    }
    h2_reset(conn, stream->id, is_late ? NGHTTP2_CANCEL : NGHTTP2_REFUSED_STREAM);
    return true;
}

static void submit_trailers(h2_conn_t *conn, h2_stream_t *stream)
{
    if (reset_if_incomplete(conn, stream)) { /* conn->now_us has advanced since the call ended */
        return;
    }
    nghttp2_nv fields[2];
    slice_t text = stream->text ? slice_str(stream->text) : slice("", 0);
    status_fields(conn, fields, stream->code, text);
    int rc = nghttp2_submit_trailer(conn->session, stream->id, fields, 2);
    check_submitted(conn, stream, rc);
    free(stream->text);
    stream->text = NULL;
}

/* How much of the queue goes into the next DATA frame; the bytes are copied by send_data. As with etcd, each message
 * starts a new frame, because Erlang's eetcd decodes only one message per frame. */
static ssize_t read_queue(nghttp2_session *session, int32_t id, uint8_t *buf, size_t len,
                          uint32_t *flags, nghttp2_data_source *source, void *user_data)
{
    (void)session;
    (void)id;
    (void)buf;
    h2_conn_t *conn = user_data;
    h2_stream_t *stream = source->ptr;
    if (stream->unsent_bytes == 0 && !stream->answered) {
        stream->deferred = true;
        return NGHTTP2_ERR_DEFERRED;
    }
    size_t taken = h2_queue_message_bytes(stream, len);
    if (!h2_turn_take(conn, stream, stream->unsent_bytes, taken, len)) {
        return NGHTTP2_ERR_DEFERRED;
    }
    if (taken > 0) {
        *flags |= NGHTTP2_DATA_FLAG_NO_COPY;
    }
    if (taken == stream->unsent_bytes && stream->answered) {
        *flags |= NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
        submit_trailers(conn, stream);
    }
    return (ssize_t)taken;
}

int h2_response_send_data(nghttp2_session *session, nghttp2_frame *frame, const uint8_t *header,
                          size_t len, nghttp2_data_source *source, void *user_data)
{
    (void)session;
    (void)frame;
    h2_conn_t *conn = user_data;
    h2_stream_t *stream = source->ptr;
    conn->turns.last_data_us = conn->now_us;
    buf_t *out = byte_queue_end(&conn->out);
    uint8_t *room = buf_reserve(out, FRAME_HEADER_BYTES + len);
    memcpy(room, header, FRAME_HEADER_BYTES);
    buf_advance(out, FRAME_HEADER_BYTES + len);
    stream->answer_sent = true;
    if (stream->exchange) {
        h2_exchange_copy(conn, stream, room + FRAME_HEADER_BYTES, len);
        return 0;
    }
    size_t message_bytes = h2_queue_copy(conn, stream, room + FRAME_HEADER_BYTES, len);
    if (stream->call && message_bytes > 0) {
        calls_touch(conn->env->calls);
        api_call_sent(conn->env->api, stream->call, message_bytes);
    }
    return 0;
}

static void submit_response(h2_conn_t *conn, h2_stream_t *stream)
{
    nghttp2_nv fields[2] = {NV_CONST(":status", "200"),
                            NV_CONST("content-type", "application/grpc")};
    nghttp2_data_provider provider = {.source.ptr = stream, .read_callback = read_queue};
    int rc = nghttp2_submit_response(conn->session, stream->id, fields, 2, &provider);
    check_submitted(conn, stream, rc);
    stream->submitted = true;
}

static void submit_status_only(h2_conn_t *conn, h2_stream_t *stream, const char *http_status,
                               slice_t text)
{
    nghttp2_nv fields[4] = {NV_CONST(":status", http_status),
                            NV_CONST("content-type", "application/grpc")};
    status_fields(conn, fields + 2, stream->code, text);
    int rc = nghttp2_submit_response(conn->session, stream->id, fields, 4, NULL);
    check_submitted(conn, stream, rc);
    stream->submitted = true;
}

static void resume(h2_conn_t *conn, h2_stream_t *stream)
{
    if (stream->deferred) {
        stream->deferred = false;
        check_submitted(conn, stream, nghttp2_session_resume_data(conn->session, stream->id));
    }
}

void h2_response_message(h2_conn_t *conn, h2_stream_t *stream, bytes_t **message_p)
{
    assert(!stream->answered);
    assert(stream->missing_bytes == 0);
    h2_piece_t piece = {.bytes = bytes_take(message_p), .prefix_bytes = GRPC_PREFIX_BYTES};
    piece.message_len = (uint32_t)bytes_len(piece.bytes);
    h2_queue_put(conn, stream, piece);
    if (stream->submitted) {
        resume(conn, stream);
    } else if (!h2_is_unary(stream)) {
        submit_response(conn, stream);
    }
}

bool h2_response_begin_parts(h2_stream_t *stream, size_t len)
{
    assert(stream->missing_bytes == 0);
    if (len == 0 || len > UINT32_MAX) {
        return false;
    }
    stream->parts_len = stream->missing_bytes = len;
    return true;
}

void h2_response_part(h2_conn_t *conn, h2_stream_t *stream, bytes_t **part_p)
{
    size_t len = bytes_len(*part_p);
    assert(len <= stream->missing_bytes);
    if (len == 0) {
        bytes_unref(part_p);
        return;
    }
    response_ends_add(&stream->parts, bytes_slice(*part_p));
    bool is_first = stream->missing_bytes == stream->parts_len;
    stream->missing_bytes -= len;
    h2_queue_put(conn, stream,
                 (h2_piece_t){.bytes = bytes_take(part_p),
                              .message_len = (uint32_t)stream->parts_len,
                              .prefix_bytes = is_first ? GRPC_PREFIX_BYTES : 0});
    if (stream->submitted) {
        resume(conn, stream);
    } else {
        submit_response(conn, stream);
    }
}

static void finish(h2_conn_t *conn, h2_stream_t *stream, const char *http_status, grpc_code_t code,
                   slice_t text)
{
    assert(!stream->answered);
    stream->answered = true;
    stream->code = code;
    h2_list_remove(stream, LINK_REQUEST);
    h2_request_discard(conn, stream);
    h2_backlog_set(conn, stream, stream->unsent_bytes);
    assert(stream->missing_bytes == 0 || code != GRPC_OK);
    if (reset_if_incomplete(conn, stream)) {
        return;
    }
    if (!stream->submitted && stream->unsent_bytes == 0) {
        submit_status_only(conn, stream, http_status, text);
        return;
    }
    if (text.len > 0) {
        stream->text = xstrndup(text.data, text.len);
    }
    if (stream->submitted) {
        resume(conn, stream);
    } else {
        submit_response(conn, stream);
    }
}

/* The response to a unary call is still in the queue, unless it came in parts. */
static void tell_if_slow(const h2_conn_t *conn, h2_stream_t *stream, grpc_code_t code)
{
    completed_call_t call = {.method = stream->method, .request = bytes_slice(stream->asked)};
    if (stream->parts_len > 0) {
        call.parts = code == GRPC_OK ? &stream->parts : NULL;
    } else if (stream->queue_count > 0) {
        call.response = bytes_slice(stream->queue[stream->queue_first].bytes);
    }
    conn_tell_if_slow(conn->env, &conn->conn, &call, stream->asked_us, conn->now_us);
    bytes_unref(&stream->asked);
}

void h2_response_finish(h2_conn_t *conn, h2_stream_t *stream, grpc_code_t code, slice_t text)
{
    uint64_t call = stream->call;
    assert(call);
    if (stream->asked) {
        tell_if_slow(conn, stream, code);
    }
    stream->call = 0;
    calls_close(conn->env->calls, call);
    finish(conn, stream, "200", code, text);
}

void h2_response_fail(h2_conn_t *conn, h2_stream_t *stream, grpc_code_t code, slice_t text)
{
    h2_response_refuse(conn, stream, "200", code, text);
}

void h2_response_refuse(h2_conn_t *conn, h2_stream_t *stream, const char *http_status,
                        grpc_code_t code, slice_t text)
{
    uint64_t call = stream->call;
    if (call) {
        stream->call = 0;
        calls_close(conn->env->calls, call);
        api_call_cancel(conn->env->api, call);
    }
    finish(conn, stream, http_status, code, text);
}
