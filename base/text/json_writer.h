/* json_writer: appends compact JSON to a buffer, inserting commas and escaping all text. Pure. */
#pragma once

#include "base/buf.h"

typedef struct {
    buf_t *out;
    bool escapes_html; /* also escape <, >, &, U+2028 and U+2029, as Go's encoding/json does */
    bool needs_comma;
} json_writer_t; /* initialise with {.out = &buffer} */

/* In all functions, `name` is the member's name, or NULL for an array item, the top-level value, or a value that
 * follows json_write_name. Members written without json_write_open form a fragment without braces. */

/* `bracket` is '{' or '[', and '}' or ']' to close. */
void json_write_open(json_writer_t *self, const char *name, char bracket);
void json_write_close(json_writer_t *self, char bracket);
/* Starts a member whose name is not a C string. */
void json_write_name(json_writer_t *self, slice_t name);

void json_write_null(json_writer_t *self, const char *name);
void json_write_bool(json_writer_t *self, const char *name, bool value);
void json_write_i64(json_writer_t *self, const char *name, int64_t value);
void json_write_u64(json_writer_t *self, const char *name, uint64_t value);
/* Each byte that is not part of valid UTF-8 becomes U+FFFD, as in Go, so the result is always valid JSON. */
void json_write_slice(json_writer_t *self, const char *name, slice_t text);
void json_write_text(json_writer_t *self, const char *name, const char *text);
/* A string made by printf, and then escaped. */
void json_write_format(json_writer_t *self, const char *name, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
void json_write_base64(json_writer_t *self, const char *name, slice_t bytes);
/* Starts a value that the caller appends to the returned buffer. That value must be valid JSON. */
buf_t *json_write_raw(json_writer_t *self, const char *name);
