#include "server/options/flags.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/text/go_quote.h"
#include "base/text/go_value.h"
#include "base/text/confusable.h"
#include "base/text/redact.h"
#include "base/text/text.h"
#include "base/text/units.h"
#include "base/xalloc.h"
#include "server/options/founders.h"
#include "server/options/gates.h"

static const flag_info_t table[] = {
#define X(id, name, type, initial, support, section, in_file, detail, help)                        \
    {name,    FLAG_TYPE_##type, initial, FLAG_SUPPORT_##support, FLAG_SECTION_##section,           \
     in_file, detail,           help},
    FLAG_TABLE(X)
#undef X
};

const flag_info_t *flag_info(flag_t flag)
{
    assert(flag < FLAG_COUNT);
    return &table[flag];
}

flag_t flag_find(const char *name, size_t len)
{
    for (unsigned i = 0; i < FLAG_COUNT; i++) {
        if (strlen(table[i].name) == len && memcmp(table[i].name, name, len) == 0) {
            return (flag_t)i;
        }
    }
    return FLAG_COUNT;
}

char *flag_env_name(flag_t flag, const char *prefix)
{
    char *name = xasprintf("%s_%s", prefix, flag_info(flag)->name);
    for (char *c = name + strlen(prefix); *c; c++) {
        if (*c == '-') {
            *c = '_';
        } else if (*c >= 'a' && *c <= 'z') {
            *c = (char)(*c - 'a' + 'A');
        }
    }
    return name;
}

void flag_set_reset(flag_set_t *self, flag_t flag)
{
    urls_deinit(&self->values[flag].urls);
    free(self->values[flag].all);
    self->values[flag].all = NULL;
    char *error = flag_set_put(self, flag, table[flag].initial);
    assert(!error);
    self->values[flag].is_set = false;
}

void flag_set_init(flag_set_t *self)
{
    *self = (flag_set_t){0};
    for (unsigned i = 0; i < FLAG_COUNT; i++) {
        flag_set_reset(self, (flag_t)i);
    }
}

void flag_set_deinit(flag_set_t *self)
{
    for (unsigned i = 0; i < FLAG_COUNT; i++) {
        free(self->values[i].text);
        free(self->values[i].all);
        urls_deinit(&self->values[i].urls);
    }
    *self = (flag_set_t){0};
}

/* Go's flag package reports a range error as such, and every other failure as "parse error". */
static char *number_error(const char *reason)
{
    return reason ? xstrdup(reason == go_out_of_range ? reason : "parse error") : NULL;
}

/* In etcd, --max-concurrent-streams has a custom type that reports the full error of strconv. */
static char *uint32_error(const char *reason, const char *text)
{
    if (!reason) {
        return NULL;
    }
    char *quoted = quoted_as_typed(text);
    char *error = xasprintf("strconv.ParseUint: parsing %s: %s", quoted, reason);
    free(quoted);
    return error;
}

static bool is_one_of(const char *words, const char *text, bool any_case)
{
    size_t len = strlen(text);
    for (const char *word = words; *word;) {
        size_t size = strcspn(word, ",");
        if (size == len &&
            (any_case ? strncasecmp(word, text, len) : memcmp(word, text, len)) == 0) {
            return true;
        }
        word += size + (word[size] == ',');
    }
    return false;
}

/* Finds characters that got into a value by accident: from a word processor, or from an environment file whose reader
 * keeps quotes and Windows line endings. Free text, such as a path, may contain characters that a URL may not. */
