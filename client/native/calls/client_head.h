/* client_head: the method, path, status and headers that pools and workers exchange (docs/reference/pool_protocol.md,
 * "Heads"). Pure. Writing and reading check the same syntax, because a peer may be any program. */
#pragma once

#include "base/buf.h"
#include "client/quoral.h"

/* Twice the limits of an HTTP message, so that every message fits along with the headers that a proxy adds. */
enum { CLIENT_HEAD_BYTES_MAX = 32768, CLIENT_HEAD_HEADERS_MAX = 128 };

/* A decoded head. It is one allocation, including its strings, which the owner frees. */
typedef struct {
    quoral_head_t fields; /* a response has no method or path */
    int status;           /* 0 in a request */
    quoral_header_t headers[];
} client_head_t;

/* These write to an empty buffer. They return NULL, or a static text that says why the head is invalid. */
const char *client_head_write_request(buf_t *out, const quoral_head_t *head);
const char *client_head_write_response(buf_t *out, int status, const quoral_header_t *headers,
                                       size_t headers_n);

/* Returns whether the bytes after a header's last field claim to be a head. */
bool client_head_is_present(slice_t extension);
/* These return NULL unless `extension` starts with a valid head. */
client_head_t *client_head_read_request(slice_t extension);
client_head_t *client_head_read_response(slice_t extension);

/* These accept a `self` of NULL, which has no headers. */
const quoral_header_t *client_head_headers(const client_head_t *self, size_t *headers_n);
const char *client_head_find(const client_head_t *self, const char *name);

/* Returns whether a worker that ignored the method and path would run a different request. */
bool client_head_needs_http(const quoral_head_t *head);
bool client_head_is_idempotent(const quoral_head_t *head);
/* Returns the code that a response counts as in a worker's statistics and health. */
quoral_code_t client_head_counts_as(int status);
