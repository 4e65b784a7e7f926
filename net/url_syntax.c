#include "net/url_syntax.h"

#include <arpa/inet.h>
#include <stdlib.h>
#include <strings.h>

#include "base/text/digit.h"
#include "base/text/go_quote.h"
#include "base/xalloc.h"

static const uint8_t *find(slice_t text, char c)
{
    return text.len > 0 ? memchr(text.data, c, text.len) : NULL;
}

static const uint8_t *find_last(slice_t text, char c)
{
    return text.len > 0 ? memrchr(text.data, c, text.len) : NULL;
}

static slice_t before(slice_t text, const uint8_t *end)
{
    return end ? slice(text.data, (size_t)(end - text.data)) : text;
}

static slice_t from(slice_t text, const uint8_t *begin)
{
    return slice_skip(text, (size_t)(begin - text.data));
}

static bool is_digit(uint8_t c)
{
    return c >= '0' && c <= '9';
}

static bool is_letter(uint8_t c)
{
    uint8_t lower = c | 0x20;
    return lower >= 'a' && lower <= 'z';
}

/* ---- parts ---- */

/* Removes and returns the suffix of *text that starts at the first `mark`. */
static slice_t take_end(slice_t *text, char mark)
{
    const uint8_t *at = find(*text, mark);
    slice_t end = at ? from(*text, at) : (slice_t){0};
    text->len -= end.len;
    return end;
}

static bool is_in_scheme(uint8_t c, bool is_first)
{
    return is_letter(c) || (!is_first && (is_digit(c) || c == '+' || c == '-' || c == '.'));
}

static slice_t take_scheme(slice_t *text)
{
    size_t len = 0;
    while (len < text->len && is_in_scheme(text->data[len], len == 0)) {
        len++;
    }
    if (len == 0 || len == text->len || text->data[len] != ':') {
        return (slice_t){0};
    }
    slice_t scheme = slice(text->data, len);
    *text = slice_skip(*text, len + 1);
    return scheme;
}

url_parts_t url_split(slice_t text)
{
    url_parts_t parts = {0};
    parts.fragment = take_end(&text, '#');
    parts.scheme = take_scheme(&text);
    parts.query = take_end(&text, '?');
    bool has_host = slice_starts_with(text, slice_str("//")) &&
                    (parts.scheme.data || !slice_starts_with(text, slice_str("///")));
    if (has_host) {
        text = slice_skip(text, 2);
        parts.path = take_end(&text, '/');
        const uint8_t *at = find_last(text, '@');
        parts.user = at ? before(text, at) : (slice_t){0};
        parts.host = at ? from(text, at + 1) : text;
    } else {
        parts.path = text;
    }
    return parts;
}

bool url_scheme_is(const url_parts_t *self, const char *name)
{
    return self->scheme.len == strlen(name) &&
           strncasecmp((const char *)self->scheme.data, name, self->scheme.len) == 0;
}

/* ---- Go's checks ---- */

typedef enum {
    IN_TEXT, /* user, path or fragment, which allow any character */
    IN_HOST,
    IN_ZONE, /* of an IPv6 address */
} url_part_t;

/* Returns the prefix, the quoted text and the suffix as one string. The caller frees it. */
static char *quote_between(const char *prefix, slice_t what, const char *suffix)
{
    char *quoted = go_quoted(what.data, what.len);
    char *text = xasprintf("%s%s%s", prefix, quoted, suffix);
    free(quoted);
    return text;
}

static bool is_host_char(uint8_t c)
{
    return is_letter(c) || is_digit(c) ||
           (c != 0 && c < 0x80 && strchr("-_.~!$&'()*+,;=:[]<>\"", c) != NULL);
}

/* Returns whether `rest` starts with a percent escape that is valid in this part of a URL. */
static bool is_escape(slice_t rest, url_part_t part)
{
    long value = rest.len < 3 ? -1 : digits_value(rest.data + 1, 2, 16);
    if (value < 0 || part == IN_TEXT || value == '%') {
        return value >= 0;
    }
    return part == IN_HOST ? value >= 0x80 : value == ' ' || is_host_char((uint8_t)value);
}

static char *check_characters(slice_t text, url_part_t part)
{
    for (size_t i = 0; i < text.len; i++) {
        slice_t rest = slice_skip(text, i);
        uint8_t c = text.data[i];
        if (c == '%' && !is_escape(rest, part)) {
            return quote_between("invalid URL escape ",
                                 slice(rest.data, rest.len < 3 ? rest.len : 3), "");
        }
        if (c == '%') {
            i += 2;
        } else if (part != IN_TEXT && c < 0x80 && !is_host_char(c)) {
            return quote_between("invalid character ", slice(rest.data, 1), " in host name");
        }
    }
    return NULL;
}

