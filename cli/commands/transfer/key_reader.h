/* key_reader: the position in a key file, shared by the readers of its forms. Pure; private to key_file_read.
 *
 * Scalars are never interpreted, so `no` and `1.10` stay as typed. The first error ends all loops. Errors do not show
 * values, which may be secrets. */
#pragma once

#include "cli/commands/transfer/key_file.h"
#include "messages/yaml/yaml_events.h"

typedef struct {
    key_file_t *file;
    const key_file_options_t *options;
    yaml_events_t *events;
    yaml_item_t event;
    buf_t name;      /* of the current pair */
    size_t line;     /* of that name */
    bool is_merge;   /* that name is YAML's << */
    size_t bytes;    /* of all keys and values so far */
    bool is_json;    /* the document begins with a bracket */
    bool is_etcdctl; /* the file is read as etcdctl's output */
    bool is_dump;    /* it has a record that only etcdctl or Consul would write */
    char *error;
    bool has_unknown_form; /* the error suggests that the file has another format */
} key_reader_t;

/* ---- key_reader.c ---- */
void key_reader_require(key_reader_t *self, bool condition, const char *problem);
/* Like key_reader_require, for a file that has none of the known forms, and for one that is nested. Both suggest
 * --under only if it is missing. */
void key_reader_require_form(key_reader_t *self, bool condition);
void key_reader_require_flat(key_reader_t *self, bool condition);
/* Reads the next event. Returns false if its type is `end`, or after any error. */
bool key_reader_next_until(key_reader_t *self, yaml_event_type_t end);
bool key_reader_is_scalar(const key_reader_t *self, const char *text);
bool key_reader_is_named(const key_reader_t *self, const char *name);
/* Replaces the content of `out` with the bytes of the current scalar. */
void key_reader_decode(key_reader_t *self, bool is_base64, buf_t *out);
/* Reads a name, and moves to the first event of its value. Returns false at the end of the mapping. */
bool key_reader_next_pair(key_reader_t *self);
/* Adds an entry, whose key is `path` under the prefix in the options. */
void key_reader_add(key_reader_t *self, const buf_t *path, const buf_t *value, bool is_leased);
/* Adds a list, whose items begin with `path` under the prefix in the options. */
void key_reader_add_list(key_reader_t *self, const buf_t *path, bool is_implied);
/* Returns the error for a name or key that occurs in two lines. The caller frees it. */
char *key_reader_duplicate(slice_t key, size_t first_line, size_t line);

/* ---- key_reader_dump.c ---- */
bool key_reader_is_etcdctl_part(const key_reader_t *self);
/* These read the mapping or list that the current event begins. */
void key_reader_etcdctl(key_reader_t *self);
void key_reader_records(key_reader_t *self);

/* ---- key_reader_nested.c ---- */
/* Reads the mapping or list that the current event begins. `text` is the whole file. */
void key_reader_nested(key_reader_t *self, slice_t text);
