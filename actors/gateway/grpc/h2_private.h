/* h2_private: the parts of an HTTP/2 connection. Pure.
 *   h2_conn.c      what conn.h asks for: bytes, output buffer, time-outs, drain
 *   h2_session.c   nghttp2's session and callbacks, floods
 *   h2_request.c   header blocks -> calls for the request core
 *   h2_message.c   DATA -> their request messages
 *   h2_response.c  messages and status from the request core -> HEADERS, DATA, trailers
 *   h2_stream.c    streams: their pool, their lists, their queues
 *   h2_turns.c     which stream sends the next DATA frame
 *   h2_backlog.c   delays requests while too many finished responses are unread
 *   h2_upload.c    the grant, the window and the timeout of large requests
 *   h2_exchange.c  what is not gRPC: streams as exchanges (net/http/exchange.h)
 *
 * Invariants:
 *   1. A stream object lives from its request's HEADERS until nghttp2 reports it closed.
 *   2. stream->call != 0 exactly while the request core knows the call.
 *   3. conn->backlog_bytes is the sum of backlog_bytes over its streams.
 *   4. A stream with an exchange has no call. */
#pragma once

#include <nghttp2/nghttp2.h>

#include "actors/gateway/grpc/conn.h"
#include "actors/gateway/grpc/grpc_frame.h"
#include "base/containers/byte_queue.h"
#include "net/grpc_prefix.h"

typedef struct h2_stream h2_stream_t;
typedef struct h2_exchange h2_exchange_t;

/* ---- lists of streams, ordered by deadline because each list has one fixed time-out ---- */
typedef enum { LINK_REQUEST, LINK_SENDING, LINK_TURN, LINK_GRANT, LINK_COUNT } h2_link_id_t;
typedef struct {
    h2_link_id_t link;
    h2_stream_t *first, *last;
} h2_list_t;
typedef struct {
    h2_list_t *list; /* NULL = in none */
    h2_stream_t *prev, *next;
    uint64_t deadline_us;
} h2_link_t;

/* An entry of a stream's output queue: a message, or a part of one. */
typedef struct {
    bytes_t *bytes;
    uint32_t message_len; /* for the prefix */
    uint8_t prefix_bytes; /* 0 for every part but the first */
} h2_piece_t;

struct h2_stream {
    int32_t id;              /* HTTP/2's; 0 = free */
    int32_t index;           /* in the pool: what the call table knows */
    uint64_t call;           /* 0 = the request core does not know it, or not any more */
    h2_exchange_t *exchange; /* NULL = gRPC */
    uint64_t begun_us;
    uint64_t deadline_us; /* of its call, from grpc-timeout */
    method_t method;
    bool received;        /* its only request message is complete (unary, server streams) */
    bool remote_closed;   /* END_STREAM has come */
    bool answered;        /* the status is known: nothing of the request matters any more */
    bool submitted;       /* response headers have been given to nghttp2 */
    bool answer_sent;     /* bytes of a message have left for the socket */
    bool deferred;        /* nghttp2 waits for data, and then for nghttp2_session_resume_data */
    bool accepts_gzip;    /* grpc-encoding is gzip: request messages may be compressed */
    bool is_inflating;    /* its grant is for the decompressed message */
    bool is_uploading;    /* counted in h2_upload_t.stream_count */
    bool is_by_proxy;     /* as in h2_headers_t */
    uint8_t extensions;   /* of the timeout of its request */
    nghttp2_rcbuf *token; /* the metadata that carries it, or NULL */
    h2_link_t links[LINK_COUNT];

    /* The message coming in. */
    int32_t initial_window_bytes; /* h2_upload_initial_window() when the stream began */
    uint8_t prefix[GRPC_PREFIX_BYTES];
    uint8_t prefix_len;
    bytes_t *request;
    bool is_in_body;       /* the prefix is complete, and the body is not */
    uint8_t *request_data; /* into request */
    buf_t early;           /* replaces request while the message waits for its grant */
    size_t grant_bytes;    /* what it has, or waits for in h2_upload_t.waiting; 0 = neither */
    size_t request_len;
    size_t charged_bytes;  /* with intake_charge */
    size_t progress_bytes; /* since its time-out was last put off */

    /* If somebody is told of slow calls: the message that the request core has, and since when. */
    bytes_t *asked;
    uint64_t asked_us;

