/* Reads a key file. Scalars are never interpreted, so `no` and `1.10` stay as typed. Errors do not show values, which
 * may be secrets. */
#include <stdlib.h>

#include "base/encoding/base64.h"
#include "base/text/go_quote.h"
#include "base/text/text.h"
#include "base/text/text_lines.h"
#include "base/xalloc.h"
#include "cli/commands/transfer/key_file.h"
#include "messages/yaml/yaml_diagnose.h"
#include "messages/yaml/yaml_events.h"
#include "messages/yaml/yaml_json.h"

typedef struct {
    key_file_t *file;
    yaml_events_t *events;
    yaml_item_t event;
    buf_t name;      /* of the current pair */
    size_t line;     /* of that name */
    bool is_etcdctl; /* the file has turned out to be etcdctl's output */
    char *error;
} key_file_reader_t;

static const char nested[] = "nested mappings and lists are not supported: write each key in full, "
                             "as in /app/db/port: 5432, and put a JSON value in single quotes";
static const char foreign[] = "expected KEY: VALUE pairs, or the output of `etcdctl get -w json` "
                              "or `consul kv export`";

static void require(key_file_reader_t *self, bool condition, const char *problem)
{
    if (!condition && !self->error) {
        self->error = xasprintf("line %zu: %s", self->event.line, problem);
    }
}

/* Reads the next event. Returns false if its type is `end`, or after any error. */
static bool next_until(key_file_reader_t *self, yaml_event_type_t end)
{
    self->error = self->error ? self->error : yaml_events_next(self->events, &self->event);
    if (self->error) {
        self->event = (yaml_item_t){.type = YAML_NO_EVENT};
    }
    return !self->error && self->event.type != end;
}

static bool is_scalar(const key_file_reader_t *self, const char *text)
{
    return self->event.type == YAML_SCALAR_EVENT && strcmp(self->event.text, text) == 0;
}

static bool is_named(const key_file_reader_t *self, const char *name)
{
    return slice_equal(buf_slice(&self->name), slice_str(name));
}

/* Replaces the content of `out` with the bytes of the current scalar. */
static void decode(key_file_reader_t *self, bool is_base64, buf_t *out)
{
    const yaml_item_t *event = &self->event;
    buf_clear(out);
    require(self, event->type == YAML_SCALAR_EVENT, nested);
    require(self, event->tag != YAML_ITEM_OTHER, "put text that begins with ! in quotes");
    if (self->error) {
        return;
    }
    slice_t text = slice_str(event->text);
    require(
        self, text.len || !event->is_plain,
        "the value is missing: write \"\" for an empty one, and put text that begins with # or & "
        "in quotes");
    size_t mark = slice_starts_with(text, slice_str(KEY_FILE_BINARY)) ? strlen(KEY_FILE_BINARY) : 0;
    if (is_base64 || mark || event->tag == YAML_ITEM_BINARY) {
        require(self, base64_decode_any(slice_skip(text, mark), out) == 0, "invalid base64");
    } else {
        buf_append(out, text.data, text.len);
    }
}

/* Reads a name, and moves to the first event of its value. Returns false at the end of the mapping. */
static bool next_pair(key_file_reader_t *self)
{
    if (!next_until(self, YAML_MAPPING_END_EVENT)) {
        return false;
    }
    self->line = self->event.line;
    decode(self, false, &self->name);
    /* YAML reads a JavaScript comment before a quoted key as the start of a plain key. */
    require(self, !self->event.is_plain || !strchr(self->event.text, '"'),
            "a key without quotes contains a quote; comments begin with #, not with // or /*");
    return next_until(self, YAML_NO_EVENT);
}

static void add(key_file_reader_t *self, const buf_t *key, const buf_t *value, bool is_leased)
{
    key_file_t *file = self->file;
    require(self, key->len > 0, "a key must not be empty");
    require(self, file->count < KEY_FILE_KEYS_MAX, "more than 500,000 keys: split the file");
    file->entries = xgrow(file->entries, &file->capacity, file->count + 1, sizeof *file->entries);
    file->entries[file->count++] =
        (key_file_entry_t){buf_bytes(key), buf_bytes(value), self->line, is_leased};
    file->leased_count += is_leased;
}

/* ---- the output of etcdctl and Consul ---- */

/* Reads one object with a key and a value. Returns whether the value is present. */
static bool read_record(key_file_reader_t *self)
{
    buf_t key = {0};
    buf_t value = {0};
    size_t keys = 0;
    size_t values = 0;
    bool is_leased = false;
    bool is_generated = false; /* in a handwritten list, the values would not be base64 */
    require(self, self->event.type == YAML_MAPPING_START_EVENT, foreign);
    while (next_pair(self)) {
        require(self, self->event.type == YAML_SCALAR_EVENT, foreign);
        if (is_named(self, "key")) {
            keys++;
            decode(self, self->is_etcdctl, &key);
        } else if (is_named(self, "value") && !(self->event.is_plain && is_scalar(self, "null"))) {
            values++;
            decode(self, true, &value);
        }
        is_generated |= is_named(self, self->is_etcdctl ? "mod_revision" : "flags");
        is_leased |= is_named(self, "lease") && !is_scalar(self, "0");
        self->file->has_flags |= is_named(self, "flags") && !is_scalar(self, "0");
    }
    require(self, is_generated && keys == 1 && values <= 1, foreign);
    add(self, &key, &value, is_leased);
    buf_deinit(&key);
    buf_deinit(&value);
    return values > 0;
}

