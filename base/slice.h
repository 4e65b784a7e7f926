/* slice: a borrowed window on bytes. Pure. Owns nothing: valid as long as what it points into. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

typedef struct {
    const uint8_t *data;
    size_t len;
} slice_t;

static inline slice_t slice(const void *data, size_t len)
{
    return (slice_t){.data = data, .len = len};
}

static inline slice_t slice_str(const char *text)
{
    return slice(text, strlen(text));
}

/* Bytewise order, shorter first when one is a prefix of the other: the order of keys. */
static inline int slice_compare(slice_t a, slice_t b)
{
    size_t shared = a.len < b.len ? a.len : b.len;
    int order = shared ? memcmp(a.data, b.data, shared) : 0;
    if (order != 0) {
        return order;
    }
    return a.len < b.len ? -1 : a.len > b.len;
}

static inline bool slice_equal(slice_t a, slice_t b)
{
    return a.len == b.len && (a.len == 0 || memcmp(a.data, b.data, a.len) == 0);
}

/* What is behind the first `count` bytes, of which there are as many. C does not even let 0 be added to NULL. */
static inline slice_t slice_skip(slice_t a, size_t count)
{
    return slice(count ? a.data + count : a.data, a.len - count);
}

/* Removes the text up to and including `separator` from `rest`, and returns it without the separator. */
static inline slice_t slice_take_until(slice_t *rest, char separator)
{
    const uint8_t *end = rest->len ? memchr(rest->data, separator, rest->len) : NULL;
    slice_t part = slice(rest->data, end ? (size_t)(end - rest->data) : rest->len);
    *rest = slice_skip(*rest, part.len + (end != NULL));
    return part;
}

/* Without the characters of `around` at both ends. */
static inline slice_t slice_trim(slice_t a, const char *around)
{
    size_t count = strlen(around);
    while (a.len > 0 && memchr(around, a.data[0], count)) {
        a = slice_skip(a, 1);
    }
    while (a.len > 0 && memchr(around, a.data[a.len - 1], count)) {
        a.len--;
    }
    return a;
}

static inline bool slice_starts_with(slice_t a, slice_t prefix)
{
    return a.len >= prefix.len && (prefix.len == 0 || memcmp(a.data, prefix.data, prefix.len) == 0);
}

static inline bool slice_ends_with(slice_t a, slice_t suffix)
{
    return a.len >= suffix.len && slice_equal(slice_skip(a, a.len - suffix.len), suffix);
}
