#include "messages/services/layout_map.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/limits.h"

static bool is_printable(uint8_t byte)
{
    return byte > ' ' && byte < 0x7f;
}

/* ---- the setting ---- */

static bool overlap(slice_t a, const char *b)
{
    return slice_starts_with(a, slice_str(b)) || slice_starts_with(slice_str(b), a);
}

static const char *check_prefix(slice_t prefix)
{
    size_t printable = 0;
    while (printable < prefix.len && is_printable(prefix.data[printable])) {
        printable++;
    }
    if (prefix.len == 0 || prefix.len > LAYOUT_NAME_BYTES_MAX || printable < prefix.len) {
        return "the prefix is not 1 to 255 printable ASCII characters without spaces";
    }
    if (prefix.data[prefix.len - 1] != '/') {
        return "the prefix does not end with a slash";
    }
    if (overlap(prefix, "/services/") || overlap(prefix, "/subscribers/") ||
        overlap(prefix, LAYOUT_MAP_PREFIX)) {
        return "the prefix overlaps /services/, /subscribers/ or " LAYOUT_MAP_PREFIX;
    }
    return NULL;
}

/* Returns the number of mappings whose prefix does not sort after `key`. */
static size_t upper_bound(const layout_map_t *self, slice_t key)
{
    size_t from = 0;
    size_t to = self->n;
    while (from < to) {
        size_t middle = from + (to - from) / 2;
        if (slice_compare(slice_str(self->items[middle].prefix), key) <= 0) {
            from = middle + 1;
        } else {
            to = middle;
        }
    }
    return from;
}

const char *layout_map_add(layout_map_t *self, slice_t prefix, slice_t layout)
{
    const char *problem = check_prefix(prefix);
    if (problem) {
        return problem;
    }
    if (!layout_find(layout)) {
        return "the layout is not " LAYOUT_NAMES;
    }
    size_t at = upper_bound(self, prefix);
    if (layout_map_find(self, prefix) ||
        (at < self->n && overlap(prefix, self->items[at].prefix))) {
        return "the prefix overlaps another prefix that has a layout";
    }
    _Static_assert(LIMIT_LAYOUT_PREFIXES == 256, "the message below has the number");
    if (self->n == LIMIT_LAYOUT_PREFIXES) {
        return "256 prefixes have a layout already, which is the limit";
    }
    self->items = xgrow(self->items, &self->capacity, self->n + 1, sizeof *self->items);
    memmove(&self->items[at + 1], &self->items[at], (self->n - at) * sizeof *self->items);
    self->items[at] = (layout_mapping_t){.prefix = xstrndup(prefix.data, prefix.len),
                                         .layout = layout_find(layout)};
    self->n++;
    return NULL;
}

const layout_mapping_t *layout_map_find(const layout_map_t *self, slice_t key)
{
    size_t at = upper_bound(self, key);
    return at > 0 && slice_starts_with(key, slice_str(self->items[at - 1].prefix))
               ? &self->items[at - 1]
               : NULL;
}

void layout_map_deinit(layout_map_t *self)
{
    for (size_t i = 0; i < self->n; i++) {
        free(self->items[i].prefix);
    }
    free(self->items);
    *self = (layout_map_t){0};
}

/* ---- names ---- */

/* Writes a valid name, with `slash` in place of each slash, or an escape if that is 0. Escaping percent signs too keeps
 * the instances of a folder distinct. Returns false if the name is empty or too long. */
static bool write_name(slice_t text, char slash, char out[LAYOUT_NAME_BYTES_MAX + 1])
{
    size_t len = 0;
    for (size_t i = 0; i < text.len; i++) {
        uint8_t byte = text.data[i] == '/' && slash ? (uint8_t)slash : text.data[i];
        bool is_plain = is_printable(byte) && byte != '%' && byte != '/';
        if (len + (is_plain ? 1 : 3) > LAYOUT_NAME_BYTES_MAX) {
            return false;
        }
        if (is_plain) {
            out[len++] = (char)byte;
        } else {
            len += (size_t)snprintf(out + len, sizeof "%XX", "%%%02X", byte);
        }
    }
    out[len] = '\0';
    return len > 0;
}

/* Returns the length of the text up to and including its last slash, or 0. */
static size_t through_last_slash(slice_t text)
{
    while (text.len > 0 && text.data[text.len - 1] != '/') {
        text.len--;
    }
    return text.len;
}

bool layout_names_read(const char *prefix, slice_t key, layout_names_t *names)
{
    size_t prefix_len = strlen(prefix);
    if (!slice_starts_with(key, slice_str(prefix))) {
        return false;
    }
    /* Programs often name an instance after its address, and the slashes of a URL do not start a folder. */
    slice_t rest = slice_skip(key, prefix_len);
    const uint8_t *url = rest.len ? memmem(rest.data, rest.len, "://", 3) : NULL;
    slice_t path = slice(rest.data, url ? (size_t)(url - rest.data) : rest.len);
    path.len = through_last_slash(path);
    names->folder = slice(key.data, prefix_len + path.len);
    slice_t service = slice_trim(path, "/");
    if (service.len == 0) {
        service = slice_trim(slice_str(prefix), "/");
        service = slice_skip(service, through_last_slash(service));
    }
    return !memchr(key.data, '\0', names->folder.len) && write_name(service, '.', names->service) &&
           write_name(slice_skip(rest, path.len), 0, names->instance);
}
