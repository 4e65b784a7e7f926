/* Parses the configuration file as etcd does. It is one YAML (or JSON) mapping whose keys are named like flags.
 * Booleans are plain scalars, numbers may have quotes, and lists contain scalars. A null or empty value
 * keeps the default. options_ignored.c handles the keys that set nothing. */
#include <stdlib.h>
#include <string.h>

#include "base/text/go_quote.h"
#include "base/text/go_value.h"
#include "base/text/redact.h"
#include "base/xalloc.h"
#include "messages/yaml/yaml_diagnose.h"
#include "messages/yaml/yaml_events.h"
#include "messages/yaml/yaml_setting.h"
#include "messages/yaml/yaml_value.h"
#include "server/options/options_ignored.h"
#include "server/options/options_keys.h"
#include "server/options/options_steps.h"

/* Which spelling of a key has set a flag. */
typedef enum { GIVEN_NOT, GIVEN_IN_OTHER_CASE, GIVEN } key_spelling_t;

/* The value of a "<<" key that is being read. */
typedef struct yaml_merge {
    const struct yaml_merge *outer;
    /* The range of sequence numbers of the keys in the mappings that it has merged so far. */
    size_t after, last;
} yaml_merge_t;

typedef struct {
    yaml_events_t *events;
    yaml_item_t event;
    slice_t text;
    size_t key_line; /* of the last key */
    bool has_keys, has_known;
    bool has_inner; /* an unknown key has a mapping as its value */
    bool is_later_document;
    const yaml_merge_t *merge; /* the innermost; NULL = none */
    key_spelling_t given[FLAG_COUNT];
    bool is_merged[FLAG_COUNT]; /* set through "<<", so another key may override it */
    size_t key_count;           /* known keys so far; gives them sequence numbers from 1 */
    size_t set_by[FLAG_COUNT];  /* the sequence number of the key that set the flag */
    size_t discovery_line;      /* of discovery-config; 0 = there is none */
    ignored_key_t *ignored;
    size_t ignored_count, ignored_capacity;
    flag_set_t *flags;
    options_t *options;
    char *error;
} config_reader_t;

static void fail(config_reader_t *self, size_t line, char *what)
{
    if (!self->error) {
        self->error = xasprintf("line %zu: %s", line, what);
    }
    free(what);
}

/* Reads the next event. Returns YAML_NO_EVENT if self->error is set. */
static yaml_event_type_t next_event(config_reader_t *self)
{
    if (!self->error) {
        self->error = yaml_events_next(self->events, &self->event);
    }
    if (self->error) {
        self->event = (yaml_item_t){.type = YAML_NO_EVENT};
    }
    return self->event.type;
}

static void put(config_reader_t *self, flag_t flag, const char *key, const char *text)
{
    char *error = flag_set_put(self->flags, flag, text);
    self->options->places[flag] = (option_place_t){.key = key, .line = self->key_line};
    if (error) {
        char *quoted = quoted_as_typed(text);
        char *what = xasprintf("invalid value %s for %s: %s", quoted, key, error);
        fail(self, self->event.line, redact_in(what, text, NULL));
        free(quoted);
        free(error);
    }
}

static void note_key(config_reader_t *self, const char *text, const char *section, const char *key)
{
    options_warn_of_key(self->options, text, section, key, self->key_line, NULL);
}

/* Warns about a number with a leading zero. Like etcd, we read 0300 as octal, which is 192. */
static void note_octal(config_reader_t *self, const char *key, const char *text, const char *digits)
{
    const char *rest = text + strspn(text, "0");
    if (rest > text && *rest && rest[strspn(rest, "01234567")] == '\0' &&
        strcmp(rest, digits) != 0) {
        char *note = xasprintf("a number that begins with 0 is octal: this is %s", digits);
        note_key(self, note, NULL, key);
        free(note);
    }
}

static void put_number(config_reader_t *self, flag_t flag, const char *key, const char *text)
{
    char *digits = yaml_integer(text);
    int64_t number = 0;
    if (flag_parse_with_unit(flag, text, &number)) {
        put(self, flag, key, text);
    } else if (digits) {
        put(self, flag, key, digits);
        note_octal(self, key, text, digits);
    } else {
        char *expected = flag_expected(flag);
        fail(self, self->event.line, xasprintf("%s must be %s", key, expected));
        free(expected);
    }
    free(digits);
}

