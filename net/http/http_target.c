#include "net/http/http_target.h"

#include "base/text/digit.h"
#include "net/http/http_fields.h"

static bool decode(slice_t text, bool plus_is_blank, buf_t *out)
{
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        if (c == '%') {
            long byte = i + 2 < text.len ? digits_value(text.data + i + 1, 2, 16) : -1;
            if (byte < 0) {
                return false;
            }
            c = (uint8_t)byte;
            i += 2;
        } else if (c == '+' && plus_is_blank) {
            c = ' ';
        }
        buf_byte(out, c);
    }
    return true;
}

slice_t http_target_authority(slice_t target)
{
    static const char scheme[] = "http://";
    const size_t start = sizeof scheme - 1;
    if (target.len < start || !http_is_word(slice(target.data, start), scheme)) {
        return slice(NULL, 0);
    }
    size_t end = start;
    while (end < target.len && target.data[end] != '/' && target.data[end] != '?') {
        end++;
    }
    return slice(target.data + start, end - start);
}

/* Returns the query with its "?", or an empty slice. */
static slice_t query_of(slice_t target)
{
    const uint8_t *mark = target.len ? memchr(target.data, '?', target.len) : NULL;
    return mark ? slice_skip(target, (size_t)(mark - target.data)) : slice(NULL, 0);
}

slice_t http_target_path(slice_t target)
{
    slice_t authority = http_target_authority(target);
    target.len -= query_of(target).len;
    if (!authority.data) {
        return target;
    }
    slice_t path = slice_skip(target, (size_t)(authority.data - target.data) + authority.len);
    return path.len > 0 ? path : slice_str("/");
}

void http_target_origin_form(slice_t target, buf_t *out)
{
    slice_t path = http_target_path(target);
    slice_t query = query_of(target);
    buf_append(out, path.data, path.len);
    buf_append(out, query.data, query.len);
}

bool http_target(slice_t target, buf_t *path, slice_t *query)
{
    slice_t raw = http_target_path(target);
    slice_t marked = query_of(target);
    buf_clear(path);
    *query = marked.len > 0 ? slice_skip(marked, 1) : marked;
    bool rooted = raw.len > 0 && (raw.data[0] == '/' || slice_equal(raw, slice_str("*")));
    return rooted && decode(raw, false, path);
}

/* ---- redirects ---- */

/* Consumes a slash and the segment after it. *rest must not be empty. */
static slice_t next_segment(slice_t *rest)
{
    const uint8_t *end = memchr(rest->data + 1, '/', rest->len - 1);
    slice_t segment = slice(rest->data + 1, (end ? (size_t)(end - rest->data) : rest->len) - 1);
    *rest = slice_skip(*rest, segment.len + 1);
    return segment;
}

static bool is_name(slice_t segment)
{
    return segment.len > 0 && !slice_equal(segment, slice_str(".")) &&
           !slice_equal(segment, slice_str(".."));
}

bool http_path_is_clean(slice_t path)
{
    while (path.len > 1) {
        if (!is_name(next_segment(&path))) {
            return false;
        }
    }
    return true;
}

void http_path_clean(slice_t path, buf_t *out)
{
    bool is_folder = path.len > 0 && path.data[path.len - 1] == '/';
    buf_clear(out);
    while (path.len > 0) {
        slice_t segment = next_segment(&path);
        if (is_name(segment)) {
            buf_byte(out, '/');
            buf_append(out, segment.data, segment.len);
        } else if (segment.len == 2 && out->len > 0) { /* ".." */
            out->len = (size_t)((uint8_t *)memrchr(out->data, '/', out->len) - out->data);
        }
    }
    if (is_folder || out->len == 0) {
        buf_byte(out, '/');
    }
}

static void escape(slice_t text, const char *also, buf_t *out)
{
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        if (c <= ' ' || c >= 0x7f || strchr(also, c)) {
            buf_printf(out, "%%%02X", c);
        } else {
            buf_byte(out, c);
        }
    }
}

void http_location(slice_t path, slice_t query, buf_t *out)
{
    escape(path, "\"#<>\\^`{|}", out); /* browsers would read a backslash as a slash */
    if (query.len > 0) {
        buf_byte(out, '?');
        escape(query, "", out);
    }
}

/* ---- queries ---- */

bool http_query_next(slice_t *rest, buf_t *key, buf_t *value)
{
    while (rest->len > 0) {
        const uint8_t *end = memchr(rest->data, '&', rest->len);
        size_t len = end ? (size_t)(end - rest->data) : rest->len;
        slice_t pair = slice(rest->data, len);
        len += end != NULL;
        *rest = slice(rest->data + len, rest->len - len);
        if (pair.len == 0 || memchr(pair.data, ';', pair.len)) {
            continue;
        }
        const uint8_t *equals = memchr(pair.data, '=', pair.len);
        size_t key_len = equals ? (size_t)(equals - pair.data) : pair.len;
        size_t skip = key_len + (equals != NULL);
        buf_clear(key);
        buf_clear(value);
        if (decode(slice(pair.data, key_len), true, key) &&
            decode(slice(pair.data + skip, pair.len - skip), true, value)) {
            return true;
        }
    }
    return false;
}
