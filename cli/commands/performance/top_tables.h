/* top_tables: the tables and measures of a TopResponse, their order, and their JSON form. Pure.
 *
 * The cluster measures its own load, so top only displays it: top_text.h lays it out, and top_live.h refreshes it. The
 * command check generates a load instead (load.h), and measures it at the client. */
#pragma once

#include <native.pb-c.h>

#include "base/buf.h"

enum { TOP_ROWS_MAX = 50 }; /* the largest TopRequest.limit */

/* In the order of the columns. */
typedef enum {
    TOP_BY_TIME,
    TOP_BY_REQUESTS,
    TOP_BY_READ,
    TOP_BY_WRITTEN,
    TOP_BY_EVENTS,
    TOP_BY_COUNT,
} top_sort_t;

typedef enum {
    TOP_OF_USERS,
    TOP_OF_HOSTS,
    TOP_OF_CLIENTS,
    TOP_OF_PREFIXES,
    TOP_OF_KEYS,
    TOP_OF_SIZES, /* largest_prefixes, which has no loads */
    TOP_OF_COUNT,
} top_section_t;

/* The values of --sort. */
extern const char *const top_sort_names[TOP_BY_COUNT];

/* `load` may be NULL. */
uint64_t top_amount(const Quoral__Load *load, top_sort_t measure);
/* Returns the user, connection and prefix that account for most of a row's load in one measure. */
Quoral__TopCause top_cause(const Quoral__TopEntry *row, top_sort_t measure);

/* Returns the number of rows in a table, up to `limit`. */
size_t top_row_count(const Quoral__TopResponse *top, top_section_t section, size_t limit);
/* Returns the rows of a table other than TOP_OF_SIZES. */
Quoral__TopEntry **top_rows(const Quoral__TopResponse *top, top_section_t section);
/* Sorts every table by a measure, in descending order. */
void top_sort(Quoral__TopResponse *top, top_sort_t measure);

/* Appends one line of JSON with up to `limit` rows of each table. `has_hex_ids` is for --hex. */
void top_json(buf_t *out, const Quoral__TopResponse *top, top_sort_t sort, size_t limit,
              bool has_hex_ids);

enum { TOP_MEMORY_USES = 6 };
typedef struct {
    const char *name;
    uint64_t bytes;
} top_memory_use_t;
/* Lists what a member uses its memory for, including the remainder that it does not attribute. */
void top_memory_uses(const Quoral__Memory *memory, top_memory_use_t uses[TOP_MEMORY_USES]);
