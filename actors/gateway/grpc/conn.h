/* conn: one client connection as bytes in, bytes out: HTTP/2, with gRPC, or HTTP/1.1. Pure.
 * The gateway's shell owns sockets and the clock and feeds these; fuzzers feed them too. */
#pragma once

#include "actors/gateway/api/api.h"
#include "actors/gateway/api/slow_calls.h"
#include "actors/gateway/discovery/directory_feed.h"
#include "actors/gateway/grpc/intake.h"
#include "actors/gateway/grpc/pool.h"
#include "net/http/exchange.h"
#include "base/buf.h"

typedef struct conn conn_t;

/* The table of calls in progress: gives ids that are never reused while anything may still name
 * them, and finds the connection and stream behind an id. One per gateway. */
typedef struct calls calls_t;

typedef struct {
    /* Bytes from the socket. 0, or 1 = protocol violation: write what output() still has, then close. */
    int (*input)(conn_t *self, slice_t bytes, uint64_t now_us);
    /* The client sends no more, and may still read: what it has asked for is answered, and then all is finished. NULL =
     * a client that ends its side wants no more answers. */
    void (*end_input)(conn_t *self);
    /* The next bytes to write; valid until the next call into the connection. Empty = nothing now. */
    slice_t (*output)(conn_t *self, uint64_t now_us);
    /* So many of those bytes have been written. */
    void (*written)(conn_t *self, size_t len);
    /* Wants more input? False while too much is unsent (back-pressure). */
    bool (*want_input)(const conn_t *self);
    /* Everything said and done: close once output() is empty. */
    bool (*finished)(const conn_t *self);
    /* Is it between two requests, with no state that a new connection object would lack? NULL = never. */
    bool (*is_idle)(const conn_t *self);
    /* Answers for a call of this connection; `stream` is what the connection registered. NULL = it registers none. */
    void (*message)(conn_t *self, int32_t stream, bytes_t **message_p);
    bool (*begin_parts)(conn_t *self, int32_t stream, size_t len);
    void (*part)(conn_t *self, int32_t stream, bytes_t **part_p);
    void (*finish)(conn_t *self, int32_t stream, grpc_code_t code, const char *text);
    /* Time-outs: handshake, idle, keepalive. */
    uint64_t (*deadline)(const conn_t *self);
    void (*timeout)(conn_t *self, uint64_t now_us);
    /* Frees unused buffers. Returns the bytes of unread responses that the connection holds. */
    size_t (*trim)(conn_t *self);
    /* No new calls; ends when those in progress have ended (GOAWAY). */
    void (*drain)(conn_t *self);
    /* Like drain, for a member that stops. Without a call in progress, it ends CONN_QUIET_US after its last use. */
    void (*stop)(conn_t *self, uint64_t now_us);
    /* Cancels its calls with api. Nulls the pointer. */
    void (*destroy)(conn_t **self_p);
} conn_ops_t;

/* Every connection type begins with this, zeroed apart from ops. */
struct conn {
    const conn_ops_t *ops;
    uint64_t id;                  /* for api_call_t.connection; 0 if it has an outer one */
    TAILQ_ENTRY(conn) dirty_link; /* calls: waits for its output() */
    bool dirty;
    bool is_secure;    /* it speaks TLS */
    bool is_logged_in; /* with --secret: one of its requests had a valid token or key */
    conn_t
        *outer; /* the connection that this one is a part of, and is dirty in its place; or NULL */
    intake_share_t intake;
    void *owner; /* the shell's: whose socket this is */
    const bytes_t
        *common_name; /* of the client's certificate, if that says who it is; the shell's */
    /* Set by the shell, with --secret: the client's key has been valid at some time during this connection. */
    bool had_valid_key;
    /* Set by the shell: output() adds response data only while it holds fewer bytes. 0 = LIMIT_OUTPUT_BYTES. */
    size_t output_budget;
    /* Why a limit or a protocol error ends the connection, for the log. NULL = nothing has. */
    const char *close_reason;
};

/* A client that has just been served is likely to have its next request on the way. */
enum { CONN_QUIET_US = 50000 };