static void put_duration(config_reader_t *self, flag_t flag, const char *key, const char *text)
{
    int64_t nanoseconds = 0;
    /* A quoted duration needs its unit, because "5" is unlikely to mean nanoseconds. */
    char *digits = self->event.is_plain ? yaml_integer(text) : NULL;
    if (digits && !go_parse_int(digits, 0, &nanoseconds)) {
        char duration[GO_DURATION_BYTES];
        go_format_duration(nanoseconds, duration);
        put(self, flag, key, duration);
    } else {
        put(self, flag, key, text);
    }
    free(digits);
}

static void on_scalar(config_reader_t *self, flag_t flag, const char *key)
{
    const char *text = self->event.text;
    /* `name: ""` sets an empty name instead of keeping the default. An empty `secret` is an error. */
    bool is_empty_name = flag == FLAG_NAME && !self->event.is_plain && *text == '\0';
    if (yaml_setting_is_null(&self->event) && !is_empty_name && flag != FLAG_SECRET) {
        return;
    }
    if (flag == FLAG_V2_DEPRECATION) { /* etcd checks this value only on the command line */
        text = flag_info(flag)->initial;
    }
    const char *word = NULL;
    switch (flag_info(flag)->type) {
    case FLAG_TYPE_DURATION: put_duration(self, flag, key, text); return;
    case FLAG_TYPE_STRINGS:
        /* These flags are comma-separated strings in files too. */
        if (flag != FLAG_HOST_WHITELIST && flag != FLAG_EXTRA_NAMES) {
            fail(self, self->event.line, xasprintf("%s must be a list", key));
            return;
        }
        break;
    case FLAG_TYPE_BOOL:
        word = self->event.is_plain ? yaml_bool(text) : NULL;
        if (!word) {
            fail(self, self->event.line, xasprintf("%s must be true or false", key));
            return;
        }
        text = word;
        break;
    case FLAG_TYPE_UINT:
    case FLAG_TYPE_UINT32:
    case FLAG_TYPE_INT: put_number(self, flag, key, text); return;
    default: break;
    }
    put(self, flag, key, text);
}

/* Returns a hint for a flag that is a string in YAML, but is easily mistaken for a list or mapping. */
static const char *expected_form_hint(flag_t flag)
{
    if (flag == FLAG_INITIAL_CLUSTER) {
        return "; use a single string: name=url,name=url";
    }
    return flag_info(flag)->type == FLAG_TYPE_URLS ? "; use a single comma-separated string" : "";
}

static void on_list(config_reader_t *self, flag_t flag, const char *key)
{
    bool takes_list = flag_info(flag)->type == FLAG_TYPE_STRINGS || flag == FLAG_JOIN;
    if (!takes_list || flag == FLAG_HOST_WHITELIST) {
        fail(self, self->event.line,
             xasprintf("%s must not be a list%s", key, expected_form_hint(flag)));
        return;
    }
    buf_t joined = {0};
    yaml_event_type_t type = next_event(self);
    for (; type == YAML_SCALAR_EVENT; type = next_event(self)) {
        if (joined.len > 0) {
            buf_byte(&joined, ',');
        }
        buf_text(&joined, self->event.text);
    }
    if (type == YAML_SEQUENCE_END_EVENT && joined.len > 0) {
        buf_byte(&joined, '\0');
        put(self, flag, key, (const char *)joined.data);
    } else if (type != YAML_SEQUENCE_END_EVENT && type != YAML_NO_EVENT) {
        fail(self, self->event.line, xasprintf("%s must contain only scalar values", key));
    }
    buf_deinit(&joined);
}

/* Skips the value that starts at the current event. Returns its scalars, without keys and nulls, separated by commas;
 * the caller frees them. */