char *flag_find_damage(flag_t flag, const char *text)
{
    slice_t whole = slice_str(text);
    flag_type_t type = flag_info(flag)->type;
    bool is_url = type == FLAG_TYPE_URLS || flag == FLAG_INITIAL_CLUSTER;
    bool is_free = (type == FLAG_TYPE_STRING || type == FLAG_TYPE_STRINGS) && !is_url;
    const confusable_t *first = is_free ? confusable_at_start(whole) : confusable_find(whole);
    const confusable_t *trap = first ? first : confusable_at_end(whole);
    if (trap && !(is_free && trap->kind == CONFUSABLE_DASH)) {
        return xasprintf("it %s %s",
                         !is_free        ? "contains"
                         : trap == first ? "begins with"
                                         : "ends with",
                         trap->name);
    }
    char last = whole.len ? text[whole.len - 1] : '\0';
    if (whole.len > 1 && (last == '"' || last == '\'') && text[0] == last) {
        return xstrdup("it is enclosed in quotation marks, which are treated as part of the value");
    }
    if (!is_url && (last == '\r' || last == '\n')) {
        return xasprintf("it ends with a %s, which is treated as part of the value",
                         last == '\r' ? "carriage return (Windows line ending)" : "newline");
    }
    return NULL;
}

static bool counts_bytes(flag_t flag)
{
    return strstr(flag_info(flag)->name, "-bytes") != NULL;
}

bool flag_parse_with_unit(flag_t flag, const char *text, int64_t *number)
{
    if (flag == FLAG_HEARTBEAT || flag == FLAG_ELECTION || flag == FLAG_AUTH_TTL) {
        return units_parse_duration(text, flag == FLAG_AUTH_TTL ? 1000000000 : 1000000, number);
    }
    return counts_bytes(flag) && units_parse_size(text, number);
}

char *flag_expected(flag_t flag)
{
    const flag_info_t *info = flag_info(flag);
    if (flag == FLAG_HEARTBEAT || flag == FLAG_ELECTION) {
        return xstrdup("a whole number of milliseconds, such as 500 or 2s");
    }
    if (flag == FLAG_AUTH_TTL) {
        return xstrdup("a whole number of seconds, such as 300 or 5m");
    }
    if (counts_bytes(flag)) {
        return xstrdup("a size, such as 1048576, 64MiB or 8GB");
    }
    switch (info->type) {
    case FLAG_TYPE_BOOL: return xstrdup("true or false");
    case FLAG_TYPE_INT: return xstrdup("a whole number");
    case FLAG_TYPE_UINT:
    case FLAG_TYPE_UINT32: return xstrdup("a whole number, 0 or more");
    case FLAG_TYPE_DURATION: return xstrdup("a duration with a unit, such as 300ms or 1h30m");
    case FLAG_TYPE_CHOICE:
    case FLAG_TYPE_LEVEL: return xasprintf("one of %s", info->detail);
    default: return NULL;
    }
}

/* Appends the expected format to an error, because Go's texts, such as "parse error", do not give it. Takes the
 * error. */
static char *with_expected(flag_t flag, char *error)
{
    char *expected = error ? flag_expected(flag) : NULL;
    if (!expected) {
        return error;
    }
    char *text = xasprintf("%s (expected %s)", error, expected);
    free(expected);
    free(error);
    return text;
}

/* etcd takes free text literally, so options_check_suspicious only warns about it. With a damaged path, though, data
 * would be written to an unexpected directory. */
static bool tolerates_damage(flag_t flag)
{
    flag_type_t type = flag_info(flag)->type;
    return (type == FLAG_TYPE_STRING || type == FLAG_TYPE_STRINGS) && flag != FLAG_DATA_DIR &&
           flag != FLAG_WAL_DIR && flag != FLAG_BACKUP_DIR && flag != FLAG_CONFIG_FILE &&
           flag != FLAG_INITIAL_CLUSTER;
}

char *flag_redact(flag_t flag, const char *text)
{
    bool is_secret = flag == FLAG_DISCOVERY_USER || flag == FLAG_DISCOVERY_PASSWORD ||
                     flag == FLAG_DISCOVERY_TOKEN || flag == FLAG_AUTH_TOKEN;
    return is_secret ? xstrdup(REDACTED) : redact(text);
}

