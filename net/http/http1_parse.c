#include "net/http/http1_parse.h"

#include "messages/limits.h"
#include "net/http/http_target.h"

/* ---- lines and words ---- */

/* Consumes one line, which ends with CRLF or LF, and stores it without the ending. Returns false if it is
 * incomplete. */
static bool take_line(slice_t *rest, slice_t *line)
{
    const uint8_t *end = rest->len ? memchr(rest->data, '\n', rest->len) : NULL;
    if (!end) {
        return false;
    }
    size_t len = (size_t)(end - rest->data);
    *line = slice(rest->data, len > 0 && rest->data[len - 1] == '\r' ? len - 1 : len);
    *rest = slice(end + 1, rest->len - len - 1);
    return true;
}

static bool is_token_char(uint8_t c)
{
    bool letter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9');
    return letter || (c && strchr("!#$%&'*+-.^_`|~", c));
}

static bool is_token(slice_t text)
{
    for (size_t i = 0; i < text.len; i++) {
        if (!is_token_char(text.data[i])) {
            return false;
        }
    }
    return text.len > 0;
}

/* ---- the request line ---- */

static int parse_request_line(slice_t line, http1_request_t *request)
{
    const uint8_t *first = line.len ? memchr(line.data, ' ', line.len) : NULL;
    if (!first) {
        return 400;
    }
    size_t method_len = (size_t)(first - line.data);
    slice_t rest = slice(first + 1, line.len - method_len - 1);
    const uint8_t *second = rest.len ? memchr(rest.data, ' ', rest.len) : NULL;
    if (!second) {
        return 400;
    }
    request->method = slice(line.data, method_len);
    request->target = slice(rest.data, (size_t)(second - rest.data));
    slice_t version = slice(second + 1, rest.len - request->target.len - 1);
    if (!is_token(request->method) || request->target.len == 0) {
        return 400;
    }
    for (size_t i = 0; i < request->target.len; i++) {
        if (request->target.data[i] <= ' ' || request->target.data[i] == 0x7f) {
            return 400;
        }
    }
    if (!slice_starts_with(version, slice_str("HTTP/"))) {
        return 400;
    }
    request->minor = slice_equal(version, slice_str("HTTP/1.1"));
    request->is_head = slice_equal(request->method, slice_str("HEAD"));
    return request->minor || slice_equal(version, slice_str("HTTP/1.0")) ? 0 : 505;
}

/* ---- header fields ---- */

typedef struct {
    bool is_response, is_absolute; /* from the first line */
    bool host, close, keep_alive, length, coding;
} seen_headers_t;

static int parse_length(slice_t value, http1_request_t *request, seen_headers_t *seen)
{
    uint64_t length = 0;
    if (!http_length(value, &length) || (seen->length && length != request->body_bytes)) {
        return 400;
    }
    seen->length = true;
    request->body_bytes = length;
    return 0;
}

static int on_field(slice_t name, slice_t value, http1_request_t *request, seen_headers_t *seen)
{
    if (http_is_word(name, "host")) {
        bool again = seen->host;
        seen->host = true;
        return again ? 400 : 0;
    }
    if (http_is_word(name, "connection")) {
        seen->close = seen->close || http_list_has(value, "close");
        seen->keep_alive = seen->keep_alive || http_list_has(value, "keep-alive");
    } else if (http_is_word(name, "content-length")) {
        return parse_length(value, request, seen);
    } else if (http_is_word(name, "transfer-encoding")) {
        bool again = seen->coding;
        seen->coding = true;
        request->chunked = http_is_word(value, "chunked");
        return !again && request->chunked ? 0 : 501;
    } else if (http_is_word(name, "expect")) {
        request->expect_continue = http_is_word(value, "100-continue");
    }
    return 0;
}

static int parse_field(slice_t line, http1_request_t *request, http_fields_t *fields,
                       seen_headers_t *seen)
{
    const uint8_t *colon = memchr(line.data, ':', line.len);
    if (!colon) {
        return 400;
    }
    slice_t name = slice(line.data, (size_t)(colon - line.data));
    slice_t value = slice_trim(slice(colon + 1, line.len - name.len - 1), " \t");
    while (seen->is_response && name.len > 0 &&
           (name.data[name.len - 1] == ' ' || name.data[name.len - 1] == '\t')) {
        name.len--;
    }
    if (!is_token(name)) {
        return 400;
    }
    for (size_t i = 0; i < value.len; i++) {
        if ((value.data[i] < ' ' && value.data[i] != '\t') || value.data[i] == 0x7f) {
            return 400;
        }
    }
    if (!seen->is_absolute || !http_is_word(name, "host")) {
        http_fields_add(fields, name, value);
    }
    return on_field(name, value, request, seen);
}

/* The authority of an absolute target overrides Host (RFC 9112 section 3.2.2). It must name a host, and no user
 * (RFC 9110 sections 4.2.1 and 4.2.4). */
static int parse_authority(slice_t target, http_fields_t *fields, seen_headers_t *seen)
{
    slice_t authority = http_target_authority(target);
    if (!authority.data) {
        return 0;
    }
    if (authority.len == 0 || authority.data[0] == ':' ||
        memchr(authority.data, '@', authority.len)) {
        return 400;
    }
    seen->is_absolute = true;
    http_fields_add(fields, slice_str("Host"), authority);
    return 0;
}

