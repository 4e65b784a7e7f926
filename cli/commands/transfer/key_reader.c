#include "cli/commands/transfer/key_reader.h"

#include <ctype.h>

#include "base/encoding/base64.h"
#include "base/text/go_quote.h"
#include "base/xalloc.h"

#define EXPECTED "expected KEY: VALUE pairs"
#define COMMENT_OR_TEXT                                                                            \
    "comments begin with #, not with // or /*: remove the comment, or put the text in quotes"

void key_reader_require(key_reader_t *self, bool condition, const char *problem)
{
    if (!condition && !self->error) {
        self->error = xasprintf("line %zu: %s", self->event.line, problem);
    }
}

void key_reader_require_form(key_reader_t *self, bool condition)
{
    self->has_unknown_form |= !condition && !self->error;
    key_reader_require(self, condition,
                       self->options->under ? EXPECTED : EXPECTED "; a nested file needs --under");
}

void key_reader_require_flat(key_reader_t *self, bool condition)
{
    key_reader_require(
        self, condition,
        self->options->under
            ? EXPECTED
            : "the file is nested: add --under /app/ to join its names into keys such as "
              "/app/db/port, or put a JSON value in single quotes");
}

bool key_reader_next_until(key_reader_t *self, yaml_event_type_t end)
{
    if (!self->error) {
        self->error = yaml_events_next(self->events, &self->event);
        self->has_unknown_form = self->error != NULL;
    }
    if (self->error) {
        self->event = (yaml_item_t){.type = YAML_NO_EVENT};
    }
    return !self->error && self->event.type != end;
}

bool key_reader_is_scalar(const key_reader_t *self, const char *text)
{
    return self->event.type == YAML_SCALAR_EVENT && strcmp(self->event.text, text) == 0;
}

bool key_reader_is_named(const key_reader_t *self, const char *name)
{
    return slice_equal(buf_slice(&self->name), slice_str(name));
}

static void require_size(key_reader_t *self, size_t bytes)
{
    if (bytes > self->options->entry_bytes_max && !self->error) {
        self->error = xasprintf("line %zu: the key and its value exceed %zu bytes; if the members "
                                "allow more, pass their --max-request-bytes",
                                self->line, self->options->entry_bytes_max);
    }
}

/* YAML reads a JavaScript comment as part of the unquoted text beside it. In JSON, that text is a literal. Other
 * text, such as a URL or a wildcard path, is YAML in brackets. */
static bool has_comment(const char *text)
{
    static const char *const words[] = {"true", "false", "null"};
    size_t literal = strspn(text, "0123456789+-") ? strspn(text, "0123456789+-.eE") : 0;
    for (size_t i = 0; i < sizeof words / sizeof *words; i++) {
        literal += strncmp(text, words[i], strlen(words[i])) == 0 ? strlen(words[i]) : 0;
    }
    const char *at = text + literal + strspn(text + literal, " \t\n");
    return at[0] == '/' && (at[1] == '/' || at[1] == '*') &&
           (literal || strpbrk(at, " \t\n") || strstr(at + 2, "*/"));
}

/* Matches a line that is commented out. A name that is a wildcard path continues with a dot or a slash, if at all. */
static bool begins_comment(const yaml_item_t *name)
{
    const char *text = name->text;
    return name->is_plain && name->tag == YAML_ITEM_TEXT && text[0] == '/' &&
           (text[1] == '/' ||
            (text[1] == '*' && (text[2] == ' ' || isalpha((unsigned char)text[2]))));
}

/* YAML allows white space anywhere in base64. */
static bool decode_base64(slice_t text, buf_t *out)
{
    buf_t digits = {0};
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] != ' ' && text.data[i] != '\n') {
            buf_byte(&digits, text.data[i]);
        }
    }
    bool is_valid = base64_decode_any(buf_slice(&digits), out) == 0;
    buf_deinit(&digits);
    return is_valid;
}

