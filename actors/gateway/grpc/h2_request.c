/* What is checked, in which order and with which words follows grpc-go's server: operateHeaders,
 * handleStream, recvMsg. A unary call runs as soon as its message is there, whatever the client
 * sends after it; a server stream waits for the client's END_STREAM. */
#include "actors/gateway/grpc/h2_private.h"

#include <assert.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/go_quote.h"
#include "base/utf8.h"
#include "base/xalloc.h"
#include "messages/limits.h"

/* ---- header fields ---- */

slice_t h2_text(nghttp2_rcbuf *rcbuf)
{
    if (!rcbuf) {
        return slice("", 0);
    }
    nghttp2_vec vec = nghttp2_rcbuf_get_buf(rcbuf);
    return slice(vec.base, vec.len);
}

static void keep(nghttp2_rcbuf **place, nghttp2_rcbuf *value)
{
    if (*place) {
        nghttp2_rcbuf_decref(*place);
    }
    nghttp2_rcbuf_incref(value);
    *place = value;
}

void h2_headers_reset(h2_headers_t *headers)
{
    nghttp2_rcbuf *kept[] = {headers->method,   headers->path,         headers->content_type,
                             headers->encoding, headers->timeout,      headers->client_version,
                             headers->token,    headers->authorization};
    for (size_t i = 0; i < sizeof kept / sizeof kept[0]; i++) {
        if (kept[i]) {
            nghttp2_rcbuf_decref(kept[i]);
        }
    }
    *headers = (h2_headers_t){0};
}

static bool is(slice_t name, const char *wanted)
{
    return memcmp(name.data, wanted, name.len) == 0;
}

/* Of those in front of the path, which tells whether it is a call, only ":authority" matters. */
static bool may_be_for_site(slice_t name)
{
    enum { AUTHORITY_BYTES = 10 };
    return name.len == AUTHORITY_BYTES || (name.len > 0 && name.data[0] != ':');
}

int h2_request_header(h2_conn_t *conn, nghttp2_rcbuf *name_buf, nghttp2_rcbuf *value_buf)
{
    enum { FIELD_OVERHEAD_BYTES = 32 }; /* RFC 9113 section 6.5.2 */
    h2_headers_t *headers = &conn->headers;
    slice_t name = h2_text(name_buf);
    slice_t value = h2_text(value_buf);
    headers->bytes += name.len + value.len + FIELD_OVERHEAD_BYTES;
    if (++headers->count > LIMIT_HEADERS || headers->bytes > LIMIT_HEADER_LIST_BYTES) {
        return 1;
    }
    if (!headers->is_call && may_be_for_site(name)) {
        h2_exchange_header(conn, name, value);
    }
    switch (name.len) {
    case 5:
        if (is(name, ":path")) {
            keep(&headers->path, value_buf);
            headers->method_id = method_find((const char *)value.data, value.len);
            headers->is_call = headers->method_id != METHOD_UNKNOWN;
        } else if (is(name, "token") && !headers->token) {
            keep(&headers->token, value_buf);
        }
        break;
    case 7:
        if (is(name, ":method")) {
            keep(&headers->method, value_buf);
        }
        break;
    case 9:
        if (is(name, "hasleader")) {
            headers->has_leader = slice_equal(value, slice_str("true"));
        }
        break;
    case 12:
        if (is(name, "content-type")) {
            keep(&headers->content_type, value_buf);
        } else if (is(name, "grpc-timeout")) {
            keep(&headers->timeout, value_buf);
        }
        break;
    case 13:
        if (is(name, "grpc-encoding")) {
            keep(&headers->encoding, value_buf);
        } else if (is(name, "authorization") && !headers->authorization) {
            keep(&headers->authorization, value_buf);
        }
        break;
    case 18:
        if (is(name, "client-api-version") && !headers->client_version) {
            keep(&headers->client_version, value_buf);
        } else if (is(name, "grpcgateway-accept")) {
            headers->is_by_proxy = true;
        }
        break;
    default: break;
    }
    return 0;
}

/* ---- status texts ---- */

static buf_t *text_begin(h2_conn_t *conn, const char *start)
{
    buf_clear(&conn->text);
    buf_text(&conn->text, start);
    return &conn->text;
}

static void text_add(buf_t *text, const char *more)
{
    buf_text(text, more);
}

/* ---- the beginning of a request ---- */

