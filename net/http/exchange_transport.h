/* exchange_transport: the functions with which an HTTP/1.1 or HTTP/2 connection drives an exchange. Pure. */
#pragma once

#include "net/http/exchange.h"

/* `on_wake` asks the connection to call exchange_run() soon. */
void exchange_init(exchange_t *x, const http_site_t *site, void (*on_wake)(exchange_t *x));
/* Routes a request whose headers are already in x->fields. `body_bytes` is the declared length, or 0. */
void exchange_request(exchange_t *x, slice_t method, slice_t target, uint64_t body_bytes,
                      uint64_t now_us);
/* Fails the request with this status, or aborts the response if it has already started. A malformed request gets this
 * call instead of exchange_request, because the site's filter would misjudge its incomplete headers. */
void exchange_fail(exchange_t *x, int status, const char *text);
/* Fails the request with status 413, and names the limit. */
void exchange_fail_too_large(exchange_t *x, uint64_t bytes_max);
/* Returns true if the route wants more of the request body. */
bool exchange_wants_body(const exchange_t *x);
/* Allocates memory for the rest of a body of declared length, so that it is not copied as it grows. */
void exchange_reserve_body(exchange_t *x);
void exchange_feed(exchange_t *x, slice_t piece);
void exchange_feed_end(exchange_t *x);
/* Calls the route's step() if an event is pending. Returns true if it did. */
bool exchange_run(exchange_t *x, uint64_t now_us);
/* Reports that the client has closed its sending side after a complete request. */
void exchange_half_close(exchange_t *x);
/* Reports that the server is shutting down. */
void exchange_drain(exchange_t *x);
/* Reports that part of the response was sent. `before` is the previous value of exchange_unsent(). */
void exchange_sent(exchange_t *x, size_t before);

/* Completes the headers of a response that has started, just before they are sent. Returns true if x->out holds the
 * whole body, in which case Content-Length is set. */
bool exchange_finish_headers(exchange_t *x);
/* Returns true if the response must not have a body: for HEAD requests, and for the statuses 204 and 304. */
bool exchange_has_no_body(const exchange_t *x);

/* Ends the exchange in any state, and resets it for the next request. Small buffers are kept for reuse. */
void exchange_close(exchange_t *x);
void exchange_deinit(exchange_t *x);
