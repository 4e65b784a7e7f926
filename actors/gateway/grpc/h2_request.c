/* What is checked, in which order and with which words follows grpc-go's server: operateHeaders,
 * handleStream, recvMsg. A unary call runs as soon as its message is there, whatever the client
 * sends after it; a server stream waits for the client's END_STREAM. */
#include "actors/gateway/grpc/h2_private.h"

#include <assert.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/text/go_quote.h"
#include "base/text/utf8.h"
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

/* What names no call, and does not say that it is gRPC, gets the same pages as over HTTP/1.1. */
static bool is_for_site(const h2_conn_t *conn)
{
    return !conn->headers.is_call && conn->site &&
           !grpc_is_content_type(h2_text(conn->headers.content_type));
}

/* An HTTP client gets status 431 for oversized headers, so its header block is read to the end, within a bound. The
 * stream of a gRPC client is reset, as by grpc-go. */
static bool can_answer_oversized(const h2_conn_t *conn)
{
    enum { READ_BYTES_MAX = 4 * LIMIT_HEADER_LIST_BYTES };
    return conn->headers.method && is_for_site(conn) && conn->headers.bytes <= READ_BYTES_MAX;
}

int h2_request_header(h2_conn_t *conn, nghttp2_rcbuf *name_buf, nghttp2_rcbuf *value_buf)
{
    enum { FIELD_OVERHEAD_BYTES = 32 }; /* RFC 9113 section 6.5.2 */
    h2_headers_t *headers = &conn->headers;
    slice_t name = h2_text(name_buf);
    slice_t value = h2_text(value_buf);
    headers->bytes += name.len + value.len + FIELD_OVERHEAD_BYTES;
    if (++headers->count > LIMIT_HEADERS || headers->bytes > LIMIT_HEADER_LIST_BYTES) {
        headers->is_oversized = true;
        return !can_answer_oversized(conn);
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
    case 10:
        if (is(name, "user-agent")) {
            headers->is_quoralctl = slice_equal(value, slice_str("quoral-client"));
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
    if (method_is_service(service)) {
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
                       .flags = CALL_TIMES_UPLOAD |
                                (conn->headers.has_leader ? CALL_REQUIRE_LEADER : 0) |
                                (conn->headers.is_quoralctl ? CALL_SEEKS_LEADER : 0) |
                                (conn->headers.client_version ? CALL_RETRIES : 0),
                       .client_version = conn->headers.client_version ? version : slice(NULL, 0),
                       .token = h2_stream_token(stream),
                       .common_name = stream->is_by_proxy ? NULL : conn->conn.common_name,
                       .connection = conn->conn.id};
    api_call_begin(conn->env->api, stream->call, &info, conn->now_us);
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
