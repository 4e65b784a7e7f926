/* bolt_read: reads the rows of a bbolt database that is in memory. For any input, reads stay in bounds and iteration
 * terminates. Pure. */
#pragma once

#include "store/etcd/bolt_page.h"

/* The error message for BOLT_MALFORMED. */
#define BOLT_DAMAGED "the database in the file is damaged"

enum { BOLT_END = 1, BOLT_MALFORMED = 2, BOLT_DEPTH_MAX = 32 };

typedef struct {
    slice_t file; /* borrowed */
    size_t page_bytes;
    uint64_t pages, root;
    uint64_t freelist; /* its page id, or BOLT_NO_FREELIST */
    bool is_modified;  /* by a transaction after the one that first filled it */
} bolt_t;

/* Uses the newer of the valid meta pages. Returns 0, or BOLT_MALFORMED with a static message in *why. */
int bolt_open(bolt_t *self, slice_t file, const char **why) __attribute__((warn_unused_result));

/* The length that the database has according to its meta page. 0 if there is no valid meta page. */
uint64_t bolt_expected_bytes(slice_t file);
/* Whether the file starts like a database but ends before its first meta page does. */
bool bolt_ends_in_first_page(slice_t file);

/* Gets a page, including its overflow pages. Returns false if `id` is not a valid page. */
bool bolt_page_bytes(const bolt_t *self, uint64_t id, slice_t *bytes)
    __attribute__((warn_unused_result));

/* Iterates over one tree in key order. */
typedef struct {
    const bolt_t *bolt;
    struct {
        bolt_node_t node;
        size_t next;
    } levels[BOLT_DEPTH_MAX];
    size_t depth;
    bool has_last;
    slice_t last; /* the previous key; requiring keys to ascend rules out cycles */
} bolt_cursor_t;

/* Opens a cursor over the top-level buckets. Returns 0 or BOLT_MALFORMED. */
int bolt_buckets(const bolt_t *self, bolt_cursor_t *cursor) __attribute__((warn_unused_result));
/* Opens a cursor over the rows in `bucket`. Returns 0 or BOLT_MALFORMED. */
int bolt_enter(const bolt_t *self, const bolt_row_t *bucket, bolt_cursor_t *cursor)
    __attribute__((warn_unused_result));
/* Like bolt_enter, by name. Returns 0, BOLT_END if there is no such bucket, or BOLT_MALFORMED. */
int bolt_find(const bolt_t *self, const char *name, bolt_cursor_t *cursor)
    __attribute__((warn_unused_result));
/* Returns 0 with the next row, BOLT_END or BOLT_MALFORMED. */
int bolt_next(bolt_cursor_t *self, bolt_row_t *row) __attribute__((warn_unused_result));
/* Looks up a key with a linear scan. Returns 0, BOLT_END if it is absent, or BOLT_MALFORMED. */
int bolt_get(const bolt_t *self, const char *bucket, slice_t key, slice_t *value)
    __attribute__((warn_unused_result));