/* A valid port is empty, or a colon followed by digits. */
static char *check_port(slice_t port)
{
    bool is_good = port.len == 0 || port.data[0] == ':';
    for (size_t i = 1; i < port.len && is_good; i++) {
        is_good = is_digit(port.data[i]);
    }
    return is_good ? NULL : quote_between("invalid port ", port, " after host");
}

static char *check_address(slice_t address)
{
    char text[INET6_ADDRSTRLEN + 1] = "";
    struct in6_addr parsed;
    const uint8_t *zone = find(address, '%');
    slice_t bare = before(address, zone);
    if (bare.len < sizeof text) {
        memcpy(text, bare.data, bare.len);
    }
    if (zone == NULL && inet_pton(AF_INET, text, &parsed) == 1) {
        return xstrdup("invalid IP-literal");
    }
    if (inet_pton(AF_INET6, text, &parsed) != 1) {
        return quote_between("invalid host: ParseAddr(", address, "): unable to parse IP");
    }
    return NULL;
}

static char *check_bracketed(slice_t host)
{
    const uint8_t *end = find_last(host, ']');
    if (end == NULL) {
        return xstrdup("missing ']' in host");
    }
    char *error = check_port(from(host, end + 1));
    slice_t address = slice_skip(before(host, end), 1);
    const uint8_t *zone = memmem(address.data, address.len, "%25", 3);
    if (error == NULL) {
        error = check_characters(before(address, zone), IN_HOST);
    }
    if (error == NULL && zone != NULL) {
        error = check_characters(from(address, zone), IN_ZONE);
    }
    return error != NULL ? error : check_address(address);
}

static char *check_host(const url_parts_t *parts)
{
    slice_t host = parts->host;
    const uint8_t *bracket = find_last(host, '[');
    if (bracket != NULL) {
        return bracket == host.data ? check_bracketed(host) : xstrdup("invalid IP-literal");
    }
    /* Go splits at the last colon, unless the scheme is http or https. */
    bool is_http = url_scheme_is(parts, "http") || url_scheme_is(parts, "https");
    const uint8_t *colon = is_http ? find(host, ':') : find_last(host, ':');
    char *error = colon != NULL ? check_port(from(host, colon)) : NULL;
    return error != NULL ? error : check_characters(host, IN_HOST);
}

static char *check_user(slice_t user)
{
    for (size_t i = 0; i < user.len; i++) {
        uint8_t c = user.data[i];
        if (!is_letter(c) && !is_digit(c) && (c == 0 || strchr("-._:~!$&'()*+,;=%@", c) == NULL)) {
            return xstrdup("net/url: invalid userinfo");
        }
    }
    const uint8_t *colon = find(user, ':'); /* separates the password */
    char *error = check_characters(before(user, colon), IN_TEXT);
    return error == NULL && colon != NULL ? check_characters(from(user, colon), IN_TEXT) : error;
}

static bool has_control(slice_t text)
{
    bool is_found = false;
    for (size_t i = 0; i < text.len && !is_found; i++) {
        is_found = text.data[i] < ' ' || text.data[i] == 0x7f;
    }
    return is_found;
}

/* `text` is the URL without its fragment. */
static char *check_parts(const url_parts_t *parts, slice_t text)
{
    if (has_control(text)) {
        return xstrdup("net/url: invalid control character in URL");
    }
    if (slice_starts_with(text, slice_str(":"))) {
        return xstrdup("missing protocol scheme");
    }
    if (!parts->host.data && !slice_starts_with(parts->path, slice_str("/"))) {
        if (parts->scheme.data) {
            return NULL; /* opaque */
        }
        if (find(before(parts->path, find(parts->path, '/')), ':')) {
            return xstrdup("first path segment in URL cannot contain colon");
        }
    }
    char *error = parts->host.data ? check_host(parts) : NULL;
    error = error ? error : check_user(parts->user);
    return error ? error : check_characters(parts->path, IN_TEXT);
}

char *url_syntax_error(slice_t text)
{
    url_parts_t parts = url_split(text);
    slice_t whole = text;
    text.len -= parts.fragment.len;
    char *reason = check_parts(&parts, text);
    if (!reason) {
        text = whole;
        reason = check_characters(parts.fragment, IN_TEXT);
    }
    if (!reason) {
        return NULL;
    }
    char *suffix = xasprintf(": %s", reason);
    char *error = quote_between("parse ", text, suffix);
    free(suffix);
    free(reason);
    return error;
}