static void read_records(key_file_reader_t *self)
{
    bool has_values = false;
    while (next_until(self, YAML_SEQUENCE_END_EVENT)) {
        has_values |= read_record(self);
    }
    require(self, has_values || self->file->count == self->file->leased_count,
            "no key has a value, as in the output of --keys-only: use `quoralctl export` instead");
}

static bool is_etcdctl_part(const key_file_reader_t *self)
{
    return (is_named(self, "header") && self->event.type == YAML_MAPPING_START_EVENT) ||
           (is_named(self, "kvs") && self->event.type == YAML_SEQUENCE_START_EVENT);
}

static void read_etcdctl(key_file_reader_t *self)
{
    while (next_pair(self)) {
        if (!is_etcdctl_part(self)) {
            require(self,
                    self->event.type == YAML_SCALAR_EVENT &&
                        (is_named(self, "count") || is_named(self, "more")),
                    foreign);
            require(self, !is_scalar(self, "true"), "keys are missing: get them without --limit");
        } else if (is_named(self, "kvs")) {
            read_records(self);
        } else {
            bool has_revision = false;
            while (next_pair(self)) {
                require(self, self->event.type == YAML_SCALAR_EVENT, nested);
                has_revision |= is_named(self, "revision");
            }
            require(self, has_revision, nested);
        }
    }
}

/* ---- the file ---- */

static void read_pairs(key_file_reader_t *self)
{
    buf_t value = {0};
    while (next_pair(self)) {
        self->is_etcdctl = is_etcdctl_part(self);
        decode(self, false, &value);
        add(self, &self->name, &value, false);
    }
    buf_deinit(&value);
}

static void read_stream(key_file_reader_t *self, slice_t text)
{
    self->events = yaml_events_new(text);
    (void)next_until(self, YAML_STREAM_START_EVENT);
    while (next_until(self, YAML_STREAM_END_EVENT) && next_until(self, YAML_NO_EVENT)) {
        require(self, self->file->count == 0 || is_scalar(self, ""),
                "a second document begins here: remove the --- before it");
        if (self->event.type == YAML_MAPPING_START_EVENT) {
            (self->is_etcdctl ? read_etcdctl : read_pairs)(self);
        } else if (self->event.type == YAML_SEQUENCE_START_EVENT) {
            read_records(self);
        } else if (!self->error && !is_scalar(self, "")) {
            self->error = yaml_diagnose_lines(text, self->event.line - 1, self->event.line - 1);
            require(self, false, foreign);
        }
        (void)next_until(self, YAML_DOCUMENT_END_EVENT);
    }
    yaml_events_destroy(&self->events);
    buf_deinit(&self->name);
}

static int compare_entries(const void *a, const void *b)
{
    const key_file_entry_t *left = a;
    const key_file_entry_t *right = b;
    int order = slice_compare(bytes_slice(left->key), bytes_slice(right->key));
    return order ? order : (left->line > right->line) - (left->line < right->line);
}

static char *sort_entries(key_file_t *self)
{
    if (self->count > 1) {
        qsort(self->entries, self->count, sizeof *self->entries, compare_entries);
    }
    for (size_t i = 1; i < self->count; i++) {
        slice_t key = bytes_slice(self->entries[i].key);
        if (slice_equal(key, bytes_slice(self->entries[i - 1].key))) {
            buf_t error = {0};
            buf_printf(&error, "line %zu: duplicate key ", self->entries[i].line);
            buf_go_quoted(&error, key);
            buf_printf(&error, ", which is also in line %zu", self->entries[i - 1].line);
            return buf_take_text(&error);
        }
    }
    return NULL;
}

static char *normalize(slice_t content, buf_t *out)
{
    if (content.len > KEY_FILE_BYTES_MAX) {
        return xasprintf("the file is larger than %d MiB: split it", KEY_FILE_BYTES_MAX >> 20);
    }
    const char *reason = text_decode(content, out);
    if (reason) {
        return xstrdup(reason);
    }
    buf_t yaml = {0};
    yaml_from_json(buf_slice(out), &yaml);
    buf_clear(out);
    char *error = text_lines(buf_slice(&yaml), out);
    buf_deinit(&yaml);
    return error;
}

char *key_file_read(key_file_t *self, slice_t content)
{
    *self = (key_file_t){0};
    buf_t text = {0};
    key_file_reader_t reader = {.file = self, .error = normalize(content, &text)};
    read_stream(&reader, buf_slice(&text));
    if (reader.is_etcdctl) { /* start again, because its "count" may have been taken for a key */
        free(reader.error);
        reader.error = NULL;
        key_file_deinit(self);
        read_stream(&reader, buf_slice(&text));
    }
    buf_deinit(&text);
    return reader.error ? reader.error : sort_entries(self);
}

void key_file_deinit(key_file_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        bytes_unref(&self->entries[i].key);
        bytes_unref(&self->entries[i].value);
    }
    free(self->entries);
    *self = (key_file_t){0};
}
