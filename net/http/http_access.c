#include "net/http/http_access.h"

#include <arpa/inet.h>
#include <stdlib.h>

#include "base/text/host_port.h"
#include "net/http/websocket.h"
#include "base/text/go_quote.h"
#include "base/xalloc.h"

static bool is_same(slice_t a, slice_t b)
{
    bool same = a.len == b.len;
    for (size_t i = 0; same && i < a.len; i++) {
        same = http_lower(a.data[i]) == http_lower(b.data[i]);
    }
    return same;
}

static bool is_listed(const char *list, slice_t wanted)
{
    slice_t rest = slice_str(list ? list : "");
    slice_t item;
    while (http_next_item(&rest, &item)) {
        if (is_same(item, wanted)) {
            return true;
        }
    }
    return false;
}

/* ---- names ---- */

static bool is_address(slice_t name)
{
    char text[INET6_ADDRSTRLEN];
    uint8_t address[16];
    if (name.len == 0 || name.len >= sizeof text) {
        return false;
    }
    memcpy(text, name.data, name.len);
    text[name.len] = '\0';
    return inet_pton(AF_INET, text, address) == 1 || inet_pton(AF_INET6, text, address) == 1;
}

static bool ends_with(slice_t name, const char *end)
{
    size_t len = strlen(end);
    return name.len > len && is_same(slice_skip(name, name.len - len), slice_str(end));
}

/* Returns true if an attacker cannot control the name. Anyone can register a public domain and point it here, but not a
 * name without a dot or under these reserved domains. */
static bool is_trusted_host(const http_access_t *self, slice_t host)
{
    slice_t name = host_port_parse(host).host;
    return is_address(name) || (name.len > 0 && !memchr(name.data, '.', name.len)) ||
           ends_with(name, ".localhost") || ends_with(name, ".local") ||
           ends_with(name, ".internal") || ends_with(name, ".home.arpa") ||
           is_listed(self->hosts, name) || is_listed(self->known_hosts, name);
}

/* ---- browser or program? ---- */

static bool is_word(slice_t value, const char *word)
{
    return slice_equal(value, slice_str(word));
}

static bool has_field(const http_fields_t *fields, const char *name)
{
    size_t at = 0;
    slice_t value;
    return http_fields_find(fields, &at, name, &value);
}

http_access_request_t http_access_read(slice_t method, const http_fields_t *fields)
{
    http_access_request_t request = {.method = method,
                                     .host = http_fields_first(fields, "host"),
                                     .origin = http_fields_first(fields, "origin"),
                                     .fetch_site = http_fields_first(fields, "sec-fetch-site"),
                                     .fetch_mode = http_fields_first(fields, "sec-fetch-mode"),
                                     .has_language = has_field(fields, "accept-language")};
    if (request.origin.len > 0) { /* the other headers matter only with an Origin */
        request.user_agent = http_fields_first(fields, "user-agent");
        request.has_encoding = has_field(fields, "accept-encoding");
        request.has_pragma = has_field(fields, "pragma");
        request.has_extensions = has_field(fields, "sec-websocket-extensions");
        request.is_handshake = websocket_is_upgrade(fields);
    }
    return request;
}

/* Many WebSocket libraries send an Origin, so that alone proves nothing. A page cannot change the headers of a
 * handshake. Older versions of Safari omit Accept-Language there, and users can change their User-Agent, so one sign is
 * enough. Node.js imitates a browser, but sends Sec-Fetch-Mode without Sec-Fetch-Site. */
static bool is_browser_handshake(const http_access_request_t *request)
{
    bool has_signs = request->has_language || (request->has_pragma && request->has_extensions);
    return slice_starts_with(request->user_agent, slice_str("Mozilla/")) ||
           (has_signs && request->fetch_mode.len == 0);
}