/* True = answered. */
static bool refuse_timeout(h2_conn_t *conn, h2_stream_t *stream)
{
    uint64_t timeout_us = 0;
    if (!conn->headers.timeout) {
        return false;
    }
    buf_t *text = text_begin(conn, "malformed grpc-timeout: ");
    if (grpc_timeout_parse(h2_text(conn->headers.timeout), &timeout_us, text) == 0) {
        return false;
    }
    h2_response_refuse(conn, stream, "400", GRPC_INTERNAL, buf_slice(text));
    return true;
}

/* For what is no gRPC request at all. True = answered. */
static bool refuse_bad_headers(h2_conn_t *conn, h2_stream_t *stream)
{
    const h2_headers_t *headers = &conn->headers;
    slice_t content_type = h2_text(headers->content_type);
    if (!grpc_is_content_type(content_type)) {
        buf_t *text = text_begin(conn, "invalid gRPC request content-type ");
        buf_go_quoted(text, content_type);
        h2_response_refuse(conn, stream, "415", GRPC_INVALID_ARGUMENT, buf_slice(text));
        return true;
    }
    if (refuse_timeout(conn, stream)) {
        return true;
    }
    slice_t method = h2_text(headers->method);
    if (!slice_equal(method, slice_str("POST"))) {
        buf_t *text = text_begin(conn, "Received a HEADERS frame with :method ");
        buf_go_quoted(text, method);
        text_add(text, " which should be POST");
        h2_response_refuse(conn, stream, "405", GRPC_INTERNAL, buf_slice(text));
        return true;
    }
    return false;
}

static bool service_known(slice_t service)
{
    for (int m = 0; m < METHOD_COUNT; m++) {
        if (slice_equal(service, slice_str(method_info((method_t)m)->service))) {
            return true;
        }
    }
    return false;
}

static void fail_unknown_method(h2_conn_t *conn, h2_stream_t *stream, slice_t path)
{
    const uint8_t *cut = path.len > 1 ? memrchr(path.data + 1, '/', path.len - 1) : NULL;
    if (path.len == 0 || path.data[0] != '/' || !cut) {
        buf_t *text = text_begin(conn, "malformed method name: ");
        buf_go_quoted(text, path);
        h2_response_fail(conn, stream, GRPC_UNIMPLEMENTED, buf_slice(text));
        return;
    }
    slice_t service = slice(path.data + 1, (size_t)(cut - path.data) - 1);
    slice_t method = slice(cut + 1, path.len - service.len - 2);
    buf_t *text = NULL;
    if (service_known(service)) {
        text = text_begin(conn, "unknown method ");
        buf_append(text, method.data, method.len);
        text_add(text, " for service ");
    } else {
        text = text_begin(conn, "unknown service ");
    }
    buf_append(text, service.data, service.len);
    h2_response_fail(conn, stream, GRPC_UNIMPLEMENTED, buf_slice(text));
}

/* DEADLINE_NONE without grpc-timeout; it has been checked before. */
static uint64_t call_deadline(h2_conn_t *conn)
{
    uint64_t timeout_us = UINT64_MAX;
    if (conn->headers.timeout) {
        int rc = grpc_timeout_parse(h2_text(conn->headers.timeout), &timeout_us, &conn->text);
        assert(rc == 0);
    }
    return timeout_us > DEADLINE_NONE - 1 - conn->now_us ? DEADLINE_NONE
                                                         : conn->now_us + timeout_us;
}

static void begin_call(h2_conn_t *conn, h2_stream_t *stream)
{
    uint64_t deadline_us = stream->deadline_us = call_deadline(conn);
    if (deadline_us <= conn->now_us) {
        h2_response_fail(conn, stream, GRPC_DEADLINE_EXCEEDED,
                         slice_str(api_error_text(API_DEADLINE_EXCEEDED)));
        return;
    }
    slice_t version = h2_text(conn->headers.client_version);
    if (!utf8_is_valid(version)) {
        h2_response_fail(conn, stream, GRPC_INVALID_ARGUMENT,
                         slice_str(api_error_text(API_INVALID_CLIENT_API_VERSION)));
        return;
    }
    stream->call = calls_open(conn->env->calls, &conn->conn, stream->index);
    if (stream->call == 0) { /* clients try again later, or elsewhere */
        stream->answered = true;
        h2_reset(conn, stream->id, NGHTTP2_REFUSED_STREAM);
        return;
    }
    if (method_info(stream->method)->type != RPC_BIDI_STREAM) {
        h2_list_append(&conn->requests, stream, conn->now_us + LIMIT_REQUEST_US);
    }
    if (conn->headers.token || conn->headers.authorization) {
        keep(&stream->token,
             conn->headers.token ? conn->headers.token : conn->headers.authorization);
    }
    stream->is_by_proxy = conn->headers.is_by_proxy;
    intake_note_call(&conn->conn, stream->method);
    api_call_t info = {.method = stream->method,
                       .deadline_us = deadline_us,
                       .flags =
                           CALL_TIMES_UPLOAD | (conn->headers.has_leader ? CALL_REQUIRE_LEADER : 0),
                       .client_version = conn->headers.client_version ? version : slice(NULL, 0),
                       .token = h2_stream_token(stream),
                       .common_name = stream->is_by_proxy ? NULL : conn->conn.common_name,
                       .connection = conn->conn.id};
    api_call_begin(conn->env->api, stream->call, &info, conn->now_us);
}