    /* Messages going out. */
    h2_piece_t inline_queue[2];
    h2_piece_t *queue; /* inline_queue or heap */
    size_t queue_first, queue_count, queue_capacity;
    size_t sent_bytes;     /* of the first piece and its prefix */
    size_t unsent_bytes;   /* of all, with prefixes */
    size_t backlog_bytes;  /* its share of h2_conn_t.backlog_bytes */
    response_ends_t parts; /* for the slow request log */
    size_t parts_len;      /* of the last message that came in parts; 0 = none did */
    size_t missing_bytes;  /* of that message, still to come from the request core */
    grpc_code_t code;
    char *text; /* status text that waits for its trailers, or NULL */
};

typedef struct {
    uint64_t tokens;
    uint64_t refilled_us;
} h2_bucket_t;

typedef struct {
    h2_list_t small, large;  /* LINK_TURN: deferred in nghttp2 until their turn */
    h2_stream_t *current;    /* has the turn; NULL = none */
    size_t current_bytes;    /* sent in that turn */
    size_t overtaking_bytes; /* of small responses, since a large one had a turn */
    uint64_t last_data_us;   /* when any stream last sent a DATA frame */
} h2_turns_t;

typedef struct {
    h2_list_t waiting;        /* LINK_GRANT: large requests without a grant */
    uint64_t narrow_until_us; /* new streams get a small window; 0 = they do not */
    uint32_t window_bytes;    /* shared by the streams that are uploading */
    uint32_t stream_count;    /* of those */
    uint64_t acknowledged_us; /* when the client acknowledged our first SETTINGS; 0 = not yet */
    uint64_t sample_us;       /* the start of the current measurement */
    size_t sample_bytes;
    size_t progress_bytes;  /* of all requests, since busy_until_us was set */
    uint64_t busy_until_us; /* until then, a late request may just be waiting for others */
} h2_upload_t;

/* The header block being received; only one at a time can be. */
typedef struct {
    method_t method_id; /* by the path */
    bool is_call;       /* the path names one: the others need not be kept */
    nghttp2_rcbuf *method, *path, *content_type, *encoding, *timeout;
    nghttp2_rcbuf *client_version; /* metadata client-api-version, the first */
    nghttp2_rcbuf *token, *authorization;
    bool has_leader;
    bool is_quoralctl; /* by its user-agent */
    bool is_by_proxy;  /* metadata grpcgateway-accept: of JSON, for others */
    bool is_oversized; /* further fields are ignored, and the response is 431 */
    size_t bytes;
    unsigned count;
} h2_headers_t;

typedef struct {
    conn_t conn;
    const conn_env_t *env;
    const http_site_t *site; /* NULL = gRPC alone */
    nghttp2_session *session;
    uint64_t now_us; /* of the current call into the connection */

    h2_headers_t headers;
    size_t received_bytes; /* DATA of this input(), not yet given back to the connection window */
    size_t inflated_bytes; /* decompressed in this input() */
    bool is_paused;        /* that reached LIMIT_INFLATE_BYTES: the next timeout() continues */
    byte_queue_t unread;   /* input that waits meanwhile */
    size_t input_bytes;    /* since the socket last took output */
    bool is_held_back;     /* intake_must_pause() at the last output(), so the socket is not read */
    h2_upload_t upload;

    h2_stream_t **chunks; /* the pool */
    size_t chunk_count, chunk_capacity;
    int32_t free_first; /* index or -1 */
    size_t open_streams;
    h2_stream_t *recent; /* found last by its id, or NULL */

    h2_list_t requests;       /* LINK_REQUEST: a message is expected */
    h2_list_t held;           /* LINK_REQUEST: complete, waiting for the backlog to shrink */
    h2_list_t sending_unary;  /* LINK_SENDING: unsent bytes */
    h2_list_t sending_stream; /* likewise */
    size_t backlog_bytes;
    bool is_backlogged; /* as last reported to the request core */
    h2_turns_t turns;

    LIST_HEAD(, h2_exchange) exchanges;
    h2_exchange_t *next_exchange; /* where h2_exchanges_run() continues; NULL = at the start */
    size_t exchange_count;
    size_t page_bytes;    /* theirs in `out`, which are not counted as gRPC's */
    http_fields_t fields; /* of the header block, unless it is that of a call */

    byte_queue_t out;
    buf_t text;    /* a status text being made */
    buf_t scratch; /* and as it is encoded */
    buf_t reason;  /* holds close_reason if nghttp2 has supplied it */

    bool failed;            /* GOAWAY is on its way, nothing is read any more */
    bool flushed;           /* failed, and what was to be said is in `out` */
    bool aborted;           /* not even that: the socket takes nothing */
    bool draining, drained; /* shutdown notice, then the last GOAWAY */
    bool settings_received, used;
    bool is_withheld; /* nothing has been sent, because the member is catching up */
    uint64_t created_us, last_input_us, last_written_us, drain_us;
    h2_bucket_t control, resets;
    uint64_t earned_window_updates; /* two for each DATA frame sent, less those received */
    /* Keepalive as grpc-go's server: strikes against the client, our own ping. */
    bool strikes_reset;
    unsigned strikes;
    uint64_t last_ping_us, ping_sent_us; /* 0 = never, none outstanding */
} h2_conn_t;

