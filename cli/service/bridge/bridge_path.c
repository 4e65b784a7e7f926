#include "cli/service/bridge/bridge_path.h"

#include "base/text/digit.h"
#include "base/text/host_port.h"
#include "net/http/http_target.h"
#include "net/url_syntax.h"

static void append(buf_t *out, slice_t text)
{
    buf_append(out, text.data, text.len);
}

static bool is_empty_or_starts_with(slice_t text, const char *characters)
{
    return text.len == 0 || (text.data[0] && strchr(characters, text.data[0]));
}

static slice_t without_query(slice_t target)
{
    const uint8_t *mark = target.len ? memchr(target.data, '?', target.len) : NULL;
    return mark ? slice(target.data, (size_t)(mark - target.data)) : target;
}

/* Returns the proxied path without a trailing slash. */
static slice_t base_path(const http_probe_target_t *program)
{
    slice_t base = slice_str(program->path);
    return slice(base.data, base.len - (base.data[base.len - 1] == '/'));
}

static bool is_under(slice_t path, slice_t base)
{
    return slice_starts_with(path, base) &&
           is_empty_or_starts_with(slice_skip(path, base.len), "/");
}

/* ---- hosts ---- */

/* Removes the port from `host`, and returns it. Returns 0 if it is invalid. */
static uint16_t take_port(slice_t *host)
{
    host_port_t parts = host_port_parse(*host);
    if (!parts.has_port) {
        return 80;
    }
    host->len -= parts.port.len + 1;
    return parts.port_number;
}

static slice_t to_address(slice_t name)
{
    return http_is_word(name, "localhost") ? slice_str("127.0.0.1") : name;
}

bool bridge_path_is_loopback(slice_t host)
{
    if (host.len >= BRIDGE_HOST_BYTES || take_port(&host) == 0) {
        return false;
    }
    slice_t rest = to_address(host);
    bool is_ipv4 = slice_starts_with(rest, slice_str("127."));
    for (int i = 0; i < 4 && is_ipv4; i++) {
        slice_t part = i < 3 ? slice_take_until(&rest, '.') : rest;
        uint64_t number = 0;
        is_ipv4 = http_length(part, &number) && number <= UINT8_MAX &&
                  (part.len == 1 || part.data[0] != '0');
    }
    return is_ipv4 || http_is_word(host, "[::1]");
}

bool bridge_path_is_same_host(slice_t a, slice_t b)
{
    return take_port(&a) == take_port(&b) && slice_equal(to_address(a), to_address(b));
}

/* ---- requests ---- */

/* Returns whether a server may take the byte for white space. Python and Node read a request line as Latin-1. */
static bool is_space(uint8_t byte)
{
    enum { NEXT_LINE = 0x85, NO_BREAK_SPACE = 0xa0 };
    return byte <= ' ' || byte == NEXT_LINE || byte == NO_BREAK_SPACE;
}

/* Decodes one byte at the end of `text` from "%2E", "%u002E" or overlong UTF-8. Returns whether it did. */
static bool decode_last(buf_t *text)
{
    const uint8_t *end = text->data + text->len;
    size_t len = 0;
    long value = -1;
    if (text->len >= 2 && (end[-2] & 0xfe) == 0xc0 && (end[-1] & 0xc0) == 0x80) {
        len = 2;
        value = (end[-2] & 1) << 6 | (end[-1] & 0x3f);
    } else if (text->len >= 3 && end[-3] == '%') {
        len = 3;
        value = digits_value(end - 2, 2, 16);
    } else if (text->len >= 6 && http_is_word(slice(end - 6, 4), "%u00")) {
        len = 6;
        value = digits_value(end - 2, 2, 16);
    }
    if (value >= 0) {
        text->len -= len;
        buf_byte(text, (uint8_t)value);
    }
    return value >= 0;
}

/* Reads the path as the most lenient servers do. They decode more than once, take a backslash for a slash, skip white
 * space, and end a segment at a semicolon or NUL. */
