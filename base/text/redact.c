#include "base/text/redact.h"

#include <stdlib.h>
#include <string.h>

#include "base/text/go_quote.h"
#include "base/xalloc.h"

#define BLANKS " \t\r\n"
#define DIGITS "0123456789"
#define LOWER  "abcdefghijklmnopqrstuvwxyz"
#define UPPER  "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
/* The characters of Z85 that are rare in paths and addresses. One key in 2,000 has none of them. */
#define Z85_RARE "+^!*?&<>(){}@$#"

enum {
    CURVE_KEY_LEN = 40,
    CONTENT_LEN_MIN = 32,
    WORD_LEN_MAX = 1024, /* a credentials file is longer in every encoding */
};

/* ---- content ---- */

static size_t count(slice_t text, const char *characters)
{
    size_t found = 0;
    for (size_t i = 0; i < text.len; i++) {
        found += strchr(characters, text.data[i]) != NULL;
    }
    return found;
}

static bool contains(slice_t text, const char *word)
{
    return memmem(text.data, text.len, word, strlen(word)) != NULL;
}

static bool is_curve_key(slice_t text)
{
    return text.len == CURVE_KEY_LEN &&
           count(text, DIGITS LOWER UPPER Z85_RARE ".-:=/[]%") == text.len &&
           count(text, Z85_RARE) > 0 && count(text, UPPER) > 0 && !contains(text, "://");
}

/* A JSON web token has two dots as well. */
static bool is_host_name(slice_t text)
{
    return count(text, DIGITS LOWER UPPER "-.") == text.len && count(text, ".") >= 2 &&
           !slice_starts_with(text, slice_str("eyJ"));
}

/* A path can consist of the same characters, but has fewer capitals than the 40% of base64. */
static bool is_base64(slice_t text)
{
    return text.len >= CONTENT_LEN_MIN && !is_host_name(text) &&
           count(text, DIGITS LOWER UPPER BLANKS "+/=-_.") == text.len &&
           count(text, UPPER) * 5 >= text.len && count(text, LOWER) * 5 >= text.len &&
           count(text, DIGITS) > 0;
}

static slice_t trimmed(const char *text)
{
    return slice_trim(slice_str(text), BLANKS "\"'");
}

/* Unlike other content, these cannot be a list of addresses. */
static bool is_key(slice_t text)
{
    return contains(text, "-----BEGIN") || contains(text, "PRIVATE KEY") ||
           contains(text, "secret-key =") || contains(text, "AGE-SECRET-KEY-") ||
           is_curve_key(text) || is_base64(text) ||
           (text.len > WORD_LEN_MAX && count(text, ",:") == 0);
}

bool redact_is_content(const char *text)
{
    slice_t all = trimmed(text);
    bool is_json = all.len > 0 && all.data[0] == '{' && contains(all, "\"") && contains(all, ":");
    bool is_hex = count(all, DIGITS "abcdefABCDEF") == all.len;
    return is_key(all) ||
           (all.len >= CONTENT_LEN_MIN && (is_json || is_hex || contains(all, "\n")));
}

/* ---- URLs ---- */

/* Returns whether the list's entry that includes `at` is the path of a socket, in which @ and ? mean nothing. */
static bool is_in_socket_path(const char *text, const char *at)
{
    const char *entry = at;
    while (entry > text && entry[-1] != ',') {
        entry--;
    }
    char *before = xstrndup(entry, (size_t)(at - entry));
    bool is_socket =
        strcasestr(before, "unix:") || strcasestr(before, "unixs:") || strcasestr(before, "ipc:");
    free(before);
    return is_socket;
}

/* Returns the last @ from `part` to `end` that may end user information, or NULL. In a list of NAME=URL, the next
 * entry's name may have one too. */