/* What names no call, and does not say that it is gRPC, gets the same pages as over HTTP/1.1. */
static bool is_for_site(const h2_conn_t *conn)
{
    return !conn->headers.is_call && conn->site &&
           !grpc_is_content_type(h2_text(conn->headers.content_type));
}

void h2_request_begin(h2_conn_t *conn, int32_t id, bool ended)
{
    conn->used = true;
    h2_stream_t *stream = h2_stream_new(conn, id);
    nghttp2_session_set_stream_user_data(conn->session, id, stream);
    stream->remote_closed = ended;
    if (is_for_site(conn)) {
        h2_exchange_begin(conn, stream, ended);
        return;
    }
    if (refuse_bad_headers(conn, stream)) {
        return;
    }
    if (conn->site && conn->site->is_http_only) {
        h2_response_fail(conn, stream, GRPC_UNIMPLEMENTED,
                         slice_str("this port serves only HTTP, not gRPC"));
        return;
    }
    if (!conn->headers.is_call) {
        fail_unknown_method(conn, stream, h2_text(conn->headers.path));
        return;
    }
    stream->method = conn->headers.method_id;
    slice_t encoding = h2_text(conn->headers.encoding);
    stream->accepts_gzip = encoding.len > 0 && slice_equal(encoding, slice_str("gzip"));
    if (encoding.len > 0 && !stream->accepts_gzip &&
        !slice_equal(encoding, slice_str("identity"))) {
        buf_t *text = text_begin(conn, "grpc: Decompressor is not installed for grpc-encoding ");
        buf_go_quoted(text, encoding);
        h2_response_fail(conn, stream, GRPC_UNIMPLEMENTED, buf_slice(text));
        return;
    }
    begin_call(conn, stream);
    if (ended && !stream->answered) {
        h2_request_end(conn, stream);
    }
}

/* ---- messages ---- */

static void refund(h2_conn_t *conn, h2_stream_t *stream)
{
    intake_refund(calls_intake(conn->env->calls), &conn->conn, stream->charged_bytes);
    stream->charged_bytes = 0;
}

/* False = the memory for requests is used up, and the call has failed. */
static bool charge(h2_conn_t *conn, h2_stream_t *stream, size_t bytes)
{
    if (!intake_charge(calls_intake(conn->env->calls), &conn->conn, bytes)) {
        h2_response_fail(conn, stream, GRPC_RESOURCE_EXHAUSTED,
                         slice_str(api_error_text(API_TOO_MANY_REQUESTS)));
        return false;
    }
    stream->charged_bytes += bytes;
    return true;
}

void h2_request_discard(h2_conn_t *conn, h2_stream_t *stream)
{
    bytes_unref(&stream->request);
    if (stream->charged_bytes > 0 || stream->grant_bytes > 0) {
        refund(conn, stream);
        h2_upload_end(conn, stream);
        buf_deinit(&stream->early);
    }
}

bool h2_request_keep(h2_conn_t *conn, h2_stream_t *stream)
{
    refund(conn, stream);
    return charge(conn, stream, bytes_len(stream->request));
}

/* The request core may answer, and so end the call, within each of these. */
void h2_request_deliver(h2_conn_t *conn, h2_stream_t *stream)
{
    if (stream->charged_bytes) {
        refund(conn, stream);
    }
    bytes_t *message = bytes_take(&stream->request);
    if (conn->env->slow.report && h2_is_unary(stream)) {
        stream->asked = bytes_ref(message);
        stream->asked_us = conn->now_us;
    }
    api_call_message(conn->env->api, stream->call, &message, conn->now_us);
    if (stream->call && method_info(stream->method)->type != RPC_BIDI_STREAM) {
        api_call_half_close(conn->env->api, stream->call, conn->now_us);
    }
}

