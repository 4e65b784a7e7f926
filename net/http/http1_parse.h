/* http1_parse: parses the first line and headers of an HTTP/1.x request or response. Pure and stateless.
 *
 * To prevent request smuggling (RFC 9112 section 11.2), it rejects folded lines, conflicting lengths, unknown transfer
 * codings, and whitespace before a colon in a request. In a response, it removes that whitespace (section 5.1). */
#pragma once

#include "net/http/http_fields.h"

typedef struct {
    slice_t method;
    slice_t target; /* as sent; if it is absolute, its authority replaces the Host field */
    bool is_head;   /* the method is HEAD */
    bool minor;     /* true for HTTP/1.1, false for HTTP/1.0 */
    bool keep_alive;
    bool expect_continue;
    bool chunked;
    uint64_t body_bytes; /* Content-Length, or 0 if it is absent */
} http1_request_t;       /* slices point into the input */

enum { HTTP1_MORE = 1 };

/* Returns 0 after filling *request, *fields and *used (the size of the head), or HTTP1_MORE if the head is incomplete.
 * Any other result is the status to respond with before closing the connection: 400, 431, 501 or 505. */
int http1_parse(slice_t input, http1_request_t *request, http_fields_t *fields, size_t *used)
    __attribute__((warn_unused_result));

/* Returns the text of the response with such a status. */
const char *http1_error_text(int status);

typedef struct {
    int status;
    bool keep_alive;
    bool chunked;
    bool has_length; /* a body that has no length and is not chunked ends with the connection */
    uint64_t body_bytes;
} http1_response_t;

/* Like http1_parse, for the response to a GET or POST. It returns 431 if the head exceeds the limits. */
int http1_parse_response(slice_t input, http1_response_t *response, http_fields_t *fields,
                         size_t *used) __attribute__((warn_unused_result));

/* Returns true if the input starts like a TLS handshake, which can be rejected after one byte. Other protocols get no
 * early response, because a ZeroMQ client would take it for a message. */
bool http1_is_tls(slice_t input);
