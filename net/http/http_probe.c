#include "net/http/http_probe.h"

#include <arpa/inet.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "base/text/host_port.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "net/http/http_target.h"
#include "net/url_syntax.h"

/* ---- targets ---- */

void http_probe_target_deinit(http_probe_target_t *self)
{
    free(self->host);
    free(self->authority);
    free(self->path);
    *self = (http_probe_target_t){0};
}

static bool is_name(const char *text)
{
    static const char allowed[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._";
    return text[0] && text[strspn(text, allowed)] == '\0';
}

/* Checks the text between brackets. A zone follows "%", or "%25" as in RFC 6874, which is decoded in place. */
static bool decode_ipv6(char *text)
{
    struct in6_addr address;
    char *zone = strchr(text, '%');
    if (zone && strncmp(zone, "%25", 3) == 0 && zone[3]) {
        memmove(zone + 1, zone + 3, strlen(zone + 3) + 1);
    }
    char *bare = xstrndup(text, strcspn(text, "%"));
    bool is_valid = inet_pton(AF_INET6, bare, &address) == 1 && (!zone || is_name(zone + 1));
    free(bare);
    return is_valid;
}

/* Sets the host and the authority, and the port if `text` has one. */
static const char *parse_authority(slice_t text, http_probe_target_t *self)
{
    host_port_t parts = host_port_parse(text);
    if (parts.host.len == 0 && !parts.has_brackets) {
        return "the host is missing";
    }
    self->authority = xstrndup(text.data, text.len);
    self->host = xstrndup(parts.host.data, parts.host.len);
    if (text.data[0] != '[' && strchr(self->host, ':')) {
        return "an IPv6 address needs brackets";
    }
    if (parts.has_brackets ? !decode_ipv6(self->host) : !is_name(self->host)) {
        return "the host is not a name or an IP address";
    }
    if (parts.has_port && parts.port_number == 0) {
        return "the port is not a number from 1 to 65535";
    }
    self->port = parts.has_port ? parts.port_number : self->port;
    char *zone = strchr(self->authority, '%');
    if (zone) { /* it has a meaning only on this machine */
        const char *end = zone + strcspn(zone, "]");
        memmove(zone, end, strlen(end) + 1);
    }
    return NULL;
}

static void append_escaped(buf_t *out, slice_t text)
{
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] <= ' ' || text.data[i] >= 0x7f) {
            buf_printf(out, "%%%02X", text.data[i]);
        } else {
            buf_byte(out, text.data[i]);
        }
    }
}

static char *new_path(slice_t path, slice_t query)
{
    buf_t text = {0};
    append_escaped(&text, path.len ? path : slice_str("/"));
    append_escaped(&text, query);
    return buf_take_text(&text);
}

/* On failure, *self keeps the parts that were parsed. */
static const char *parse_parts(const url_parts_t *parts, http_probe_target_t *self)
{
    bool is_tls = url_scheme_is(parts, "https");
    *self = (http_probe_target_t){.is_tls = is_tls, .port = is_tls ? 443 : 80};
    const char *error = parse_authority(parts->host, self);
    self->path = new_path(parts->path, parts->query);
    return !is_tls && !url_scheme_is(parts, "http") ? "it must begin with http:// or https://"
           : parts->user.data                       ? "a user name or password is not supported"
                                                    : error;
}

const char *http_probe_parse_url(const char *url, http_probe_target_t *self)
{
    url_parts_t parts = url_split(slice_str(url));
    const char *error = parse_parts(&parts, self);
    if (error) {
        http_probe_target_deinit(self);
    }
    return error;
}

const char *http_probe_parse_address(const char *address, http_probe_target_t *self)
{
    static const char scheme[] = "tcp://";
    address += strncmp(address, scheme, strlen(scheme)) == 0 ? strlen(scheme) : 0;
    *self = (http_probe_target_t){.path = xstrdup("")};
    const char *error = strchr(address, '/') ? "it must have the form HOST:PORT"
                                             : parse_authority(slice_str(address), self);
    error = !error && self->port == 0 ? "the port is missing" : error;
    if (error) {
        http_probe_target_deinit(self);
    }
    return error;
}

/* ---- the request ---- */

void http_probe_init(http_probe_t *self, const http_probe_target_t *target)
{
    *self = (http_probe_t){.target = *target};
    self->target.host = xstrdup(target->host);
    self->target.authority = xstrdup(target->authority);
    self->target.path = xstrdup(target->path);
}

void http_probe_deinit(http_probe_t *self)
{
    http_probe_target_deinit(&self->target);
    http_fields_deinit(&self->fields);
    buf_deinit(&self->head);
}

void http_probe_request(http_probe_t *self, buf_t *out)
{
    self->requests++;
    buf_clear(&self->head);
    self->interim_responses = 0;
    self->has_head = false;
    self->chunks = (http1_chunks_t){0};
    self->body_bytes = 0;
    buf_printf(out,
               "GET %s HTTP/1.1\r\nHost: %s\r\nUser-Agent: quoralctl\r\nAccept: */*\r\n"
               "Connection: close\r\n\r\n",
               self->target.path, self->target.authority);
}