static bool has_parent_segment(slice_t path)
{
    static const char ends[] = "/\\;?#";
    buf_t text = {0};
    for (size_t i = 0; i < path.len; i++) {
        buf_byte(&text, path.data[i]);
        while (decode_last(&text)) {
        }
    }
    buf_byte(&text, '/');
    bool is_found = false;
    size_t dots = 0;
    size_t len = 0;
    for (size_t i = 0; i < text.len && !is_found; i++) {
        if (memchr(ends, text.data[i], sizeof ends)) {
            is_found = len == 2 && dots == 2;
            len = dots = 0;
        } else if (!is_space(text.data[i])) {
            len++;
            dots += text.data[i] == '.';
        }
    }
    buf_deinit(&text);
    return is_found;
}

const char *bridge_path_check(slice_t target)
{
    if (!is_empty_or_starts_with(target, "/?")) {
        return "the path must start with a slash";
    }
    for (size_t i = 0; i < target.len; i++) {
        if (target.data[i] <= ' ' || target.data[i] == 0x7f || target.data[i] == '#') {
            return "spaces, control characters and # in a path or query must be percent-encoded";
        }
    }
    return has_parent_segment(without_query(target))
               ? "the path has a \"..\" segment, which could leave the path of --proxy"
               : NULL;
}

void bridge_path_join(buf_t *out, const http_probe_target_t *program, slice_t target)
{
    append(out, without_query(target).len > 0 ? base_path(program) : slice_str(program->path));
    append(out, target);
}

/* ---- redirects ---- */

/* Many clients resolve "http:path" like "path". */
static bool is_http_or_relative(const url_parts_t *url)
{
    return !url->scheme.data || url_scheme_is(url, "http");
}

static bool is_own_host(const http_probe_target_t *program, slice_t host)
{
    uint16_t port = take_port(&host);
    host = slice_trim(host, "[]");
    return port == program->port &&
           (http_is_word(host, program->host) || http_is_word(host, "localhost") ||
            http_is_word(host, "127.0.0.1") || http_is_word(host, "::1") ||
            http_is_word(host, "0.0.0.0"));
}

static const char unreachable[] = "/..%2F";

/* Appends a target that a client passes on as one segment, and for which bridge_path_check then gives the reason. */
static void append_unreachable(buf_t *out, slice_t path)
{
    buf_text(out, unreachable);
    path = slice_trim(path, "/");
    for (size_t i = 0; i < path.len; i++) {
        bool is_slash = path.data[i] == '/' || path.data[i] == '\\';
        append(out, is_slash ? slice_str("%2F") : slice(path.data + i, 1));
    }
}

/* Returns the absolute path of a reference in the response to `target` (RFC 3986 section 5.2). */
static buf_t resolve(const http_probe_target_t *program, slice_t target, const url_parts_t *url)
{
    buf_t path = {0};
    bool is_relative = !is_empty_or_starts_with(url->path, "/");
    if (is_relative || (url->path.len == 0 && !url->host.data)) {
        bridge_path_join(&path, program, without_query(target));
    }
    while (is_relative && path.len > 0 && path.data[path.len - 1] != '/') {
        path.len--;
    }
    append(&path, url->path);
    if (is_relative || path.len == 0 || has_parent_segment(url->path)) {
        buf_t clean = {0};
        bool ends_with_dots =
            path.len > 1 && path.data[path.len - 1] == '.' && strchr("./", path.data[path.len - 2]);
        buf_text(&path, ends_with_dots ? "/" : "");
        http_path_clean(buf_slice(&path), &clean);
        buf_deinit(&path);
        return clean;
    }
    return path;
}

/* Appends the target for a Location that names the program. */
static void append_target(buf_t *out, const http_probe_target_t *program, slice_t target,
                          slice_t location)
{
    url_parts_t url = url_split(location);
    buf_t path = resolve(program, target, &url);
    slice_t rest = buf_slice(&path);
    slice_t base = base_path(program);
    if (is_under(rest, base)) {
        rest = slice_skip(rest, base.len);
        while (slice_starts_with(rest, slice_str("//"))) { /* this would name a host */
            rest = slice_skip(rest, 1);
        }
        append(out, rest);
    } else {
        append_unreachable(out, rest);
    }
    bool keeps_query = is_empty_or_starts_with(location, "#");
    append(out, keeps_query ? slice_skip(target, without_query(target).len) : url.query);
    append(out, url.fragment);
    buf_deinit(&path);
}

