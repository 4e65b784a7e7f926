#include "server/options/gates.h"

#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/text/go_quote.h"
#include "base/text/go_value.h"
#include "base/xalloc.h"

/* As in etcd from 3.6 on, checkpoints are persisted with or without LeaseCheckpointPersist. */
static const gate_t gates[] = {
    {"AllAlpha", "ALPHA", false, NULL},
    {"AllBeta", "BETA", false, NULL},
    {"CompactHashCheck", "ALPHA", false, NULL},
    {"FastLeaseKeepAlive", "BETA", true, "every keepalive is confirmed by a read index"},
    {"InitialCorruptCheck", "ALPHA", false, NULL},
    {"LeaseCheckpoint", "ALPHA", false, NULL},
    {"LeaseCheckpointPersist", "ALPHA", false, NULL},
    {"PriorityRequest", "ALPHA", false,
     "an overloaded leader refuses lease revocations like other writes, and retries expiries"},
    {"SetMemberLocalAddr", "ALPHA", false,
     "the routing table chooses the source address of connections to peers"},
    {"StopGRPCServiceOnDefrag", "ALPHA", false, "a member keeps serving while it is defragmented"},
    {"TxnModeWriteWithSharedBuffer", "BETA", true, "it tunes a buffer of etcd's storage engine"},
};

enum { GATES = sizeof gates / sizeof *gates, ALL_ALPHA = 0, ALL_BETA = 1 };

/* A bit for each gate. */
typedef struct {
    uint32_t values;
    uint32_t is_set; /* by the text, directly or through AllAlpha or AllBeta */
} gate_settings_t;

const gate_t *gates_all(size_t *count)
{
    *count = GATES;
    return gates;
}

static bool has_bit(uint32_t bits, size_t index)
{
    return bits >> index & 1;
}

/* Returns GATES for an unknown name. */
static size_t index_of(const char *name)
{
    size_t index = 0;
    while (index < GATES && strcmp(gates[index].name, name) != 0) {
        index++;
    }
    return index;
}

static void set(gate_settings_t *settings, size_t index, bool value)
{
    settings->values = (settings->values & ~(1u << index)) | (uint32_t)value << index;
    settings->is_set |= 1u << index;
}

/* ---- parsing ---- */

/* Returns the length of the white space character at the start of the text, or 0. The set is that of Go's
 * strings.TrimSpace: a YAML block ends with a newline, and text copied from a web page may have no-break spaces. */
static size_t space_length(const char *text)
{
    static const char *const spaces[] = {
        " ",      "\t",     "\n",     "\v",     "\f",     "\r",     "\xc2\x85", "\u00a0", "\u1680",
        "\u2000", "\u2001", "\u2002", "\u2003", "\u2004", "\u2005", "\u2006",   "\u2007", "\u2008",
        "\u2009", "\u200a", "\u2028", "\u2029", "\u202f", "\u205f", "\u3000"};
    for (size_t i = 0; i < sizeof spaces / sizeof *spaces; i++) {
        if (strncmp(text, spaces[i], strlen(spaces[i])) == 0) {
            return strlen(spaces[i]);
        }
    }
    return 0;
}

static char *trim(char *text)
{
    while (space_length(text)) {
        text += space_length(text);
    }
    char *end = text;
    for (char *at = text; *at;) {
        size_t length = space_length(at);
        at += length ? length : 1;
        end = length ? end : at;
    }
    *end = '\0';
    return text;
}

/* One "name=value". If a gate is named twice, the last value wins. */
static char *parse_item(char *item, gate_settings_t *settings)
{
    char *equals = strchr(item, '=');
    if (equals) {
        *equals = '\0';
    }
    const char *name = trim(item);
    if (!equals) {
        return xasprintf("missing bool value for %s", name);
    }
    const char *word = trim(equals + 1);
    bool value = false;
    if (go_parse_bool(word, &value)) {
        char *quoted = quoted_as_typed(word);
        char *error =
            xasprintf("invalid value of %s=%s, err: strconv.ParseBool: parsing %s: invalid syntax",
                      name, word, quoted);
        free(quoted);
        return error;
    }
    size_t index = index_of(name);
    if (index == GATES) {
        return xasprintf("unrecognized feature gate: %s", name);
    }
    set(settings, index, value);
    return NULL;
}

/* AllAlpha and AllBeta set the gates of their stage that the text does not name, regardless of their position. */
static void fill_unnamed(gate_settings_t *settings)
{
    for (size_t i = 0; i < GATES; i++) {
        size_t group = strcmp(gates[i].stage, gates[ALL_ALPHA].stage) == 0 ? ALL_ALPHA : ALL_BETA;
        if (has_bit(settings->is_set, i)) {
            continue;
        }
        if (has_bit(settings->is_set, group)) {
            set(settings, i, has_bit(settings->values, group));
        } else {
            settings->values |= (uint32_t)gates[i].initial << i;
        }
    }
}

static char *parse(const char *text, gate_settings_t *settings)
{
    char *copy = xstrdup(text);
    char *error = NULL;
    char *rest = copy;
    *settings = (gate_settings_t){0};
    while (rest && !error) {
        char *item = strsep(&rest, ",");
        if (*item) {
            error = parse_item(item, settings);
        }
    }
    free(copy);
    fill_unnamed(settings);
    return error;
}

char *gates_check(const char *text)
{
    gate_settings_t settings;
    return parse(text, &settings);
}

/* The first text is spelled out, because AllAlpha in the second does not override AllAlpha in the first. */
char *gates_join(const char *first, const char *second)
{
    gate_settings_t settings;
    free(parse(first, &settings));
    buf_t joined = {0};
    for (size_t i = 0; i < GATES; i++) {
        if (has_bit(settings.is_set, i)) {
            buf_printf(&joined, "%s=%s,", gates[i].name,
                       has_bit(settings.values, i) ? "true" : "false");
        }
    }
    buf_text(&joined, second);
    return buf_take_text(&joined);
}

uint32_t gates_values(const char *text)
{
    gate_settings_t settings;
    free(parse(text, &settings));
    return settings.values;
}

bool gates_sets(const char *text, const char *name)
{
    gate_settings_t settings;
    free(parse(text, &settings));
    return has_bit(settings.is_set, index_of(name));
}

/* ---- values ---- */

bool gates_has(uint32_t values, const char *name)
{
    return has_bit(values, index_of(name));
}

const char *gates_conflict(uint32_t values)
{
    if (gates_has(values, "LeaseCheckpointPersist") && !gates_has(values, "LeaseCheckpoint")) {
        return "enabling feature gate LeaseCheckpointPersist requires enabling feature gate "
               "LeaseCheckpoint";
    }
    return NULL;
}

char *gates_warning(uint32_t values, size_t index)
{
    const gate_t *gate = &gates[index];
    if (!gate->no_effect || has_bit(values, index) == gate->initial) {
        return NULL;
    }
    return xasprintf("the feature gate %s=%s has no effect in Quoral: %s", gate->name,
                     gate->initial ? "false" : "true", gate->no_effect);
}
