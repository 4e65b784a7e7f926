/* Finds out which form a key file has, and reads it. */
#include <stdlib.h>

#include "base/text/go_quote.h"
#include "base/text/text.h"
#include "base/text/text_lines.h"
#include "base/xalloc.h"
#include "messages/yaml/json_comments.h"
#include "cli/commands/transfer/key_reader.h"
#include "messages/yaml/yaml_diagnose.h"
#include "messages/yaml/yaml_json.h"

#define FORMATS                                                                                    \
    "import reads YAML, JSON, and the dumps of etcdctl and Consul; to convert another format, "    \
    "see docs/guides/importing.md"

static void read_pairs(key_reader_t *self)
{
    buf_t value = {0};
    while (key_reader_next_pair(self)) {
        self->is_etcdctl = key_reader_is_etcdctl_part(self);
        key_reader_decode(self, false, &value);
        key_reader_add(self, &self->name, &value, false);
    }
    buf_deinit(&value);
}

static void read_stream(key_reader_t *self, slice_t text, bool is_nested)
{
    bool has_content = false;
    self->events = yaml_events_new(text);
    (void)key_reader_next_until(self, YAML_STREAM_START_EVENT);
    while (key_reader_next_until(self, YAML_STREAM_END_EVENT) &&
           key_reader_next_until(self, YAML_NO_EVENT)) {
        key_reader_require(self, self->file->count == 0 || key_reader_is_scalar(self, ""),
                           "a second document begins here: put each document in its own file, and "
                           "import each with a different prefix in --under");
        self->is_json = self->event.is_flow;
        has_content |= self->event.type != YAML_SCALAR_EVENT;
        if (is_nested && self->event.type != YAML_SCALAR_EVENT) {
            key_reader_nested(self, text);
        } else if (self->event.type == YAML_MAPPING_START_EVENT) {
            (self->is_etcdctl ? key_reader_etcdctl : read_pairs)(self);
        } else if (self->event.type == YAML_SEQUENCE_START_EVENT) {
            key_reader_records(self);
        } else if (!self->error && !key_reader_is_scalar(self, "")) {
            self->error = yaml_diagnose_lines(text, self->event.line - 1, self->event.line - 1);
            key_reader_require(self, false, "expected KEY: VALUE pairs");
            self->has_unknown_form = true;
        }
        (void)key_reader_next_until(self, YAML_DOCUMENT_END_EVENT);
    }
    /* In a pipeline, the status of a failed converter is lost, and only its empty output shows the failure. */
    if (!has_content && !self->error) {
        self->error = xstrdup("the input is empty; to import no keys, write {}");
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
            return key_reader_duplicate(key, self->entries[i - 1].line, self->entries[i].line);
        }
    }
    return NULL;
}

/* Storing the word would turn a password that is not set into the password "null". */
static char *refuse_null(const key_file_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        if (self->entries[i].is_null) {
            buf_t error = {0};
            buf_printf(&error, "line %zu: the key ", self->entries[i].line);
            buf_go_quoted(&error, bytes_slice(self->entries[i].key));
            buf_text(&error, " cannot be null: write \"\" for an empty value, or put null or ~ in "
                             "quotes to store it as text");
            return buf_take_text(&error);
        }
    }
    return NULL;
}

static void replace(buf_t *text, buf_t *next)
{
    buf_deinit(text);
    *text = *next;
    *next = (buf_t){0};
}

static char *decode(buf_t *text)
{
    if (text->len > KEY_FILE_BYTES_MAX) {
        return xasprintf("the file is larger than %d MiB: split it", KEY_FILE_BYTES_MAX >> 20);
    }
    buf_t next = {0};
    const char *reason = text_decode(buf_slice(text), &next);
    replace(text, &next);
    if (reason) {
        return xstrdup(reason);
    }
    slice_t mark = slice_str("\ufeff"); /* a conversion to UTF-16 may have added a second one */
    slice_t decoded = buf_slice(text);
    if (slice_starts_with(decoded, mark)) {
        buf_append(&next, decoded.data + mark.len, decoded.len - mark.len);
        replace(text, &next);
    }
    return NULL;
}

/* Each step frees its input, so that it needs only two copies of a large file. */
static char *normalize(buf_t *text)
{
    buf_t next = {0};
    yaml_from_json(buf_slice(text), &next);
    replace(text, &next);
    char *error = text_lines_utf8(buf_slice(text), &next);
    replace(text, &next);
    return error;
}

static void read_again(key_reader_t *self, slice_t text, bool is_nested)
{
    free(self->error);
    self->error = NULL;
    self->has_unknown_form = false;
    self->bytes = 0;
    key_file_deinit(self->file);
    read_stream(self, text, is_nested);
}

static char *read_text(key_file_t *self, buf_t *content, const key_file_options_t *options)
{
    key_reader_t reader = {.file = self, .options = options, .error = normalize(content)};
    bool may_be_nested = options->under && !reader.error;
    read_stream(&reader, buf_slice(content), false);
    if (reader.is_etcdctl) { /* its "count" may have been taken for a key */
        read_again(&reader, buf_slice(content), false);
    }
    if (may_be_nested && !reader.is_dump) {
        read_again(&reader, buf_slice(content), true);
    }
    buf_deinit(content);
    if (reader.has_unknown_form) {
        char *error = xasprintf("%s (" FORMATS ")", reader.error);
        free(reader.error);
        return error;
    }
    reader.error = reader.error ? reader.error : refuse_null(self);
    return reader.error ? reader.error : sort_entries(self);
}

char *key_file_read(key_file_t *self, buf_t *content, const key_file_options_t *options)
{
    *self = (key_file_t){0};
    char *error = decode(content);
    if (error) {
        buf_deinit(content);
        return error;
    }
    buf_t uncommented = {0};
    buf_append(&uncommented, content->data, content->len);
    if (json_comments_erase(&uncommented)) {
        replace(content, &uncommented);
    }
    buf_deinit(&uncommented);
    return read_text(self, content, options);
}

void key_file_deinit(key_file_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        bytes_unref(&self->entries[i].key);
        bytes_unref(&self->entries[i].value);
    }
    for (size_t i = 0; i < self->list_count; i++) {
        bytes_unref(&self->lists[i].prefix);
    }
    free(self->entries);
    free(self->lists);
    *self = (key_file_t){0};
}
