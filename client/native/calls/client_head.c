#include "client/native/calls/client_head.h"

#include <stdlib.h>

#include "base/xalloc.h"

#define TAG "HEAD"

enum { STATUS_MIN = 200, STATUS_MAX = 999, STATUS_DIGITS = 3 };

/* ---- syntax ---- */

/* Unlike tolower, this does not depend on the program's locale. */
static int lower(char c)
{
    return c >= 'A' && c <= 'Z' ? c - 'A' + 'a' : c;
}

/* See RFC 9110, 5.6.2. */
static bool is_token(const char *text)
{
    const char *c = text;
    while (*c &&
           ((lower(*c) >= 'a' && lower(*c) <= 'z') || strchr("-0123456789!#$%&'*+.^_`|~", *c))) {
        c++;
    }
    return c > text && !*c;
}

static bool is_value(const char *text)
{
    while ((uint8_t)*text >= ' ' || *text == '\t') {
        text++;
    }
    return !*text;
}

static bool is_path(const char *text)
{
    const char *c = text;
    while ((uint8_t)*c > ' ' && *c != '\x7f') {
        c++;
    }
    return !*c && (c == text || *text == '/' || *text == '?');
}

/* ---- writing ---- */

static void write_string(buf_t *out, const char *text)
{
    buf_append(out, text, strnlen(text, CLIENT_HEAD_BYTES_MAX));
    buf_byte(out, 0);
}

static const char *write_headers(buf_t *out, const quoral_header_t *headers, size_t headers_n)
{
    if (headers_n > CLIENT_HEAD_HEADERS_MAX) {
        return "there are more than 128 headers";
    }
    for (size_t i = 0; i < headers_n; i++) {
        if (!headers || !headers[i].name || !headers[i].value) {
            return "a header's name or value is NULL";
        }
        if (!is_token(headers[i].name)) {
            return "a header's name is empty, or has a character that HTTP does not allow";
        }
        if (!is_value(headers[i].value)) {
            return "a header's value has a control character";
        }
        write_string(out, headers[i].name);
        write_string(out, headers[i].value);
    }
    buf_byte(out, 0);
    return out->len > CLIENT_HEAD_BYTES_MAX ? "the path and headers are larger than 32 KiB" : NULL;
}

const char *client_head_write_request(buf_t *out, const quoral_head_t *head)
{
    const char *method = head->method ? head->method : "POST";
    const char *path = head->path ? head->path : "";
    if (!is_token(method)) {
        return "the method must be one word, such as GET";
    }
    if (!is_path(path)) {
        return "the path must start with / or ?, and be percent-encoded";
    }
    buf_text(out, TAG);
    write_string(out, method);
    write_string(out, path);
    return write_headers(out, head->headers, head->headers_n);
}

const char *client_head_write_response(buf_t *out, int status, const quoral_header_t *headers,
                                       size_t headers_n)
{
    if (status < STATUS_MIN || status > STATUS_MAX) {
        return "the status must be from 200 to 999";
    }
    buf_text(out, TAG);
    buf_number(out, (uint64_t)status);
    buf_byte(out, 0);
    return write_headers(out, headers, headers_n);
}

/* ---- reading ---- */

bool client_head_is_present(slice_t extension)
{
    return slice_starts_with(extension, slice_str(TAG));
}

/* Returns the length of a head that has `leading_n` strings before its headers, or 0 if it does not end within the
 * limits. */
static size_t measure(slice_t extension, size_t leading_n, size_t *headers_n)
{
    size_t len = extension.len < CLIENT_HEAD_BYTES_MAX ? extension.len : CLIENT_HEAD_BYTES_MAX;
    for (size_t at = strlen(TAG), i = 0; at < len; i++) {
        if (i >= leading_n && (i - leading_n) % 2 == 0 && extension.data[at] == 0) {
            *headers_n = (i - leading_n) / 2;
            return *headers_n <= CLIENT_HEAD_HEADERS_MAX ? at + 1 : 0;
        }
        at += strnlen((const char *)extension.data + at, len - at) + 1;
    }
    return 0;
}

static const char *next_string(const char **rest_p)
{
    const char *text = *rest_p;
    *rest_p += strlen(text) + 1;
    return text;
}

static bool read_status(const char *text, int *status)
{
    if (strspn(text, "0123456789") != STATUS_DIGITS || text[STATUS_DIGITS]) {
        return false;
    }
    *status = (int)strtol(text, NULL, 10);
    return *status >= STATUS_MIN;
}

static client_head_t *read_head(slice_t extension, bool is_request)
{
    size_t n = 0;
    size_t len = client_head_is_present(extension) ? measure(extension, is_request ? 2 : 1, &n) : 0;
    if (len == 0) {
        return NULL;
    }
    client_head_t *self = xmalloc(sizeof *self + n * sizeof *self->headers + len);
    *self = (client_head_t){.fields = {.headers = self->headers, .headers_n = n}};
    const char *rest = (const char *)memcpy(self->headers + n, extension.data, len) + strlen(TAG);
    bool is_valid = false;
    if (is_request) {
        self->fields.method = next_string(&rest);
        self->fields.path = next_string(&rest);
        is_valid = is_token(self->fields.method) && is_path(self->fields.path);
    } else {
        is_valid = read_status(next_string(&rest), &self->status);
    }
    for (size_t i = 0; i < n && is_valid; i++) {
        self->headers[i].name = next_string(&rest);
        self->headers[i].value = next_string(&rest);
        is_valid = is_token(self->headers[i].name) && is_value(self->headers[i].value);
    }
    if (!is_valid) {
        free(self);
        return NULL;
    }
    return self;
}

client_head_t *client_head_read_request(slice_t extension)
{
    return read_head(extension, true);
}

client_head_t *client_head_read_response(slice_t extension)
{
    return read_head(extension, false);
}

/* ---- meaning ---- */

const quoral_header_t *client_head_headers(const client_head_t *self, size_t *headers_n)
{
    if (headers_n) {
        *headers_n = self ? self->fields.headers_n : 0;
    }
    return self ? self->headers : NULL;
}

static bool is_same_name(const char *a, const char *b)
{
    for (; *a && lower(*a) == lower(*b); a++, b++) {
    }
    return !*a && !*b;
}

const char *client_head_find(const client_head_t *self, const char *name)
{
    for (size_t i = 0; self && name && i < self->fields.headers_n; i++) {
        if (is_same_name(self->headers[i].name, name)) {
            return self->headers[i].value;
        }
    }
    return NULL;
}

bool client_head_needs_http(const quoral_head_t *head)
{
    return (head->path && head->path[0]) || (head->method && strcmp(head->method, "POST") != 0);
}

bool client_head_is_idempotent(const quoral_head_t *head)
{
    return head->method && (strcmp(head->method, "GET") == 0 || strcmp(head->method, "HEAD") == 0);
}

/* 501 and 504 stand for UNIMPLEMENTED and DEADLINE_EXCEEDED, which do not suggest a broken worker. */
quoral_code_t client_head_counts_as(int status)
{
    if (status < 400) {
        return QUORAL_OK;
    }
    return status < 500 || status == 501 || status == 504 ? QUORAL_INVALID_ARGUMENT
                                                          : QUORAL_INTERNAL;
}