static bool takes_addresses(flag_t flag)
{
    return text_ends_with(flag_info(flag)->name, "-urls") || flag == FLAG_INITIAL_CLUSTER ||
           flag == FLAG_JOIN || flag == FLAG_LISTEN_DNS || flag == FLAG_EXTRA_NAMES;
}

char *flag_set_put(flag_set_t *self, flag_t flag, const char *text)
{
    const flag_info_t *info = flag_info(flag);
    flag_value_t *value = &self->values[flag];
    const char *problem = takes_addresses(flag) ? redact_check_addresses(text) : NULL;
    char *error = problem                  ? xstrdup(problem)
                  : tolerates_damage(flag) ? NULL
                                           : flag_find_damage(flag, text);
    if (error) {
        return error;
    }
    int64_t number = 0;
    if (flag_parse_with_unit(flag, text, &number)) {
        char *digits = xasprintf("%lld", (long long)number);
        error = flag_set_put(self, flag, digits);
        free(digits);
        return error;
    }
    switch (info->type) {
    case FLAG_TYPE_STRING:
    case FLAG_TYPE_STRINGS: break;
    case FLAG_TYPE_BOOL: error = number_error(go_parse_bool(text, &value->yes)); break;
    case FLAG_TYPE_UINT:
        error = number_error(go_parse_uint(text, 0, UINT64_MAX, &value->number));
        break;
    case FLAG_TYPE_UINT32:
        error = uint32_error(go_parse_uint(text, 0, UINT32_MAX, &value->number), text);
        break;
    case FLAG_TYPE_INT: error = number_error(go_parse_int(text, 0, &value->integer)); break;
    case FLAG_TYPE_DURATION:
        error = go_parse_duration(text, &value->integer, NULL) ? NULL : xstrdup("parse error");
        break;
    case FLAG_TYPE_URLS:
        /* As in etcd, an empty text leaves the list unchanged. */
        error = *text ? urls_parse(&value->urls, text) : NULL;
        break;
    case FLAG_TYPE_CHOICE:
    case FLAG_TYPE_LEVEL:
        error = is_one_of(info->detail, text, info->type == FLAG_TYPE_LEVEL) ||
                        (info->type == FLAG_TYPE_LEVEL && !*text)
                    ? NULL
                    : xstrdup("invalid value");
        break;
    case FLAG_TYPE_GATES: error = gates_check(text); break;
    }
    if (flag == FLAG_JOIN && *text) {
        founders_append(&value->all, text);
    }
    if (!error) {
        free(value->text);
        value->text = xstrdup(text);
        value->is_set = true;
    }
    return with_expected(flag, error);
}

bool flag_has_value(const flag_set_t *self, flag_t flag, const char *text)
{
    const flag_info_t *info = flag_info(flag);
    const flag_value_t *value = &self->values[flag];
    flag_set_t parsed = {0};
    char *error = flag_set_put(&parsed, flag, text);
    if (error) {
        free(error);
        return false;
    }
    const flag_value_t *other = &parsed.values[flag];
    bool same = false;
    switch (info->type) {
    case FLAG_TYPE_STRING:
    case FLAG_TYPE_STRINGS:
    case FLAG_TYPE_CHOICE:
    case FLAG_TYPE_LEVEL:
    case FLAG_TYPE_GATES:
        assert(other->text);
        same = strcmp(value->text, other->text) == 0;
        break;
    case FLAG_TYPE_BOOL: same = value->yes == other->yes; break;
    case FLAG_TYPE_UINT:
    case FLAG_TYPE_UINT32: same = value->number == other->number; break;
    case FLAG_TYPE_INT:
    case FLAG_TYPE_DURATION: same = value->integer == other->integer; break;
    case FLAG_TYPE_URLS: same = urls_equal(&value->urls, &other->urls); break;
    }
    flag_set_deinit(&parsed);
    return same;
}