/* ---- h2_session.c ---- */
void h2_session_open(h2_conn_t *conn);
void h2_reset(h2_conn_t *conn, int32_t stream_id, uint32_t http2_error);
/* Counts a protocol error and records why the connection ends. Only the first call has an effect. */
void h2_blame_client(h2_conn_t *conn, const char *reason);

/* ---- h2_turns.c ---- */
/* For nghttp2's read callbacks. True = the stream may send frame_bytes of its ready_bytes now. False = it has joined a
 * queue, and the callback must return NGHTTP2_ERR_DEFERRED. */
bool h2_turn_take(h2_conn_t *conn, h2_stream_t *stream, size_t ready_bytes, size_t frame_bytes,
                  size_t frame_bytes_max);
/* Resumes the next waiting stream; call it when nghttp2 has nothing else to send. False = no stream can send now. */
bool h2_turn_give(h2_conn_t *conn);

/* ---- h2_backlog.c ---- */
/* Sets stream->unsent_bytes and updates the backlog. stream->sent_bytes and stream->answered must be up to date. */
void h2_backlog_set(h2_conn_t *conn, h2_stream_t *stream, size_t unsent_bytes);
/* Updates conn->is_backlogged, which also depends on the free memory. */
void h2_backlog_update(h2_conn_t *conn);
/* Delivers the complete request of a unary call or a server stream, now or when the backlog has shrunk. */
void h2_backlog_submit(h2_conn_t *conn, h2_stream_t *stream);
/* Delivers waiting requests until the backlog is full. */
void h2_backlog_release(h2_conn_t *conn);
bool h2_backlog_can_release(const h2_conn_t *conn);

/* ---- h2_upload.c ---- */
/* Asks for a grant (intake.h) for the stream's request. False = the stream waits, and its window stays closed. */
bool h2_upload_begin(h2_conn_t *conn, h2_stream_t *stream, size_t bytes);
/* Returns the stream's grant, or stops waiting for it. */
void h2_upload_end(h2_conn_t *conn, h2_stream_t *stream);
/* Continues waiting streams for as long as they get grants. */
void h2_upload_admit(h2_conn_t *conn);
bool h2_upload_is_waiting(const h2_stream_t *stream);
/* Returns the initial window of streams that the client has last acknowledged. */
int32_t h2_upload_initial_window(const h2_conn_t *conn);
/* The client has applied a SETTINGS frame. Returns 0 or an error of nghttp2. */
int h2_upload_acknowledged(h2_conn_t *conn);
/* Gives the stream LIMIT_REQUEST_US from now for its next bytes. */
void h2_upload_restart_timer(h2_conn_t *conn, h2_stream_t *stream);
/* Counts received DATA, and enlarges the streams' windows if they limit the client. */
void h2_upload_received(h2_conn_t *conn, size_t bytes);
/* Refills the window of a stream that expects more DATA, and counts it as uploading if its message is incomplete. It
 * must not be counted yet. Returns 0 or an error of nghttp2. */
int h2_upload_refill(h2_conn_t *conn, h2_stream_t *stream);
/* Stops counting the stream as uploading. */
void h2_upload_forget(h2_conn_t *conn, h2_stream_t *stream);
/* Gives a late request more time if other requests keep the connection busy. False = it has timed out. */
bool h2_upload_extend(h2_conn_t *conn, h2_stream_t *stream);

/* ---- h2_stream.c ---- */
h2_stream_t *h2_stream_new(h2_conn_t *conn, int32_t id);
h2_stream_t *h2_stream_at(const h2_conn_t *conn, int32_t index);
/* Iterates from *index_p == 0. Returns NULL at the end. */
h2_stream_t *h2_stream_next(const h2_conn_t *conn, int32_t *index_p);
/* Cancels its call and gives everything back. */
void h2_stream_free(h2_conn_t *conn, h2_stream_t *stream);
/* Frees the unused end of the pool. */
void h2_streams_trim(h2_conn_t *conn);
void h2_streams_deinit(h2_conn_t *conn);
void h2_list_append(h2_list_t *list, h2_stream_t *stream, uint64_t deadline_us);
void h2_list_remove(h2_stream_t *stream, h2_link_id_t link);
/* Takes the piece's reference. */
void h2_queue_put(h2_conn_t *conn, h2_stream_t *stream, h2_piece_t piece);
/* Returns how many unsent bytes of the first message are in the queue, including its prefix, up to bytes_max. */
size_t h2_queue_message_bytes(const h2_stream_t *stream, size_t bytes_max);
/* Copies exactly len <= unsent_bytes bytes, prefixes included; returns how many of them are message. */
size_t h2_queue_copy(h2_conn_t *conn, h2_stream_t *stream, uint8_t *out, size_t len);
bool h2_is_unary(const h2_stream_t *stream);
/* Returns the token of a gRPC call, in the form that api_call_t expects. */
slice_t h2_stream_token(const h2_stream_t *stream);