/* Returns 0, an error status, or HTTP1_MORE if the empty line has not arrived yet. */
static int parse_fields(slice_t *rest, http1_request_t *request, http_fields_t *fields,
                        seen_headers_t *seen)
{
    slice_t line;
    for (unsigned count = 0; take_line(rest, &line); count++) {
        if (line.len == 0) {
            return 0;
        }
        if (count == LIMIT_HEADERS) {
            return 431;
        }
        int status = parse_field(line, request, fields, seen);
        if (status != 0) {
            return status;
        }
    }
    return HTTP1_MORE;
}

bool http1_is_tls(slice_t input)
{
    enum { HANDSHAKE = 0x16 };
    return input.len > 0 && input.data[0] == HANDSHAKE;
}

int http1_parse(slice_t input, http1_request_t *request, http_fields_t *fields, size_t *used)
{
    *request = (http1_request_t){0};
    seen_headers_t seen = {0};
    http_fields_clear(fields);
    slice_t rest = input;
    slice_t line;
    int incomplete = http1_is_tls(input)                   ? 400
                     : input.len > LIMIT_HEADER_LIST_BYTES ? 431
                                                           : HTTP1_MORE;
    if (!take_line(&rest, &line)) {
        return incomplete;
    }
    if (line.len == 0 && !take_line(&rest, &line)) {
        return incomplete; /* one empty line before a request is allowed (RFC 9112 section 2.2) */
    }
    int status = parse_request_line(line, request);
    status = status ? status : parse_authority(request->target, fields, &seen);
    status = status ? status : parse_fields(&rest, request, fields, &seen);
    if (status != 0) {
        return status == HTTP1_MORE ? incomplete : status;
    }
    *used = input.len - rest.len;
    if (*used > LIMIT_HEADER_LIST_BYTES) {
        return 431;
    }
    if ((request->minor && !seen.host) || (seen.coding && (seen.length || !request->minor))) {
        return 400;
    }
    request->keep_alive = request->minor ? !seen.close : seen.keep_alive && !seen.close;
    return 0;
}

const char *http1_error_text(int status)
{
    _Static_assert(LIMIT_HEADERS == 64 && LIMIT_HEADER_LIST_BYTES == 16 << 10,
                   "the text below names the limits");
    switch (status) {
    case 431: return "431 Request Header Fields Too Large: the limits are 64 fields and 16 KiB";
    case 501: return "501 Not Implemented: unsupported transfer encoding";
    case 505: return "505 HTTP Version Not Supported";
    default: return "400 Bad Request";
    }
}

/* ---- responses ---- */

/* Checks as much of "HTTP/1.x NNN" as has arrived, so that another protocol is recognized from its first bytes. */
static bool begins_like_status_line(slice_t input)
{
    static const char pattern[] = "HTTP/1.# ###";
    for (size_t i = 0; i < input.len && pattern[i]; i++) {
        uint8_t c = input.data[i];
        if (pattern[i] == '#' ? c < '0' || c > '9' : c != (uint8_t)pattern[i]) {
            return false;
        }
    }
    return true;
}

int http1_parse_response(slice_t input, http1_response_t *response, http_fields_t *fields,
                         size_t *used)
{
    enum { STATUS_AT = 9, STATUS_DIGITS = 3, STATUS_END = STATUS_AT + STATUS_DIGITS };
    http1_request_t framing = {
        0}; /* the same headers delimit the bodies of requests and responses */
    seen_headers_t seen = {.is_response = true};
    http_fields_clear(fields);
    slice_t head = slice(input.data,
                         input.len < LIMIT_HEADER_LIST_BYTES ? input.len : LIMIT_HEADER_LIST_BYTES);
    slice_t rest = head;
    slice_t line;
    uint64_t status = 0;
    if (!begins_like_status_line(head)) {
        return 400;
    }
    int rc = HTTP1_MORE;
    if (take_line(&rest, &line)) {
        bool is_valid = http_length(slice(line.data + STATUS_AT, STATUS_DIGITS), &status) &&
                        status >= 100 && (line.len == STATUS_END || line.data[STATUS_END] == ' ');
        rc = is_valid ? parse_fields(&rest, &framing, fields, &seen) : 400;
    }
    if (rc != 0) {
        return rc == HTTP1_MORE && head.len == LIMIT_HEADER_LIST_BYTES ? 431 : rc;
    }
    *used = head.len - rest.len;
    /* RFC 9112 section 6.3: these have no body whatever their headers say, and chunks override a length. */
    bool is_empty = status < 200 || status == 204 || status == 304;
    bool is_persistent = seen.keep_alive || !slice_starts_with(head, slice_str("HTTP/1.0"));
    *response = (http1_response_t){.status = (int)status,
                                   .keep_alive = is_persistent && !seen.close,
                                   .chunked = framing.chunked && !is_empty,
                                   .has_length = is_empty || (seen.length && !framing.chunked),
                                   .body_bytes = is_empty ? 0 : framing.body_bytes};
    return 0;
}
