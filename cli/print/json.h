/* json: prints lines of JSON as Go's encoding/json does. The text itself is built by base/text/json_writer.h. */
#pragma once

#include <stdio.h>

#include "base/text/json_writer.h"

/* Starts a line that goes to `out`. Finish it with json_line_end. */
json_writer_t *json_line_begin(FILE *out) __attribute__((warn_unused_result));
/* Prints the text so far if it is long. Call this after each item of an unbounded array, to bound memory use. `json`
 * must come from json_line_begin. */
void json_line_drain(json_writer_t *json);
/* Prints the rest of the line and a newline, and frees the writer. */
void json_line_end(json_writer_t **json_p);

/* These omit a member that is zero, false or empty, like Go's tag `omitempty`. */
void json_omitempty_i64(json_writer_t *json, const char *name, int64_t value);
void json_omitempty_u64(json_writer_t *json, const char *name, uint64_t value);
void json_omitempty_bool(json_writer_t *json, const char *name, bool value);
void json_omitempty_text(json_writer_t *json, const char *name, const char *text);
void json_omitempty_base64(json_writer_t *json, const char *name, slice_t bytes);
void json_omitempty_texts(json_writer_t *json, const char *name, char *const *items, size_t n);