/* ---- h2_exchange.c ---- */
/* A header field that may belong to such a request. */
void h2_exchange_header(h2_conn_t *conn, slice_t name, slice_t value);
/* A request that is not gRPC, from the headers just received. */
void h2_exchange_begin(h2_conn_t *conn, h2_stream_t *stream, bool ended);
void h2_exchange_data(h2_conn_t *conn, h2_stream_t *stream, slice_t data);
void h2_exchange_end(h2_conn_t *conn, h2_stream_t *stream);
slice_t h2_exchange_token(const h2_stream_t *stream);
/* Its request has not come in time. */
void h2_exchange_timeout(h2_conn_t *conn, h2_stream_t *stream);
/* Fails a request for which there is no memory. */
void h2_exchange_refuse(h2_conn_t *conn, h2_stream_t *stream, api_error_t error);
/* Copies the next `len` bytes of its answer. */
void h2_exchange_copy(h2_conn_t *conn, h2_stream_t *stream, uint8_t *out, size_t len);
void h2_exchange_free(h2_conn_t *conn, h2_stream_t *stream);
/* Runs those that were woken or are due. After a bounded amount of work, it leaves the rest to the next turn. */
void h2_exchanges_run(h2_conn_t *conn);
uint64_t h2_exchanges_deadline(const h2_conn_t *conn);
/* Frees their unused buffers. Returns the memory of unsent output that is not part of the backlog. */
size_t h2_exchanges_trim(h2_conn_t *conn);
void h2_exchanges_drain(h2_conn_t *conn);

/* ---- h2_request.c ---- */
slice_t h2_text(nghttp2_rcbuf *rcbuf); /* empty for NULL */
/* One header field. 0, or 1 = the list is too large. */
int h2_request_header(h2_conn_t *conn, nghttp2_rcbuf *name, nghttp2_rcbuf *value);
void h2_headers_reset(h2_headers_t *headers);
void h2_request_begin(h2_conn_t *conn, int32_t id, bool ended);

/* ---- h2_message.c ---- */
/* Fails a request for which there is no memory. */
void h2_request_refuse(h2_conn_t *conn, h2_stream_t *stream, api_error_t error);
void h2_request_data(h2_conn_t *conn, h2_stream_t *stream, slice_t data);
void h2_request_end(h2_conn_t *conn, h2_stream_t *stream);
/* Continues a message that has waited for its grant. */
void h2_request_granted(h2_conn_t *conn, h2_stream_t *stream);
/* Frees the message that is coming in, and returns its share of the intake. */
void h2_request_discard(h2_conn_t *conn, h2_stream_t *stream);
/* Passes the complete message to the request core. */
void h2_request_deliver(h2_conn_t *conn, h2_stream_t *stream);
/* Charges the memory of a complete message that has to wait. False = there is none, and the call has failed. */
bool h2_request_keep(h2_conn_t *conn, h2_stream_t *stream);

/* ---- h2_response.c ---- */
void h2_response_message(h2_conn_t *conn, h2_stream_t *stream, bytes_t **message_p);
/* False = gRPC cannot express the length. */
bool h2_response_begin_parts(h2_stream_t *stream, size_t len);
void h2_response_part(h2_conn_t *conn, h2_stream_t *stream, bytes_t **part_p);
void h2_response_finish(h2_conn_t *conn, h2_stream_t *stream, grpc_code_t code, slice_t text);
/* The answer is the gateway's own: the request core forgets the call. */
void h2_response_fail(h2_conn_t *conn, h2_stream_t *stream, grpc_code_t code, slice_t text);
/* As fail, with an HTTP status other than 200, for what is no gRPC request. */
void h2_response_refuse(h2_conn_t *conn, h2_stream_t *stream, const char *http_status,
                        grpc_code_t code, slice_t text);
/* nghttp2's callback for DATA frames. */
int h2_response_send_data(nghttp2_session *session, nghttp2_frame *frame, const uint8_t *header,
                          size_t len, nghttp2_data_source *source, void *user_data);
