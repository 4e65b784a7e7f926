/* Reads a nested file for `import --under`. A scalar's key is the names and list positions that lead to it, joined with
 * slashes. yaml_events.h bounds the depth, and so the recursion. */
#include <stdlib.h>

#include "base/text/confusable.h"
#include "base/xalloc.h"
#include "cli/commands/transfer/key_reader.h"

typedef struct {
    key_reader_t *reader;
    buf_t path;
    slice_t unchecked; /* the text after `checked_lines` */
    size_t checked_lines;
    unsigned open_lists;
} nested_t;

/* A name in a mapping, and the file's entries and lists that its value has produced. */
typedef struct {
    bytes_t *name;
    size_t line;
    size_t begin, end;
    size_t lists_begin, lists_end;
    size_t source; /* the mapping that has it; of equal names, the lowest source wins */
} pair_t;

/* The pairs of a mapping and of those that are merged into it, which are numbered as they begin. */
typedef struct {
    pair_t *items;
    size_t count, capacity;
    size_t sources;
} pairs_t;

static void read_children(nested_t *self);

/* `password:` is an empty value, but in `color: #fff` and `password: &x1` YAML drops what was meant as the value. */
static bool line_hides_value(nested_t *self)
{
    slice_t line = {0};
    for (; self->checked_lines < self->reader->event.line; self->checked_lines++) {
        line = slice_take_until(&self->unchecked, '\n');
    }
    for (size_t i = 1; i + 1 < line.len; i++) {
        if (strchr(" \t", line.data[i - 1]) && strchr("#&", line.data[i])) {
            return !strchr(" \t#", line.data[i + 1]);
        }
    }
    return false;
}

/* An empty mapping or list gets an empty value, because its presence can be a setting, like Traefik's `tls: {}`. */
static void read_value(nested_t *self, bool is_in_brackets)
{
    key_reader_t *reader = self->reader;
    size_t count = reader->file->count;
    buf_t value = {0};
    bool is_omitted = key_reader_is_scalar(reader, "") && reader->event.is_plain &&
                      reader->event.tag == YAML_ITEM_TEXT;
    if (reader->event.type != YAML_SCALAR_EVENT) {
        buf_byte(&self->path, '/');
        read_children(self);
        self->path.len--;
    } else if (!is_omitted || is_in_brackets || line_hides_value(self)) {
        key_reader_decode(reader, false, &value);
    } else if (!self->open_lists) {
        buf_byte(&self->path, '/');
        key_reader_add_list(reader, &self->path, true);
        self->path.len--;
    }
    if (reader->file->count == count) {
        key_reader_add(reader, &self->path, &value, false);
    }
    buf_deinit(&value);
}

static void read_list(nested_t *self)
{
    key_reader_t *reader = self->reader;
    size_t parent_len = self->path.len;
    bool is_in_brackets = reader->event.is_flow;
    self->open_lists++;
    for (size_t i = 0; key_reader_next_until(reader, YAML_SEQUENCE_END_EVENT); i++) {
        reader->line = reader->event.line;
        key_reader_require(reader,
                           !reader->is_json || !reader->event.is_plain ||
                               (reader->event.end_line == reader->line &&
                                strncmp(reader->event.text, "//", 2) != 0),
                           "a comma is missing, or a comment begins with // instead of #");
        buf_printf(&self->path, "%zu", i);
        read_value(self, is_in_brackets);
        self->path.len = parent_len;
    }
    if (--self->open_lists == 0) {
        key_reader_add_list(reader, &self->path, !parent_len && !reader->file->count);
    }
}

/* ---- mappings ---- */

/* YAML takes such a space for a part of the name, and the name's parent for an empty value. */
static void check_indentation(key_reader_t *reader)
{
    const confusable_t *first = confusable_at_start(buf_slice(&reader->name));
    if (first && first->kind == CONFUSABLE_SPACE && !reader->is_json && !reader->error) {
        reader->error =
            xasprintf("line %zu: found %s in the indentation", reader->line, first->name);
    }
}

