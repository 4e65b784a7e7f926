/* http1_private: the parts of an HTTP/1.1 connection. Pure.
 *   http1_conn.c     bytes in and out, one exchange after the other, answers, time-outs
 *   http1_request.c  heads and bodies
 *   http1_socket.c   WebSockets, which are exchanges with a body and an answer in frames
 *
 * Invariants:
 *   1. One exchange at a time: while `busy`, later requests wait in `in`.
 *   2. `body` is ahead of the next head: it is read to its end, or the connection is closed. */
#pragma once

#include "actors/gateway/grpc/conn.h"
#include "net/http/exchange_transport.h"
#include "net/http/http1_chunks.h"
#include "net/http/websocket.h"
#include "base/containers/byte_queue.h"

typedef enum { BODY_NONE, BODY_LENGTH, BODY_CHUNKED, BODY_FRAMES } http1_body_kind_t;

/* What is still to be read of a request's body. */
typedef struct {
    http1_body_kind_t kind;
    uint64_t left;             /* BODY_LENGTH */
    http1_chunks_t chunks;     /* BODY_CHUNKED */
    websocket_reader_t frames; /* BODY_FRAMES */
    uint64_t ignored_bytes;    /* that nobody wanted */
    size_t progress_bytes;     /* since its time-out was last put off */
    uint64_t due_us;           /* for the next of them */
} http1_body_t;

typedef struct {
    conn_t conn;
    const conn_env_t *env;
    uint64_t now_us;

    byte_queue_t in;        /* not yet parsed */
    size_t in_scanned;      /* of it, for the end of a head */
    uint64_t head_since_us; /* when the head being received began; 0 = none */
    uint64_t idle_since_us;
    http1_body_t body;

    byte_queue_t out;
    uint64_t out_since_us; /* when the socket last took something */

    exchange_t exchange;
    bool busy;               /* with it */
    bool minor, keep_alive;  /* HTTP/1.1, and the client wants another request */
    bool awaits_continue;    /* before it sends the body */
    bool head_sent, chunked; /* of the answer */
    bool is_websocket;       /* the connection has become a WebSocket, until it ends */
    bool in_message;         /* of that: the line being said goes on */
    size_t charged_bytes;    /* for the exchange's body, with intake_charge */
    size_t granted_bytes;    /* for that body (intake.h) */
    bool awaits_grant;       /* the socket is not read meanwhile */

    bool has_called; /* a route, and that maybe the request core */
    bool input_ended;
    bool closing;     /* no further request is taken */
    bool is_sending;  /* then: what is thrown away, so that the client reads its answer */
    bool is_stopping; /* the next request is the last */
    bool draining;    /* closes after the request in progress */
} http1_conn_t;

/* ---- http1_request.c ---- */
/* One request's head, if a whole one is there: it begins the exchange. */
bool http1_take_request(http1_conn_t *self);
/* All that is there of its body. */
void http1_read_body(http1_conn_t *self);
/* The request cannot be completed. */
void http1_fail(http1_conn_t *self, int status, const char *text);
/* A part of the body for whoever wants it. */
void http1_feed(http1_conn_t *self, slice_t piece);
/* Asks for or returns the grant of a large body, and charges what it does not cover. */
void http1_update_grant(http1_conn_t *self);
/* Closing while the client still sends would make it lose the answer: it may close first. */
void http1_end_connection(http1_conn_t *self);

/* ---- http1_conn.c ---- */
void http1_write_fields(buf_t *out, const http_fields_t *fields);

/* ---- http1_socket.c ---- */
/* The request's head asks for a WebSocket where there is one: accepts it, or refuses. */
void http1_open_websocket(http1_conn_t *self);
/* The client is gone, or wants no more. */
void http1_abort_websocket(http1_conn_t *self);
/* All frames that have come. */
void http1_read_frames(http1_conn_t *self, slice_t *in);
/* What the exchange has said. */
void http1_write_frames(http1_conn_t *self, slice_t text);