void bridge_path_export_location(buf_t *out, const http_probe_target_t *program, slice_t target,
                                 slice_t location)
{
    url_parts_t url = url_split(location);
    if (is_http_or_relative(&url) && (!url.host.data || is_own_host(program, url.host))) {
        append_target(out, program, target, location);
    } else {
        append(out, location);
    }
}

void bridge_path_export_upstream_location(buf_t *out, const http_probe_target_t *program,
                                          slice_t host, slice_t target, slice_t location)
{
    url_parts_t url = url_split(location);
    if (is_http_or_relative(&url) && url.host.data &&
        (bridge_path_is_same_host(url.host, host) || is_own_host(program, url.host))) {
        buf_text(out, "http://");
        append(out, host);
        append_target(out, program, target, location);
    } else {
        bridge_path_export_location(out, program, target, location);
    }
}

void bridge_path_import_upstream_location(buf_t *out, slice_t location)
{
    buf_text(out, is_empty_or_starts_with(location, "?#") ? "/" : "");
    append(out, location);
}

void bridge_path_import_location(buf_t *out, slice_t service_url, slice_t location)
{
    url_parts_t url = url_split(location);
    if (!is_http_or_relative(&url) || url.host.len > 0) {
        append(out, location);
        return;
    }
    append(out, service_url);
    slice_t mark = slice_str(unreachable);
    if (slice_starts_with(url.path, mark)) {
        append_unreachable(out, slice_skip(url.path, mark.len));
    } else if (is_empty_or_starts_with(url.path, "/") && !has_parent_segment(url.path)) {
        append(out, url.path);
    } else {
        append_unreachable(out, url.path);
    }
    append(out, url.query);
    append(out, url.fragment);
}

/* ---- cookies ---- */

/* Appends a Set-Cookie value without Path, and without Domain, for which a caller on loopback would reject it.
 * Returns the path, which is empty if clients use their default (RFC 6265 section 5.2.4). */
static slice_t append_unscoped(buf_t *out, slice_t cookie)
{
    slice_t path = {0};
    append(out, slice_take_until(&cookie, ';'));
    while (cookie.len > 0) {
        slice_t attribute = slice_take_until(&cookie, ';');
        slice_t value = attribute;
        slice_t name = slice_trim(slice_take_until(&value, '='), " \t");
        if (http_is_word(name, "path")) {
            path = slice_trim(value, " \t");
        } else if (!http_is_word(name, "domain")) {
            buf_byte(out, ';');
            append(out, attribute);
        }
    }
    return is_empty_or_starts_with(path, "/") ? path : (slice_t){0};
}

void bridge_path_export_cookie(buf_t *out, const http_probe_target_t *program, slice_t cookie)
{
    slice_t path = append_unscoped(out, cookie);
    slice_t base = base_path(program);
    if (path.len == 0) {
        return;
    }
    buf_text(out, "; Path=");
    if (is_under(base, slice(path.data, path.len - (path.data[path.len - 1] == '/')))) {
        buf_byte(out, '/');
    } else if (is_under(path, base)) {
        append(out, slice_skip(path, base.len));
    } else {
        append_unreachable(out, path);
    }
}

void bridge_path_import_cookie(buf_t *out, slice_t service_url, slice_t target, slice_t cookie)
{
    slice_t path = append_unscoped(out, cookie);
    /* The default is the request's directory, which for the service's own URL contains all services. */
    if (path.len > 0 || is_empty_or_starts_with(target, "?")) {
        buf_text(out, "; Path=");
        append(out, url_split(service_url).path);
        append(out, path.len > 1 ? path : slice_str(""));
    }
}