static void read_pairs(nested_t *self, pairs_t *pairs)
{
    key_reader_t *reader = self->reader;
    size_t parent_len = self->path.len;
    size_t source = pairs->sources++;
    bool is_in_brackets = reader->event.is_flow;
    size_t merges = 0;
    key_reader_require(reader, reader->event.type == YAML_MAPPING_START_EVENT,
                       "<< needs a mapping or a list of mappings");
    while (key_reader_next_pair(reader)) {
        check_indentation(reader);
        merges += reader->is_merge; /* parsers disagree on which of two would win */
        key_reader_require(reader, merges <= 1,
                           "a mapping has << twice: write <<: [*first, *second]");
        if (!reader->is_merge) {
            pair_t pair = {.name = buf_bytes(&reader->name),
                           .line = reader->line,
                           .begin = reader->file->count,
                           .lists_begin = reader->file->list_count,
                           .source = source};
            buf_append(&self->path, reader->name.data, reader->name.len);
            read_value(self, is_in_brackets);
            self->path.len = parent_len;
            pair.end = reader->file->count;
            pair.lists_end = reader->file->list_count;
            pairs->items = xgrow(pairs->items, &pairs->capacity, pairs->count + 1, sizeof pair);
            pairs->items[pairs->count++] = pair;
        } else if (reader->event.type == YAML_SEQUENCE_START_EVENT) {
            while (key_reader_next_until(reader, YAML_SEQUENCE_END_EVENT)) {
                read_pairs(self, pairs);
            }
        } else {
            read_pairs(self, pairs);
        }
    }
}

static int compare_pairs(const void *a, const void *b)
{
    const pair_t *left = a;
    const pair_t *right = b;
    int order = slice_compare(bytes_slice(left->name), bytes_slice(right->name));
    order = order ? order : (left->source > right->source) - (left->source < right->source);
    return order ? order : (left->begin > right->begin) - (left->begin < right->begin);
}

/* An overridden name loses its whole value (yaml.org/type/merge.html). Its entries stay as gaps until the end, so that
 * the positions in other pairs remain valid. */
static void override(key_reader_t *reader, const pair_t *winner, const pair_t *loser)
{
    if (winner->source == loser->source && !reader->error) {
        reader->error = key_reader_duplicate(bytes_slice(loser->name), winner->line, loser->line);
    }
    for (size_t i = loser->begin; i < loser->end; i++) {
        bytes_unref(&reader->file->entries[i].key);
        bytes_unref(&reader->file->entries[i].value);
    }
    for (size_t i = loser->lists_begin; i < loser->lists_end; i++) {
        bytes_unref(&reader->file->lists[i].prefix);
    }
}

static void read_mapping(nested_t *self)
{
    pairs_t pairs = {0};
    read_pairs(self, &pairs);
    if (pairs.count > 1) {
        qsort(pairs.items, pairs.count, sizeof *pairs.items, compare_pairs);
    }
    for (size_t i = 0; i < pairs.count; i++) {
        pair_t *pair = &pairs.items[i];
        if (i + 1 < pairs.count &&
            slice_equal(bytes_slice(pair->name), bytes_slice(pair[1].name))) {
            override(self->reader, pair, pair + 1);
        }
        bytes_unref(&pair->name);
    }
    free(pairs.items);
}

/* ---- the document ---- */

static void read_children(nested_t *self)
{
    const yaml_item_t *event = &self->reader->event;
    key_reader_require(self->reader, event->tag == YAML_ITEM_TEXT,
                       "a mapping or list has a tag (!), which keys cannot store");
    (event->type == YAML_MAPPING_START_EVENT ? read_mapping : read_list)(self);
}

void key_reader_nested(key_reader_t *self, slice_t text)
{
    nested_t nested = {.reader = self, .unchecked = text};
    read_children(&nested);
    buf_deinit(&nested.path);
    key_file_t *file = self->file;
    size_t kept = 0;
    for (size_t i = 0; i < file->count; i++) {
        if (file->entries[i].key) {
            file->entries[kept++] = file->entries[i];
        }
    }
    file->count = kept;
    kept = 0;
    for (size_t i = 0; i < file->list_count; i++) {
        if (file->lists[i].prefix) {
            file->lists[kept++] = file->lists[i];
        }
    }
    file->list_count = kept;
}
