/* http_target: parses and normalises the path and query of a request target. Pure. */
#pragma once

#include "base/buf.h"

/* Splits a target, which may be absolute ("http://host/path"), into its percent-decoded path and its query. Returns
 * false if it is malformed. `path` is cleared first, and is not zero-terminated. */
bool http_target(slice_t target, buf_t *path, slice_t *query) __attribute__((warn_unused_result));

/* Returns the authority of an absolute target, which may be empty. Its data is NULL for other targets. */
slice_t http_target_authority(slice_t target);
/* Appends the target without its scheme and authority (RFC 9112 section 3.2.1). */
void http_target_origin_form(slice_t target, buf_t *out);

/* Returns the target's path without decoding it. */
slice_t http_target_path(slice_t target);

/* A clean path has no "." or ".." segment, and no empty one except at its end. These take escaped paths that begin
 * with a slash, and follow the rules of Go's ServeMux. `out` is cleared first. */
bool http_path_is_clean(slice_t path);
void http_path_clean(slice_t path, buf_t *out);

/* Appends the value of a Location header for a clean, escaped path. The value is printable ASCII and cannot name
 * another host. */
void http_location(slice_t path, slice_t query, buf_t *out);

/* Consumes the next key and value of a query and decodes them, skipping malformed pairs. Returns false at the end. */
bool http_query_next(slice_t *rest, buf_t *key, buf_t *value) __attribute__((warn_unused_result));