void key_reader_decode(key_reader_t *self, bool is_base64, buf_t *out)
{
    const yaml_item_t *event = &self->event;
    buf_clear(out);
    key_reader_require_flat(self, event->type == YAML_SCALAR_EVENT);
    key_reader_require(self, event->tag != YAML_ITEM_OTHER,
                       "put text that begins with ! in quotes");
    if (self->error) {
        return;
    }
    slice_t text = slice_str(event->text);
    key_reader_require(
        self, text.len || !event->is_plain,
        "the value is missing: write \"\" for an empty one, and put text that begins with # or & "
        "in quotes");
    key_reader_require(self, !(self->is_json && event->is_plain && has_comment(event->text)),
                       COMMENT_OR_TEXT);
    require_size(self, text.len / 2); /* before it is copied; base64 shrinks by less than half */
    if (self->error) {
        return;
    }
    size_t mark = slice_starts_with(text, slice_str(KEY_FILE_BINARY)) ? strlen(KEY_FILE_BINARY) : 0;
    if (event->tag == YAML_ITEM_BINARY) {
        key_reader_require(self, decode_base64(slice_skip(text, mark), out), "invalid base64");
    } else if (is_base64 || mark) {
        key_reader_require(self, base64_decode_any(slice_skip(text, mark), out) == 0,
                           "invalid base64");
    } else {
        buf_append(out, text.data, text.len);
    }
}

bool key_reader_next_pair(key_reader_t *self)
{
    if (!key_reader_next_until(self, YAML_MAPPING_END_EVENT)) {
        return false;
    }
    self->line = self->event.line;
    key_reader_require(self, self->event.type == YAML_SCALAR_EVENT,
                       "a name must be text: put a template such as {{ port }} in quotes");
    self->is_merge = self->event.is_plain && key_reader_is_scalar(self, "<<");
    key_reader_decode(self, false, &self->name);
    key_reader_require(self, !begins_comment(&self->event), COMMENT_OR_TEXT);
    /* YAML reads a JavaScript comment before a quoted key as the start of a plain key. */
    key_reader_require(
        self, !self->event.is_plain || !strchr(self->event.text, '"'),
        "a key without quotes contains a quote; comments begin with #, not with // or /*");
    return key_reader_next_until(self, YAML_NO_EVENT);
}

/* Exactly one slash separates a prefix from the path. */
static bytes_t *key_under(const char *under, slice_t path)
{
    buf_t key = {0};
    if (under && *under) {
        buf_text(&key, under);
        buf_text(&key, under[strlen(under) - 1] == '/' ? "" : "/");
        path = slice_skip(path, slice_starts_with(path, slice_str("/")));
    }
    buf_append(&key, path.data, path.len);
    bytes_t *bytes = buf_bytes(&key);
    buf_deinit(&key);
    return bytes;
}

static bool is_null(const key_reader_t *self)
{
    return self->event.is_plain && self->event.tag == YAML_ITEM_TEXT &&
           (key_reader_is_scalar(self, "~") || key_reader_is_scalar(self, "null") ||
            key_reader_is_scalar(self, "Null") || key_reader_is_scalar(self, "NULL"));
}

void key_reader_add(key_reader_t *self, const buf_t *path, const buf_t *value, bool is_leased)
{
    key_file_t *file = self->file;
    bytes_t *key = key_under(self->options->under, buf_slice(path));
    self->bytes += bytes_len(key) + value->len;
    require_size(self, bytes_len(key) + value->len);
    key_reader_require(self, self->bytes <= KEY_FILE_BYTES_MAX,
                       "the keys and values total more than 64 MiB: split the file");
    key_reader_require(self, bytes_len(key) > 0, "a key must not be empty");
    key_reader_require(self, file->count < KEY_FILE_KEYS_MAX,
                       "more than 500,000 keys: split the file");
    file->entries = xgrow(file->entries, &file->capacity, file->count + 1, sizeof *file->entries);
    file->entries[file->count++] =
        (key_file_entry_t){key, buf_bytes(value), self->line, is_leased, is_null(self)};
    file->leased_count += is_leased;
}

void key_reader_add_list(key_reader_t *self, const buf_t *path, bool is_implied)
{
    key_file_t *file = self->file;
    file->lists =
        xgrow(file->lists, &file->list_capacity, file->list_count + 1, sizeof *file->lists);
    file->lists[file->list_count++] = (key_file_list_t){
        key_under(self->options->under, buf_slice(path)), path->len > 0, is_implied};
}

char *key_reader_duplicate(slice_t key, size_t first_line, size_t line)
{
    buf_t error = {0};
    buf_printf(&error, "line %zu: duplicate key ", line);
    buf_go_quoted(&error, key);
    buf_printf(&error, ", which is also in line %zu", first_line);
    return buf_take_text(&error);
}