static void deliver_or_hold(h2_conn_t *conn, h2_stream_t *stream)
{
    h2_list_remove(stream, LINK_REQUEST);
    h2_backlog_submit(conn, stream);
}

/* What the prefix announces cannot be taken. */
static void fail_receive(h2_conn_t *conn, h2_stream_t *stream, grpc_code_t code, const char *text)
{
    rpc_metrics_receive_failed(conn->env->metrics, stream->method);
    h2_response_fail(conn, stream, code, slice_str(text));
}

static size_t message_bytes_max(const h2_conn_t *conn, const h2_stream_t *stream)
{
    size_t bytes = conn->env->max_message_bytes;
    return stream->method == METHOD_NATIVE_RESTORE && bytes < LIMIT_RESTORE_BYTES
               ? LIMIT_RESTORE_BYTES
               : bytes;
}

/* Replaces the message with its decompressed content. False = the call has failed. */
static bool decompress(h2_conn_t *conn, h2_stream_t *stream)
{
    size_t bytes_max = message_bytes_max(conn, stream);
    buf_t plain = {0};
    gunzip_result_t result = gunzip(&plain, bytes_slice(stream->request), bytes_max);
    conn->inflated_bytes += plain.len;
    bytes_unref(&stream->request);
    if (result.error == GUNZIP_OK) {
        stream->request = plain.len ? buf_take_bytes(&plain) : bytes_new("", 0);
    } else {
        buf_t *text = text_begin(conn, "");
        grpc_gunzip_error(text, &result, bytes_max);
        buf_byte(text, '\0');
        fail_receive(conn, stream,
                     result.error == GUNZIP_TOO_LARGE ? GRPC_RESOURCE_EXHAUSTED : GRPC_INTERNAL,
                     (const char *)text->data);
    }
    buf_deinit(&plain);
    return result.error == GUNZIP_OK;
}

/* Nothing more is expected of a message coming in. */
static void message_received(h2_conn_t *conn, h2_stream_t *stream)
{
    /* A window that was opened earlier has let the whole request in. It still waits for its turn. */
    if (h2_upload_is_waiting(stream) && h2_is_unary(stream) && stream->prefix[0] == 0) {
        stream->received = true;
        return;
    }
    if (stream->early.len > 0) {
        stream->request = buf_take_bytes(&stream->early);
    }
    stream->is_in_body = false;
    stream->prefix_len = 0;
    refund(conn, stream);
    h2_upload_end(conn, stream);
    if (stream->prefix[0] == 1 && !decompress(conn, stream)) {
        return;
    }
    switch (method_info(stream->method)->type) {
    case RPC_UNARY:
        stream->received = true;
        deliver_or_hold(conn, stream);
        break;
    case RPC_BIDI_STREAM:
        h2_list_remove(stream, LINK_REQUEST);
        h2_request_deliver(conn, stream);
        break;
    case RPC_SERVER_STREAM: /* goes on with END_STREAM */
        stream->received = h2_request_keep(conn, stream);
        break;
    case RPC_CLIENT_STREAM: assert(!"no such method"); break;
    }
}

/* The prefix is complete. True = the stream has been answered. */
static bool refuse_prefix(h2_conn_t *conn, h2_stream_t *stream)
{
    uint32_t len = grpc_prefix_len(stream->prefix);
    size_t bytes_max = message_bytes_max(conn, stream);
    if (len > bytes_max) {
        char text[96];
        snprintf(text, sizeof text, "grpc: received message larger than max (%u vs. %zu)", len,
                 bytes_max);
        fail_receive(conn, stream, GRPC_RESOURCE_EXHAUSTED, text);
        return true;
    }
    if (stream->prefix[0] == 1 &&
        !stream->accepts_gzip) { /* unknown encodings were refused before */
        fail_receive(conn, stream, GRPC_INTERNAL,
                     "grpc: compressed flag set with identity or empty encoding");
        return true;
    }
    if (stream->prefix[0] > 1) {
        char text[64];
        snprintf(text, sizeof text, "grpc: received unexpected payload format %u",
                 stream->prefix[0]);
        fail_receive(conn, stream, GRPC_INTERNAL, text);
        return true;
    }
    if (stream->received) {
        h2_response_fail(conn, stream, GRPC_INTERNAL,
                         slice_str("cardinality violation: received multiple request messages for "
                                   "non-client-streaming RPC"));
        return true;
    }
    return false;
}