static const char *find_at_sign(const char *text, const char *part, const char *end, bool has_next)
{
    const char *comma = has_next ? memrchr(part, ',', (size_t)(end - part)) : NULL;
    bool has_name = comma && memchr(comma, '=', (size_t)(end - comma));
    const char *at = memrchr(part, '@', (size_t)((has_name ? comma : end) - part));
    while (at && is_in_socket_path(text, at)) {
        at = memrchr(part, '@', (size_t)(at - part));
    }
    return at;
}

/* People do not escape their passwords, so user information reaches from a scheme to the last @ before the next one.
 * Without a scheme, it needs a colon before any slash, which tells it from a path or an email address. */
static char *mask_urls(const char *text)
{
    buf_t out = {0};
    for (const char *part = text, *end = NULL; *part; part = end) {
        const char *scheme = strstr(part, "://");
        end = scheme ? scheme + strlen("://") : part + strlen(part);
        const char *at = find_at_sign(text, part, end, scheme != NULL);
        bool has_user = at && (part > text || part[strcspn(part, ":/@")] == ':');
        const char *query = part > text ? memchr(part, '?', (size_t)(end - part)) : NULL;
        const char *host = has_user ? at : part;
        buf_text(&out, has_user ? REDACT_MASK : "");
        if (query && !is_in_socket_path(text, query)) {
            /* If the @ is in the query, the text after it is not a host. */
            buf_append(&out, host, query > host ? (size_t)(query - host) : 0);
            buf_text(&out, query > host || !has_user ? "?" REDACT_MASK : "");
            break;
        }
        buf_append(&out, host, (size_t)(end - host));
    }
    return buf_take_text(&out);
}

const char *redact_check_addresses(const char *list)
{
    if (is_key(trimmed(list))) {
        return "expected an address, but got what looks like a key or a file's content";
    }
    char *masked = mask_urls(list);
    bool is_same = strcmp(masked, list) == 0;
    free(masked);
    return is_same ? NULL : "an address must not contain a user name, password or query";
}

/* ---- messages ---- */

char *redact(const char *text)
{
    return redact_is_content(text) ? xstrdup(REDACTED) : mask_urls(text);
}

bool redact_applies(const char *text)
{
    char *shown = redact(text);
    bool differs = strcmp(shown, text) != 0;
    free(shown);
    return differs;
}

char *redact_unknown(const char *word)
{
    char *shown = redact(word);
    const char *colon = strchr(shown, ':');
    bool is_address = colon && strspn(colon + 1, "/ " DIGITS) > 0;
    size_t len = strcspn(shown, shown[0] == '-' ? "=:" BLANKS : is_address ? "=" : "=:");
    if (!shown[len] || !shown[len + 1] || strspn(shown, "-") == len) {
        return shown;
    }
    char *name = xasprintf("%.*s" REDACT_MASK, (int)len + 1, shown);
    free(shown);
    return name;
}

/* Takes the message. */
static char *replace(char *message, const char *old, const char *new)
{
    buf_t out = {0};
    const char *rest = message;
    for (const char *at; (at = strstr(rest, old)) != NULL; rest = at + strlen(old)) {
        buf_append(&out, rest, (size_t)(at - rest));
        buf_text(&out, new);
    }
    buf_text(&out, rest);
    free(message);
    return buf_take_text(&out);
}

char *redact_unknown_in(char *message, const char *word)
{
    char *shown = redact_unknown(word);
    message = strcmp(shown, word) != 0 ? replace(message, word, shown) : message;
    free(shown);
    return message;
}

char *redact_in(char *message, const char *input, const char *place)
{
    char *shown = place && redact_is_content(input)
                      ? xasprintf("(%s is not shown: it may be a secret)", place)
                      : redact(input);
    if (strcmp(shown, input) != 0) {
        char *quoted = quoted_as_typed(shown);
        char *forms[] = {go_quoted(input, strlen(input)), quoted_as_typed(input)};
        for (size_t i = 0; i < sizeof forms / sizeof *forms; i++) {
            message = replace(message, forms[i], quoted);
            free(forms[i]);
        }
        message = replace(message, input, shown);
        free(quoted);
    }
    free(shown);
    return message;
}