static char *take_value(config_reader_t *self)
{
    buf_t scalars = {0};
    /* One bit for each level of nesting, which yaml_events bounds. The lowest is the innermost. */
    uint64_t in_mapping = 0;
    uint64_t at_key = 0;
    unsigned depth = 0;
    for (yaml_event_type_t type = self->event.type; type != YAML_NO_EVENT;
         type = next_event(self)) {
        bool is_key = at_key & 1;
        at_key ^= in_mapping & 1;
        if (type == YAML_MAPPING_START_EVENT || type == YAML_SEQUENCE_START_EVENT) {
            in_mapping = in_mapping << 1 | (type == YAML_MAPPING_START_EVENT);
            at_key = at_key << 1 | (in_mapping & 1);
            depth++;
        } else if (type != YAML_SCALAR_EVENT) {
            in_mapping >>= 1;
            at_key >>= 1;
            depth--;
        } else if (!is_key && !yaml_setting_is_null(&self->event)) {
            buf_printf(&scalars, "%s%s", scalars.len ? "," : "", self->event.text);
        }
        if (depth == 0) {
            break;
        }
    }
    return buf_take_text(&scalars);
}

/* Skips the value that starts at the current event. Returns whether it has any content. */
static bool skip_value(config_reader_t *self)
{
    char *scalars = take_value(self);
    bool has_content = *scalars != '\0';
    free(scalars);
    return has_content;
}

static void on_ignored(config_reader_t *self, const char *section, const char *key)
{
    self->has_inner = self->has_inner || self->event.type == YAML_MAPPING_START_EVENT;
    self->ignored = xgrow(self->ignored, &self->ignored_capacity, self->ignored_count + 1,
                          sizeof *self->ignored);
    ignored_key_t *ignored = &self->ignored[self->ignored_count++];
    *ignored = (ignored_key_t){.section = section,
                               .key = xstrdup(key),
                               .line = self->key_line,
                               .is_in_later_document = self->is_later_document};
    ignored->value = take_value(self);
}

/* Returns whether an earlier spelling of the key takes precedence. As in etcd, the documented spelling wins, and
 * otherwise the last one. */
static bool is_overridden(config_reader_t *self, flag_t flag, bool is_exact)
{
    key_spelling_t before = self->given[flag];
    if (before == GIVEN && !is_exact && flag != FLAG_JOIN) {
        return true;
    }
    self->given[flag] = is_exact ? GIVEN : GIVEN_IN_OTHER_CASE;
    return false;
}

/* Returns the key of the next pair, which the caller frees, and moves to the first event of its value. Returns NULL at
 * the end of the mapping or on an error. */
static char *next_key(config_reader_t *self)
{
    yaml_event_type_t type = next_event(self);
    if (type == YAML_MAPPING_END_EVENT || type == YAML_NO_EVENT) {
        return NULL;
    }
    if (type != YAML_SCALAR_EVENT) {
        fail(self, self->event.line,
             xstrdup(type == YAML_MAPPING_START_EVENT
                         ? "{{ }} is an unexpanded template placeholder"
                         : "a key must be a plain name"));
        return NULL;
    }
    if (self->event.is_plain && strchr(self->event.text, '"')) {
        /* YAML reads a JavaScript comment before a quoted key as the start of a plain key. */
        fail(self, self->event.line, xstrdup("comments begin with #, not with // or /*"));
        return NULL;
    }
    char *key = xstrdup(self->event.text);
    self->key_line = self->event.line;
    self->has_keys = self->has_keys || !self->is_later_document;
    if (next_event(self) == YAML_NO_EVENT) {
        free(key);
        return NULL;
    }
    return key;
}

static bool is_set_earlier_in_merge(const config_reader_t *self, flag_t flag)
{
    for (const yaml_merge_t *merge = self->merge; merge; merge = merge->outer) {
        if (self->set_by[flag] > merge->after && self->set_by[flag] <= merge->last) {
            return true;
        }
    }
    return false;
}

/* A key replaces a merged value even if it is empty. */
static void drop_if_merged(config_reader_t *self, flag_t flag)
{
    if (self->is_merged[flag]) {
        flag_set_reset(self->flags, flag);
        self->options->places[flag] = (option_place_t){0};
        self->given[flag] = GIVEN_NOT;
        self->is_merged[flag] = false;
    }
}

