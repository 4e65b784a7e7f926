#include "cli/service/bridge/bridge_cookies.h"

#include <openssl/sha.h>
#include <stdlib.h>

#include "base/xalloc.h"

#define PREFIX "quoral-owner-"

enum { HASH_DIGITS = 16 };

typedef struct {
    char text[HASH_DIGITS + 1];
} cookie_hash_t;

typedef struct {
    slice_t pair_hash; /* empty once it has removed a cookie */
    bool is_own;
} cookie_label_t;

typedef struct {
    cookie_label_t *items;
    size_t n, capacity;
} cookie_labels_t;

static cookie_hash_t hash_text(slice_t text)
{
    static const char digits[] = "0123456789abcdef";
    uint8_t digest[SHA256_DIGEST_LENGTH];
    SHA256(text.data, text.len, digest);
    cookie_hash_t hash = {0};
    for (size_t i = 0; i < HASH_DIGITS; i++) {
        hash.text[i] = digits[(digest[i / 2] >> (i % 2 ? 0 : 4)) & 0xf];
    }
    return hash;
}

/* Jars add and remove quotes, escapes and white space, and the "=" of a cookie that has no name or no value. */
static cookie_hash_t hash_pair(slice_t pair)
{
    buf_t kept = {0};
    for (size_t i = 0; i < pair.len; i++) {
        if (!strchr("\"\\ \t=", pair.data[i])) {
            buf_byte(&kept, pair.data[i]);
        }
    }
    cookie_hash_t hash = hash_text(buf_slice(&kept));
    buf_deinit(&kept);
    return hash;
}

/* Some clients join a response's Set-Cookie headers with commas, and programs send that text on. Some jars also find
 * further cookies after a semicolon or a space. */
slice_t bridge_cookies_without_labels(slice_t text)
{
    static const char separators[] = ",; \t";
    for (size_t i = 0; i < text.len; i++) {
        if ((i == 0 || strchr(separators, text.data[i - 1])) &&
            slice_starts_with(slice_skip(text, i), slice_str(PREFIX))) {
            while (i > 0 && strchr(separators, text.data[i - 1])) {
                i--;
            }
            return slice(text.data, i);
        }
    }
    return text;
}

/* The label's name omits the value, so that a new value replaces the old label. */
void bridge_cookies_write_label(buf_t *out, const char *service, slice_t set_cookie)
{
    slice_t pair = slice_take_until(&(slice_t){set_cookie.data, set_cookie.len}, ';');
    slice_t name = slice_trim(slice_take_until(&(slice_t){pair.data, pair.len}, '='), " \t");
    buf_printf(out, PREFIX "%s-%s=%s", hash_text(slice_str(service)).text, hash_text(name).text,
               hash_pair(pair).text);
    slice_t attributes = slice_skip(set_cookie, pair.len);
    buf_append(out, attributes.data, attributes.len);
}

/* ---- requests ---- */

/* A label after a comma is not from a jar, so it does not count. */
static void add_labels(cookie_labels_t *labels, slice_t cookies, const char *service)
{
    while (cookies.len > 0) {
        slice_t label = slice_trim(slice_take_until(&cookies, ';'), " \t");
        if (!slice_starts_with(label, slice_str(PREFIX))) {
            continue;
        }
        slice_t owner = slice_skip(slice_take_until(&label, '='), strlen(PREFIX));
        labels->items =
            xgrow(labels->items, &labels->capacity, labels->n + 1, sizeof(cookie_label_t));
        labels->items[labels->n++] = (cookie_label_t){
            .pair_hash = slice_trim(label, "\" \t"),
            .is_own = slice_starts_with(owner, slice_str(hash_text(slice_str(service)).text))};
    }
}

/* Two services can set the same pair, which a jar stores once. A label removes only one cookie, because a program may
 * have added a copy by hand. */
static bool take_foreign_label(cookie_labels_t *labels, slice_t pair)
{
    cookie_hash_t hash = hash_pair(pair);
    cookie_label_t *foreign = NULL;
    for (size_t i = 0; i < labels->n; i++) {
        if (!slice_equal(labels->items[i].pair_hash, slice_str(hash.text))) {
            continue;
        }
        if (labels->items[i].is_own) {
            return false;
        }
        foreign = &labels->items[i];
    }
    if (foreign) {
        foreign->pair_hash = (slice_t){0};
    }
    return foreign != NULL;
}

/* Java follows a cookie with attributes such as $Path (RFC 2965), which go with it. */
static void add_allowed(http_fields_t *out, slice_t name, slice_t cookies, cookie_labels_t *labels)
{
    buf_t kept = {0};
    for (bool passes = true; cookies.len > 0;) {
        slice_t pair =
            bridge_cookies_without_labels(slice_trim(slice_take_until(&cookies, ';'), " \t"));
        if (!slice_starts_with(pair, slice_str("$Path=")) &&
            !slice_starts_with(pair, slice_str("$Domain="))) {
            passes = pair.len > 0 && !take_foreign_label(labels, pair);
        }
        if (passes) {
            buf_text(&kept, kept.len > 0 ? "; " : "");
            buf_append(&kept, pair.data, pair.len);
        }
    }
    if (kept.len > 0) {
        http_fields_add(out, name, buf_slice(&kept));
    }
    buf_deinit(&kept);
}

void bridge_cookies_filter(http_fields_t *request, const char *service)
{
    cookie_labels_t labels = {0};
    bool has_label = false;
    slice_t name;
    slice_t value;
    for (size_t at = 0; http_fields_find(request, &at, "cookie", &value);) {
        add_labels(&labels, value, service);
        has_label = has_label || bridge_cookies_without_labels(value).len < value.len;
    }
    if (!has_label) {
        return;
    }
    http_fields_t filtered = {0};
    for (size_t at = 0; http_fields_next(request, &at, &name, &value);) {
        if (http_is_word(name, "cookie")) {
            add_allowed(&filtered, name, value, &labels);
        } else {
            http_fields_add(&filtered, name, value);
        }
    }
    free(labels.items);
    http_fields_deinit(request);
    *request = filtered;
}
