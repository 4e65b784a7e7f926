/* exchange: one HTTP request and its response, independent of the HTTP version. Pure; owned by its connection.
 *
 * A route produces the response. Its step() is called when the request's headers have arrived, and again after each
 * event: more of the body, more output capacity, exchange_wake(), the timer, or shutdown. step() writes what it can and
 * returns. It is not called after the response has ended or the client has disconnected. cleanup() is always called. */
#pragma once

#include "net/http/http_fields.h"
#include "net/http/http_target.h"
#include "base/containers/byte_queue.h"

typedef struct exchange exchange_t;

enum { HTTP_GET = 1, HTTP_HEAD = 2, HTTP_POST = 4, HTTP_PUT = 8, HTTP_DELETE = 16 };
#define HTTP_ANY UINT32_MAX /* includes methods that are not listed above */

typedef struct {
    const char *path; /* a trailing '/' makes it a prefix, except for "/" itself */
    uint32_t methods; /* other methods get 405 */
    /* Limit for the declared length and for unconsumed body bytes (413). 0 = the body is ignored. */
    uint64_t body_max;
    void (*step)(exchange_t *x);
    void (*cleanup)(exchange_t *x); /* frees x->state; may be NULL */
    /* A WebSocket is treated as a POST: incoming messages form the body, and response lines become messages. */
    bool accepts_websocket;
} http_route_t;

/* The routes that one listening socket serves. */
typedef struct {
    const http_route_t *routes; /* the first match wins */
    size_t route_count;
    /* Runs before the route for every request. It may add common headers, or respond itself. */
    void (*filter)(exchange_t *x);
    uint64_t (*unix_seconds)(void *context); /* for the Date header; may be NULL */
    void *clock;
    const void *context; /* for use by the routes */
    bool is_http_only;   /* this port does not serve gRPC */
} http_site_t;

struct exchange {
    const http_site_t *site;
    const http_route_t *route;
    slice_t method;
    buf_t path;           /* percent-decoded */
    slice_t escaped_path; /* as it was sent; empty if the request is malformed */
    slice_t query;        /* parse it with http_query_next */
    http_fields_t fields; /* request headers; ":authority" is stored as "host" */
    uint64_t now_us;
    /* The name in the client's certificate with --client-cert-auth. NULL otherwise, and for cross-origin requests. */
    const bytes_t *client_name;
    bool is_secure;       /* the connection uses TLS */
    bool is_websocket;    /* see accepts_websocket; the body has no fixed end */
    bool is_cross_origin; /* cookies must be ignored (http_access.h) */
    void *owner;          /* the shell's handle for the connection */
    void *connection;     /* the conn_t that carries the request */
    bool is_half_closed;  /* the client sends no more, and has usually left */
    bool is_draining;     /* the connection is closing: endless responses must end */
    void *state;          /* owned by the route */

    /* The remaining fields are private to exchange.c and to connections (exchange_transport.h). */
    buf_t line; /* the method and target as received */
    byte_queue_t body;
    uint64_t body_bytes; /* the declared length, or 0 */
    bool has_whole_body;
    int status;             /* 0 = the response has not started */
    int failure;            /* the status that exchange_fail() was given, or 0 */
    char failure_text[120]; /* and the start of its text, for a WebSocket's Close frame */
    const char *type;
    http_fields_t response_fields;
    byte_queue_t out;
    size_t buffered_bytes; /* response bytes in the connection's buffer */
    size_t line_bytes;     /* bytes of an announced line that are not yet taken */
    bool is_line_begun;    /* the connection has taken part of that line */
    bool may_gzip, chunks_lines, ended, broken, woken, has_yielded, is_head;
    bool is_memory_tight; /* reduces exchange_capacity() */
    uint64_t due_us;
    void (*on_wake)(exchange_t *x);
};

/* ---- the request ---- */

/* Returns the first header with this lower-case name, or an empty slice. */
slice_t exchange_header(const exchange_t *x, const char *name);
/* Returns the part of the path after the route's prefix. */
slice_t exchange_subpath(const exchange_t *x);
/* Returns the request's Basic credentials, still in base64. Their data is NULL if there are none. */
slice_t exchange_basic(const exchange_t *x);
/* Returns the request's authentication token without "Bearer ". Its data is NULL if there is none. Basic credentials
 * are not a token: a proxy that asks for its own password forwards them with every request. */
slice_t exchange_token(const exchange_t *x);
/* Returns the body bytes that have arrived and are not consumed yet. No more follow once x->has_whole_body is set. */
slice_t exchange_body(const exchange_t *x);
/* Invalidates the slice that exchange_body() returned. */
void exchange_consume(exchange_t *x, size_t len);

/* ---- the response ----
 *
 * These functions may also be called outside step(), for example from a callback of the request core. Call
 * exchange_wake() afterwards to have the output sent. */

/* Adds a response header. Call this before exchange_begin. */
void exchange_add_header(exchange_t *x, const char *name, const char *value);
/* Allows gzip if the response ends in the step in which it begins. Do not use this for responses that mix secrets with
 * text that an attacker controls, because the compressed length would leak them (BREACH). */
void exchange_allow_gzip(exchange_t *x);
/* Sends each line as a separate chunk over HTTP/1.1, because some clients treat a chunk as a message. */
void exchange_chunk_lines(exchange_t *x);
/* Declares that the next `bytes` form one line, which is sent as one chunk even if it is written in pieces. Requires
 * that exchange_unsent() is 0. */
void exchange_announce_line(exchange_t *x, size_t bytes);
/* Starts the response. `type` is a static content type, or NULL if there is no content. */
void exchange_begin(exchange_t *x, int status, const char *type);
/* Appends to the response body. Bytes beyond exchange_capacity() are accepted, but use memory until the client reads
 * them. */
void exchange_write(exchange_t *x, slice_t piece);
/* Returns a buffer to which the caller may append response bytes. It is valid until the next call on the exchange. */
buf_t *exchange_out(exchange_t *x);
void exchange_end(exchange_t *x);
/* Aborts the response in a way that lets the client see that it is incomplete. */
void exchange_abort(exchange_t *x);
/* Sends a complete response. */
void exchange_respond(exchange_t *x, int status, const char *type, slice_t body);
/* Sends a complete response that consists of one line of plain text. */
void exchange_respond_text(exchange_t *x, int status, const char *text);
/* Responds with "404 page not found". */
void exchange_not_found(exchange_t *x);
/* Responds with 307. `path` must be clean and escaped; the request's query is appended. */
void exchange_redirect(exchange_t *x, slice_t path);

/* Returns how many more bytes should be written now. step() is called again when a slow client has caught up. */
size_t exchange_capacity(const exchange_t *x);
/* Returns how many written bytes have not reached the socket. step() is called when this drops to 0. */
size_t exchange_unsent(const exchange_t *x);

/* ---- time ---- */

/* Schedules a call of step(). This is safe anywhere on the gateway's thread, including callbacks that must not call the
 * request core. */
void exchange_wake(exchange_t *x);
/* Schedules a call of step() after other connections have had a turn. For long computations. */
void exchange_yield(exchange_t *x);
/* Schedules one call of step() at `at_us`. DEADLINE_NONE cancels the timer. */
void exchange_set_timer(exchange_t *x, uint64_t at_us);
