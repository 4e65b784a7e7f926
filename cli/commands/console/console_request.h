/* console_request: checks a browser's request, and rewrites it for a member. Pure and stateless.
 *
 * Every path must start with the link's token. A cookie could not hold the token, because browsers send cookies to all
 * ports of a host, including those of other local users. The console's Referrer-Policy keeps the path private. */
#pragma once

#include "base/buf.h"

typedef struct {
    const char *prefix;        /* "/TOKEN/" */
    const char *authority;     /* the member's host and port */
    const char *authorization; /* the token of a password login, or "" */
} console_route_t;

typedef struct {
    size_t head_bytes;
    uint64_t body_bytes;
    bool is_get;
    bool is_page; /* the browser will display the response */
} console_request_t;

typedef enum { CONSOLE_INCOMPLETE, CONSOLE_FORWARD, CONSOLE_REFUSE } console_verdict_t;

/* With CONSOLE_FORWARD, fills *request and appends the head for the member to `out`. With CONSOLE_REFUSE, appends the
 * response for the browser instead. */
console_verdict_t console_request_rewrite(const console_route_t *route, slice_t input,
                                          console_request_t *request, buf_t *out);
/* Appends a plain-text error response. */
void console_request_refuse(int status, const char *text, buf_t *out);
