#include "server/options/options_suggest.h"

#include <assert.h>
#include <string.h>

#include "base/min_max.h"
#include "server/options/options_keys.h"

enum {
    KEY_MAX = 64, /* the longest known key has 40 characters */
    SHORT_KEY = 8 /* shorter keys resemble too many other words */
};

/* Compares two characters, ignoring case. A "_", as in environment variables, matches a "-". */
static bool is_same(char given, char known)
{
    return given == known || (given == '_' && known == '-') ||
           (given >= 'A' && given <= 'Z' && (given | 0x20) == known);
}

/* The edit distance: insertions, deletions, substitutions and swaps of two neighbouring characters. */
static size_t distance(const char *a, const char *b)
{
    size_t rows[3][KEY_MAX + 1] = {{0}};
    size_t len = strlen(b);
    assert(len <= KEY_MAX); /* `b` is a known key */
    for (size_t k = 0; k <= len; k++) {
        rows[0][k] = k;
    }
    size_t i = 1;
    for (; a[i - 1]; i++) {
        size_t *row = rows[i % 3];
        const size_t *previous = rows[(i - 1) % 3];
        row[0] = i;
        for (size_t k = 1; k <= len; k++) {
            size_t substituted = previous[k - 1] + !is_same(a[i - 1], b[k - 1]);
            row[k] = smaller(substituted, smaller(previous[k], row[k - 1]) + 1);
            if (i > 1 && k > 1 && is_same(a[i - 1], b[k - 2]) && is_same(a[i - 2], b[k - 1])) {
                row[k] = smaller(row[k], rows[(i - 2) % 3][k - 2] + 1);
            }
        }
    }
    return rows[(i - 1) % 3][len];
}

/* etcd 3.6 removed this prefix from its flags. */
static bool is_old_name(const char *key, const char *known)
{
    static const char prefix[] = "experimental-";
    return strncmp(key, prefix, sizeof prefix - 1) == 0 &&
           strcmp(key + sizeof prefix - 1, known) == 0;
}

/* Matches "peer-curve-secret" for "peer-curve-secret-key". */
static bool is_truncated_name(const char *key, const char *known)
{
    size_t len = strlen(key);
    return strchr(key, '-') && strncmp(key, known, len) == 0 && known[len] == '-';
}

/* Returns the largest edit distance at which a key of this length still gets a suggestion. */
static size_t distance_max(size_t len)
{
    return len < SHORT_KEY ? len / 4 : 2;
}

/* Returns whether `known` is a better suggestion than `found`, which may be NULL. If so, updates *nearest. */
static bool is_nearer(const char *key, const char *known, const char *found, size_t *nearest)
{
    size_t edits =
        is_truncated_name(key, known) || is_old_name(key, known) ? 1 : distance(key, known);
    bool nearer = found ? edits < *nearest : edits <= *nearest;
    *nearest = nearer ? edits : *nearest;
    return nearer;
}

const char *options_suggest_key(const char *section, const char *key, bool *is_security)
{
    const char *found = NULL;
    size_t len = strlen(key);
    size_t nearest = distance_max(len);
    const char *known = NULL;
    bool known_is_security = false;
    for (size_t i = 0; len < KEY_MAX && (known = options_key_at(section, i, &known_is_security));
         i++) {
        if (is_nearer(key, known, found, &nearest)) {
            found = known;
            *is_security = known_is_security;
        }
    }
    return found;
}

const char *options_suggest_flag(slice_t name)
{
    const char *found = NULL;
    char key[KEY_MAX] = "";
    size_t nearest = distance_max(name.len);
    if (name.len >= sizeof key) {
        return NULL;
    }
    memcpy(key, name.data, name.len);
    for (unsigned i = 0; i < FLAG_COUNT; i++) {
        const char *known = flag_info((flag_t)i)->name;
        found = is_nearer(key, known, found, &nearest) ? known : found;
    }
    return found;
}
