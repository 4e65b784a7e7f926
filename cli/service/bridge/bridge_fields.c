#include "cli/service/bridge/bridge_fields.h"

#include "base/text/digit.h"

/* In these lists, a trailing '*' matches any rest. */

/* The hop-by-hop headers (RFC 9110 sections 7.6.1 and 11.7), and those that the bridge writes itself. */
static const char *const own_names[] = {
    "connection",        "keep-alive", "proxy-connection", "proxy-auth*", "te", "trailer",
    "transfer-encoding", "upgrade",    "content-length",   "quoral-*",    NULL};

/* Servers take these from a proxy on loopback as the truth about the client, the scheme or the path. CGI turns "Proxy"
 * into HTTP_PROXY. */
static const char *const trusted_names[] = {"host",
                                            "expect",
                                            "forwarded*",
                                            "x-forwarded*",
                                            "x-original-forwarded*",
                                            "x-real-ip",
                                            "client-ip",
                                            "x-client-ip",
                                            "true-client-ip",
                                            "x-cluster-client-ip",
                                            "cf-connecting-ip",
                                            "x-scheme",
                                            "x-url-scheme",
                                            "front-end-https",
                                            "script-name",
                                            "x-script-name",
                                            "path-info",
                                            "x-original-url",
                                            "x-original-uri",
                                            "x-rewrite-url",
                                            "remote-addr",
                                            "remote-user",
                                            "x-remote-user",
                                            "proxy",
                                            NULL};

/* Any punctuation matches a hyphen, because WSGI and PHP make one variable of A-B, A_B and A.B. */
static bool matches(slice_t name, const char *pattern)
{
    size_t i = 0;
    for (; i < name.len && pattern[i] && pattern[i] != '*'; i++) {
        if (pattern[i] == '-' ? digit_value((char)name.data[i]) != DIGIT_NONE
                              : http_lower(name.data[i]) != (uint8_t)pattern[i]) {
            return false;
        }
    }
    return pattern[i] == '*' || (i == name.len && !pattern[i]);
}

static bool is_listed(slice_t name, const char *const *patterns)
{
    while (*patterns && !matches(name, *patterns)) {
        patterns++;
    }
    return *patterns != NULL;
}

static bool is_same_name(slice_t a, slice_t b)
{
    size_t i = 0;
    while (i < a.len && i < b.len && http_lower(a.data[i]) == http_lower(b.data[i])) {
        i++;
    }
    return i == a.len && i == b.len;
}

static bool is_connection_option(const http_fields_t *fields, slice_t name)
{
    slice_t list;
    slice_t item;
    for (size_t at = 0; http_fields_find(fields, &at, "connection", &list);) {
        while (http_next_item(&list, &item)) {
            if (is_same_name(item, name)) {
                return true;
            }
        }
    }
    return false;
}

bool bridge_fields_next_of_response(const http_fields_t *fields, size_t *at, slice_t *name,
                                    slice_t *value)
{
    while (http_fields_next(fields, at, name, value)) {
        if (!is_listed(*name, own_names) && !is_connection_option(fields, *name)) {
            return true;
        }
    }
    return false;
}

bool bridge_fields_next_of_request(const http_fields_t *fields, size_t *at, slice_t *name,
                                   slice_t *value)
{
    while (bridge_fields_next_of_response(fields, at, name, value)) {
        if (!is_listed(*name, trusted_names)) {
            return true;
        }
    }
    return false;
}

/* Java's HTTP clients offer h2c or TLS with ordinary requests, and continue without them. */
bool bridge_fields_need_upgrade(const http_fields_t *request)
{
    slice_t offer = http_fields_first(request, "upgrade");
    return offer.len > 0 && !matches(offer, "h2c") && !matches(offer, "tls/*");
}

bool bridge_fields_are_event_stream(const http_fields_t *response)
{
    return matches(http_fields_first(response, "content-type"), "text/event-stream*");
}