#define CONN_REASON_NOT_READING "the client has stopped reading"

/* What connections need to reach. */
typedef struct {
    api_t *api;
    calls_t *calls;
    metrics_t *metrics;
    memory_budget_t *memory;
    /* Where all gateways record the result of a health check, so that the latest one counts. NULL = in `metrics`. */
    metrics_t *health_results;
    directory_feed_t *services;
    directory_feed_t *local_services; /* for /v3/services while there is no leader */
    size_t max_message_bytes;         /* --max-request-bytes + 512 KiB */
    uint32_t max_concurrent_streams;  /* announced in SETTINGS */
    uint64_t keepalive_min_us, keepalive_interval_us, keepalive_timeout_us; /* --grpc-keepalive-* */
    slow_calls_t slow; /* its client: the conn_t */
} conn_env_t;

/* A unary call has been answered that was asked at asked_us: fills in how long it took. */
void conn_tell_if_slow(const conn_env_t *env, const conn_t *conn, completed_call_t *call,
                       uint64_t asked_us, uint64_t now_us);

calls_t *calls_new(void);
/* Sets this gateway's index among several. Call it before the first connection. */
void calls_set_gateway(calls_t *self, unsigned index);
void calls_destroy(calls_t **self_p);
/* Returns a value for conn_t.id that no other connection has had. */
uint64_t calls_next_connection_id(calls_t *self);
/* Returns the id of a new call, which is never 0. The request core decides whether there is memory for it. */
uint64_t calls_open(calls_t *self, conn_t *conn, int32_t stream);
void calls_close(calls_t *self, uint64_t call);
/* NULL when the call is gone. */
conn_t *calls_find(const calls_t *self, uint64_t call, int32_t *stream_p);
size_t calls_count(const calls_t *self);
/* Who knows where the client of a connection is. */
void calls_set_address(calls_t *self,
                       void (*address)(const void *conn, char text[CLIENT_ADDRESS_BYTES]));
/* Appends where it is; nothing if nobody knows. */
void calls_address(const calls_t *self, const conn_t *conn, buf_t *out);
/* Sets the function that tells whether a client has closed or half-closed its connection. */
void calls_set_hangup_check(calls_t *self, bool (*has_hung_up)(const conn_t *conn));
/* Leads the api's answers to their connections and marks those dirty. Answers to calls that are
 * gone are dropped. */
api_sink_t calls_sink(calls_t *self);

/* Dirty connections: something happened, output() may have bytes. The shell writes them once per
 * turn. A connection leaves the list before it is destroyed. */
void calls_mark_dirty(calls_t *self, conn_t *conn);
void calls_clear_dirty(calls_t *self, conn_t *conn);
conn_t *calls_take_dirty(calls_t *self); /* NULL = none left */
size_t calls_dirty(const calls_t *self); /* how many */

/* A connection has called into the api outside its input(): the api wants the end of a turn. */
void calls_touch(calls_t *self);
bool calls_take_touched(calls_t *self);

/* Memory for what lives and dies on the gateway's thread. */
pool_t *calls_pool(calls_t *self);

intake_t *calls_intake(const calls_t *self);

/* Frees the queue's buffer if it is empty. Returns the memory that it still holds. */
static inline size_t conn_trim_queue(byte_queue_t *queue)
{
    if (byte_queue_len(queue) == 0) {
        byte_queue_deinit(queue);
    }
    return queue->buf.capacity;
}

/* What a new connection speaks, by its first bytes. */
typedef enum { PROTOCOL_UNDECIDED, PROTOCOL_HTTP2, PROTOCOL_HTTP1 } protocol_t;
protocol_t protocol_sniff(slice_t first);

/* site: what is served beside gRPC; NULL = nothing, and then only HTTP/2 is spoken. Borrowed for the connection's life.
 * Both versions give a request to the same routes. */
conn_t *h2_conn_new(const conn_env_t *env, const http_site_t *site, uint64_t now_us);
conn_t *http1_conn_new(const conn_env_t *env, const http_site_t *site, uint64_t now_us);