static size_t take_prefix(h2_stream_t *stream, slice_t data)
{
    size_t left = GRPC_PREFIX_BYTES - stream->prefix_len;
    size_t taken = left < data.len ? left : data.len;
    memcpy(stream->prefix + stream->prefix_len, data.data, taken);
    stream->prefix_len = (uint8_t)(stream->prefix_len + taken);
    return taken;
}

/* The memory for the whole message is allocated only when it has a grant, or is too small to need one. */
static void begin_body(h2_conn_t *conn, h2_stream_t *stream, size_t len)
{
    bytes_unref(&stream->request);
    stream->is_in_body = true;
    stream->request_len = 0;
    if (!stream->links[LINK_REQUEST].list) {
        h2_upload_restart_timer(conn, stream);
    }
    if (len <= INTAKE_SMALL_BYTES || h2_upload_begin(conn, stream, len)) {
        stream->request = bytes_alloc(len, &stream->request_data);
    }
}

void h2_request_granted(h2_conn_t *conn, h2_stream_t *stream)
{
    if (stream->received) {
        message_received(conn, stream);
        return;
    }
    stream->request = bytes_alloc(stream->grant_bytes, &stream->request_data);
    if (stream->early.len > 0) {
        memcpy(stream->request_data, stream->early.data, stream->early.len);
    }
    buf_deinit(&stream->early);
}

/* Takes part of a message's body. Bytes are charged unless they go to the request core at once. */
static size_t take_body(h2_conn_t *conn, h2_stream_t *stream, slice_t data)
{
    size_t wanted = grpc_prefix_len(stream->prefix);
    if (!stream->is_in_body) {
        begin_body(conn, stream, wanted);
    }
    size_t left = wanted - stream->request_len;
    size_t taken = left < data.len ? left : data.len;
    if ((taken < left || !stream->request) && !charge(conn, stream, taken)) {
        return data.len;
    }
    if (stream->request) {
        memcpy(stream->request_data + stream->request_len, data.data, taken);
    } else {
        buf_append(&stream->early, data.data, taken);
    }
    stream->request_len += taken;
    stream->progress_bytes += taken;
    if (stream->progress_bytes >= LIMIT_REQUEST_PROGRESS) {
        stream->progress_bytes = 0;
        h2_upload_restart_timer(conn, stream);
    }
    return taken;
}

void h2_request_data(h2_conn_t *conn, h2_stream_t *stream, slice_t data)
{
    if (stream->exchange) {
        h2_exchange_data(conn, stream, data);
        return;
    }
    while (data.len > 0 && !stream->answered && !(stream->received && h2_is_unary(stream))) {
        size_t taken = 0;
        if (stream->prefix_len < GRPC_PREFIX_BYTES) {
            taken = take_prefix(stream, data);
            if (stream->prefix_len == GRPC_PREFIX_BYTES && refuse_prefix(conn, stream)) {
                return;
            }
        } else {
            taken = take_body(conn, stream, data);
        }
        data = slice(data.data + taken, data.len - taken);
        if (!stream->answered && stream->prefix_len == GRPC_PREFIX_BYTES) {
            size_t wanted = grpc_prefix_len(stream->prefix);
            if (wanted == 0) {
                stream->request = bytes_new("", 0);
                message_received(conn, stream);
            } else if (stream->is_in_body && stream->request_len == wanted) {
                message_received(conn, stream);
            }
        }
    }
}

void h2_request_end(h2_conn_t *conn, h2_stream_t *stream)
{
    stream->remote_closed = true;
    if (stream->exchange) {
        h2_exchange_end(conn, stream);
        return;
    }
    if (stream->answered || (stream->received && h2_is_unary(stream))) {
        return;
    }
    rpc_type_t type = method_info(stream->method)->type;
    if (stream->prefix_len > 0) {
        fail_receive(conn, stream, type == RPC_UNARY ? GRPC_UNKNOWN : GRPC_INTERNAL,
                     "unexpected EOF");
    } else if (type == RPC_BIDI_STREAM) {
        api_call_half_close(conn->env->api, stream->call, conn->now_us);
    } else if (stream->received) {
        deliver_or_hold(conn, stream);
    } else if (type == RPC_UNARY) {
        h2_response_fail(conn, stream, GRPC_UNKNOWN, slice_str("EOF"));
    } else {
        h2_response_fail(conn, stream, GRPC_INTERNAL,
                         slice_str("cardinality violation: received no request message from "
                                   "non-client-streaming RPC"));
    }
}