bool http_access_is_browser(const http_access_request_t *request)
{
    if (request->fetch_site.len > 0) {
        return true;
    }
    if (request->origin.len == 0) {
        /* A same-origin read without TLS has neither Origin nor Sec-Fetch-*. A page can change the value of
         * Accept-Language, but cannot remove it. Node.js sends it too, but with Sec-Fetch-Mode. */
        bool reads = is_word(request->method, "GET") || is_word(request->method, "HEAD");
        return reads && request->has_language && request->fetch_mode.len == 0;
    }
    /* A page can replace the User-Agent of a fetch in some browsers, but has no control over Accept-Encoding. */
    return request->is_handshake ? is_browser_handshake(request)
                                 : request->has_language || request->has_encoding;
}

/* ---- the request's origin ---- */

static slice_t origin_host(slice_t origin)
{
    const uint8_t *at = origin.len ? memmem(origin.data, origin.len, "://", 3) : NULL;
    return at ? slice_skip(origin, (size_t)(at - origin.data) + 3) : slice(NULL, 0);
}

/* Sec-Fetch-Site is authoritative if it is present; "none" means that the user typed the address. Some WebSocket
 * libraries invent an Origin. Other programs send a foreign one only on a browser's behalf. */
static bool is_cross_site(const http_access_request_t *request)
{
    if (request->fetch_site.len > 0) {
        return !is_word(request->fetch_site, "same-origin") &&
               !is_word(request->fetch_site, "none");
    }
    return request->origin.len > 0 && !is_same(origin_host(request->origin), request->host) &&
           (!request->is_handshake || is_browser_handshake(request));
}

/* Returns true if the user is following a link. The linking page cannot read the response. */
static bool is_navigation(const http_access_request_t *request)
{
    return is_word(request->method, "GET") && is_word(request->fetch_mode, "navigate");
}

http_access_verdict_t http_access_check(const http_access_t *self,
                                        const http_access_request_t *request)
{
    bool accepts_any_host = !self->hosts || !*self->hosts || is_listed(self->hosts, slice_str("*"));
    if (!request->is_secure && !accepts_any_host &&
        !is_listed(self->hosts, host_port_parse(request->host).host)) {
        return ACCESS_WRONG_HOST;
    }
    if (is_cross_site(request)) {
        bool is_allowed = is_listed(self->origins, slice_str("*")) ||
                          (request->origin.len > 0 && is_listed(self->origins, request->origin));
        return is_allowed || request->is_public || is_navigation(request) ? ACCESS_CROSS_ORIGIN
                                                                          : ACCESS_WRONG_ORIGIN;
    }
    if (http_access_is_browser(request) && !request->is_secure && !request->is_public &&
        !is_trusted_host(self, request->host) && !is_listed(self->origins, slice_str("*"))) {
        return ACCESS_WRONG_HOST;
    }
    return ACCESS_SAME_ORIGIN;
}

slice_t http_access_origin(const http_access_t *self, const http_access_request_t *request)
{
    if (!self->origins || !*self->origins || is_listed(self->origins, slice_str("*"))) {
        return slice_str("*"); /* origins that must not read the response are rejected anyway */
    }
    return is_listed(self->origins, request->origin) ? request->origin : slice(NULL, 0);
}

char *http_access_reason(http_access_verdict_t verdict, const http_access_request_t *request)
{
    bool is_host = verdict == ACCESS_WRONG_HOST;
    slice_t named = is_host ? host_port_parse(request->host).host : request->origin;
    char *name = go_quoted(named.data, named.len);
    char *text =
        is_host
            ? xasprintf("the host name %s is not allowed, as a protection against DNS rebinding: "
                        "use TLS or an IP address, or add the name to --host-whitelist",
                        name)
            : xasprintf("cross-origin requests from %s are not allowed: add the origin to --cors "
                        "to allow them",
                        name);
    free(name);
    return text;
}

bool http_access_is_origins(const char *text)
{
    slice_t rest = slice_str(text);
    slice_t item;
    while (http_next_item(&rest, &item)) {
        slice_t host = origin_host(item);
        bool is_origin =
            host.len > 0 && host.len + 3 < item.len && !memchr(host.data, '/', host.len);
        if (!is_origin && !is_word(item, "*")) {
            return false;
        }
    }
    return true;
}
