/* key_file: the files of `quoralctl export` and `import` (docs/reference/quoralctl.md#export-and-import). Pure;
 * embedded, one owner.
 *
 * A file is one flat mapping from keys to values, in YAML or JSON. Bytes that are not text are written as
 * KEY_FILE_BINARY and base64, which is a standard tag in YAML, and the start of a string in JSON. */
#pragma once

#include "base/buf.h"

#define KEY_FILE_BINARY "!!binary "

enum {
    KEY_FILE_BYTES_MAX = 64 << 20, /* fits the largest import in base64 */
    KEY_FILE_KEYS_MAX = 500000,    /* bounds the memory for a file of tiny keys */
};

typedef struct {
    bytes_t *key, *value;
    size_t line;
    bool is_leased; /* only etcdctl's output has such keys */
    bool is_null;   /* an error, unless a merge overrides the entry */
} key_file_entry_t;

/* A list in a nested file. Its items are the keys in which a number follows the prefix. */
typedef struct {
    bytes_t *prefix;
    bool has_name; /* false if the whole file is the list */
    /* The file has a name without a value, or is only [], so it may be a list that has lost its last item. */
    bool is_implied;
} key_file_list_t;

typedef struct {
    key_file_entry_t *entries; /* sorted by key, without duplicates */
    size_t count, capacity;
    size_t leased_count;
    key_file_list_t *lists; /* only those that are not inside another list */
    size_t list_count, list_capacity;
    bool has_flags; /* a key from Consul has flags, which Quoral cannot store */
} key_file_t;

typedef struct {
    const char *under;      /* the prefix for all keys, which also allows a nested file; or NULL */
    size_t entry_bytes_max; /* of a key and its value */
} key_file_options_t;

/* Also reads the output of `etcdctl get -w json`, and Consul's dumps. Returns NULL, or an error that the caller
 * frees. Call key_file_deinit in either case. It frees `content`. */
char *key_file_read(key_file_t *self, buf_t *content, const key_file_options_t *options)
    __attribute__((warn_unused_result));
void key_file_deinit(key_file_t *self);

/* Appends a key to a file. `out` must be empty before the first key. */
void key_file_write(buf_t *out, bool is_json, slice_t key, slice_t value);
void key_file_write_end(buf_t *out, bool is_json);