/* In etcd, "<<" overrides the keys before it. In YAML it does not, so the file's author expects the earlier value. */
static void check_override(config_reader_t *self, flag_t flag, const char *key, const char *before)
{
    bool protects = flag_info(flag)->section == FLAG_SECTION_SECURITY ||
                    flag_info(flag)->section == FLAG_SECTION_AUTH;
    if (protects && *before && !flag_has_value(self->flags, flag, before)) {
        fail(self, self->key_line,
             xasprintf("this %s is merged with <<, and would override the one that was set "
                       "earlier: move << before the other keys",
                       key));
    }
}

/* Handles a key that is not a section. The current event is the first of its value. */
static void on_value(config_reader_t *self, const char *section, const char *key)
{
    const char *name = NULL;
    flag_t flag = options_key_find(section, key, &name);
    if (flag == FLAG_COUNT || self->is_later_document) {
        on_ignored(self, section, key);
        return;
    }
    self->has_known = true;
    if (is_set_earlier_in_merge(self, flag)) {
        (void)skip_value(self);
        return;
    }
    drop_if_merged(self, flag);
    if (self->given[flag] != GIVEN_NOT && flag != FLAG_JOIN) {
        note_key(self, "duplicate key in configuration file", section, key);
    }
    const flag_value_t *value = &self->flags->values[flag];
    char *overridden = xstrdup(self->merge && value->is_set ? value->text : "");
    self->is_merged[flag] = self->merge != NULL;
    self->set_by[flag] = ++self->key_count;
    if (is_overridden(self, flag, strcmp(name, key) == 0)) {
        (void)skip_value(self);
    } else if (self->event.type == YAML_SCALAR_EVENT) {
        on_scalar(self, flag, name);
    } else if (self->event.type == YAML_SEQUENCE_START_EVENT) {
        on_list(self, flag, name);
    } else {
        size_t line = self->event.line;
        free(next_key(self)); /* reports an unexpanded {{ name }} */
        fail(self, line, xasprintf("%s must not be a mapping%s", name, expected_form_hint(flag)));
    }
    check_override(self, flag, name, overridden);
    free(overridden);
}

static void read_mapping(config_reader_t *self, const char *section);

/* "<<" takes a section as a whole: it does not combine the keys of two sections. */
static void on_section(config_reader_t *self, const char *section)
{
    bool is_security = false;
    const char *key = NULL;
    for (size_t i = 0; (key = options_key_at(section, i, &is_security)) != NULL; i++) {
        if (is_set_earlier_in_merge(self, options_key_find(section, key, &key))) {
            (void)skip_value(self);
            return;
        }
    }
    for (size_t i = 0;
         !self->is_later_document && (key = options_key_at(section, i, &is_security)) != NULL;
         i++) {
        drop_if_merged(self, options_key_find(section, key, &key));
    }
    read_mapping(self, section);
}

/* YAML's merge key. In a list of mappings, the first one that has a key decides. */
static void on_merge(config_reader_t *self, const char *section)
{
    size_t line = self->key_line;
    yaml_merge_t merge = {.outer = self->merge, .after = self->key_count, .last = self->key_count};
    self->merge = &merge;
    if (self->event.type == YAML_MAPPING_START_EVENT) {
        read_mapping(self, section);
    } else {
        bool is_list = self->event.type == YAML_SEQUENCE_START_EVENT;
        while (is_list && next_event(self) == YAML_MAPPING_START_EVENT) {
            read_mapping(self, section);
            merge.last = self->key_count;
        }
        if (self->event.type != YAML_SEQUENCE_END_EVENT) {
            fail(self, line, xstrdup("<< must be a mapping or a list of mappings"));
        }
    }
    self->merge = merge.outer;
}

/* Returns whether the section has any content. Other keys than its own two may have been indented by mistake. */
static bool read_discovery(config_reader_t *self, const char *section)
{
    if (self->event.type != YAML_MAPPING_START_EVENT) {
        return skip_value(self);
    }
    bool has_content = false;
    for (char *key; (key = next_key(self)) != NULL; free(key)) {
        if (strcasecmp(key, "token") == 0 || strcasecmp(key, "client") == 0) {
            has_content |= skip_value(self);
        } else {
            on_ignored(self, section, key);
            has_content |= *self->ignored[self->ignored_count - 1].value != '\0';
        }
    }
    return has_content;
}