/* ---- the verdict ---- */

__attribute__((format(printf, 2, 3))) static http_probe_result_t fail(http_probe_t *self,
                                                                      const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(self->failure, sizeof self->failure, format, arguments);
    va_end(arguments);
    return HTTP_PROBE_FAILED;
}

/* Resolves a reference that has no host against the current path (RFC 3986 section 5.2.2). */
static char *resolve_path(const char *current, const url_parts_t *reference)
{
    slice_t base = slice(current, strcspn(current, "?"));
    if (reference->path.len == 0) {
        return reference->query.data ? new_path(base, reference->query) : xstrdup(current);
    }
    if (reference->path.data[0] == '/') {
        return new_path(reference->path, reference->query);
    }
    buf_t merged = {0};
    buf_t clean = {0};
    const uint8_t *last_slash = memrchr(base.data, '/', base.len);
    buf_append(&merged, base.data, (size_t)(last_slash - base.data) + 1);
    append_escaped(&merged, reference->path);
    http_path_clean(buf_slice(&merged), &clean);
    char *path = new_path(buf_slice(&clean), reference->query);
    buf_deinit(&merged);
    buf_deinit(&clean);
    return path;
}

static http_probe_result_t redirect(http_probe_t *self, slice_t location)
{
    url_parts_t parts = url_split(location);
    if (!parts.scheme.data && !parts.host.data) {
        char *path = resolve_path(self->target.path, &parts);
        free(self->target.path);
        self->target.path = path;
    } else {
        if (!parts.scheme.data) {
            parts.scheme = slice_str(self->target.is_tls ? "https" : "http");
        }
        http_probe_target_t next;
        const char *error = parse_parts(&parts, &next);
        bool is_other_host = next.host && strcasecmp(next.host, self->target.host) != 0;
        if (is_other_host || error) {
            http_probe_target_deinit(&next);
            return is_other_host ? HTTP_PROBE_PASSED : fail(self, "invalid redirect: %s", error);
        }
        http_probe_target_deinit(&self->target);
        self->target = next;
    }
    return self->requests < LIMIT_PROBE_REQUESTS
               ? HTTP_PROBE_REDIRECTED
               : fail(self, "stopped after %d redirects", LIMIT_PROBE_REQUESTS);
}

/* Called once enough of the body has been read. */
static http_probe_result_t conclude(http_probe_t *self)
{
    int status = self->response.status;
    if (status < 200 || status >= 400) {
        return fail(self, "status %d", status);
    }
    slice_t location = http_fields_first(&self->fields, "location");
    bool is_redirect = (status >= 301 && status <= 303) || status == 307 || status == 308;
    return is_redirect && location.len ? redirect(self, location) : HTTP_PROBE_PASSED;
}

/* ---- the response ---- */

static http_probe_result_t receive_body(http_probe_t *self, slice_t bytes)
{
    const http1_response_t *response = &self->response;
    http1_chunks_result_t chunk = response->chunked ? CHUNKS_DATA : CHUNKS_MORE;
    self->body_bytes += response->chunked ? 0 : bytes.len;
    while (chunk == CHUNKS_DATA && self->body_bytes < LIMIT_PROBE_BODY_BYTES) {
        slice_t data = {0};
        chunk = http1_chunks_next(&self->chunks, &bytes, &data);
        self->body_bytes += chunk == CHUNKS_DATA ? data.len : 0;
    }
    if (chunk == CHUNKS_MALFORMED) {
        return fail(self, "the response has a malformed chunk");
    }
    bool is_enough = chunk == CHUNKS_END || self->body_bytes >= LIMIT_PROBE_BODY_BYTES ||
                     (response->has_length && self->body_bytes >= response->body_bytes);
    return is_enough ? conclude(self) : HTTP_PROBE_MORE;
}

http_probe_result_t http_probe_receive(http_probe_t *self, slice_t bytes)
{
    if (self->has_head) {
        return receive_body(self, bytes);
    }
    buf_append(&self->head, bytes.data, bytes.len);
    for (;;) {
        size_t used = 0;
        int rc =
            http1_parse_response(buf_slice(&self->head), &self->response, &self->fields, &used);
        if (rc != 0) {
            return rc == HTTP1_MORE ? HTTP_PROBE_MORE
                   : rc == 431      ? fail(self, "the response has too many or too long headers")
                                    : fail(self, "the response is not valid HTTP/1");
        }
        if (self->response.status >= 200 ||
            ++self->interim_responses > LIMIT_PROBE_INTERIM_RESPONSES) {
            self->has_head = true;
            return receive_body(self, slice_skip(buf_slice(&self->head), used));
        }
        self->head.len -= used;
        memmove(self->head.data, self->head.data + used, self->head.len);
    }
}

http_probe_result_t http_probe_closed(http_probe_t *self)
{
    if (self->has_head && !self->response.has_length && !self->response.chunked) {
        return conclude(self);
    }
    return fail(self, "the server closed the connection %s",
                self->has_head || self->head.len ? "in the middle of its response"
                                                 : "without a response");
}