static void on_discovery(config_reader_t *self, const char *section)
{
    size_t line = self->key_line;
    if (!read_discovery(self, section)) {
        return;
    }
    options_warn_of_key(self->options,
                        "discovery-config has no effect: discovery services are not supported",
                        NULL, "discovery-config", line, NULL);
    self->discovery_line = line;
}

static void read_mapping(config_reader_t *self, const char *section)
{
    for (char *key; (key = next_key(self)) != NULL; free(key)) {
        const char *inner = section ? NULL : options_section_find(key);
        size_t line = self->key_line;
        self->has_known = self->has_known || (inner && !self->is_later_document);
        if (strcmp(key, "<<") == 0) {
            on_merge(self, section);
        } else if (!inner) {
            on_value(self, section, key);
        } else if (strcmp(inner, "discovery-config") == 0) {
            on_discovery(self, inner);
        } else if (self->event.type == YAML_MAPPING_START_EVENT) {
            on_section(self, inner);
        } else if (skip_value(self)) {
            fail(self, line, xasprintf("%s must be a mapping", inner));
        }
    }
}

/* Reads the content of a document, including its end event. */
static void read_document(config_reader_t *self)
{
    yaml_event_type_t type = next_event(self);
    bool is_empty = type == YAML_SCALAR_EVENT && yaml_setting_is_null(&self->event);
    if (type == YAML_MAPPING_START_EVENT) {
        read_mapping(self, NULL);
    } else if (self->is_later_document) {
        (void)skip_value(self);
    } else if (type != YAML_NO_EVENT && !is_empty) {
        char *cause =
            yaml_diagnose_lines(self->text, self->event.line - 1, self->event.end_line - 1);
        if (cause && !self->error) {
            self->error = cause;
        } else {
            free(cause);
            fail(self, self->event.line,
                 xstrdup("the file must contain one mapping: lines of \"key: value\""));
        }
    }
    (void)next_event(self);
}

/* etcd reads only the first document. The keys of the others count as ignored. */
static void read_stream(config_reader_t *self)
{
    (void)next_event(self); /* the stream's start */
    while (next_event(self) == YAML_DOCUMENT_START_EVENT) {
        read_document(self);
        self->is_later_document = true;
    }
}

/* Runs the checks that need the whole file. */
static void check_file(config_reader_t *self)
{
    for (size_t i = 0; i < self->ignored_count && !self->error; i++) {
        self->error = options_check_ignored(self->flags, &self->ignored[i], self->options);
    }
    bool is_nested = self->has_inner && !self->has_known;
    /* Such a file is typically the result of a failed export. */
    if ((!self->has_keys || is_nested) && !self->error) {
        options_note(self->options, LEVEL_WARN,
                     "the configuration file sets nothing: all settings are defaults", NULL);
    }
    if (is_nested) {
        options_refuse_new(self->options,
                           xstrdup("it sets nothing: settings must be at the top level, not nested "
                                   "under another key as in a Kubernetes ConfigMap"));
    }
    if (self->discovery_line && !self->flags->values[FLAG_INITIAL_CLUSTER].is_set) {
        options_refuse_new(self->options, xasprintf("line %zu: discovery-config: " NO_DISCOVERY,
                                                    self->discovery_line));
    }
}

char *options_parse_yaml(flag_set_t *flags, slice_t content, options_t *self)
{
    buf_t text = {0};
    char *error = yaml_setting_decode(content, &text);
    if (error) {
        buf_deinit(&text);
        return error;
    }
    config_reader_t reader = {.flags = flags, .options = self, .text = buf_slice(&text)};
    reader.events = yaml_events_new(reader.text);
    read_stream(&reader);
    check_file(&reader);
    for (size_t i = 0; i < reader.ignored_count; i++) {
        free(reader.ignored[i].key);
        free(reader.ignored[i].value);
    }
    free(reader.ignored);
    yaml_events_destroy(&reader.events);
    buf_deinit(&text);
    return reader.error;
}
