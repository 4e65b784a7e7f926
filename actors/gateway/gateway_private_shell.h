/* gateway_private: declarations shared by the files of the gateway's event loop. Only the gateway actor's thread uses
 * them.
 *
 *     gateway_shell.c            the loop and its timers
 *     gateway_listeners_shell.c  accepts connections
 *     gateway_handover_shell.c   moves connections to other gateways
 *     gateway_clients_shell.c    reads from and writes to connections
 *     gateway_bulk_shell.c       lets large transfers take turns
 *     gateway_budget_shell.c     limits a connection's unsent bytes
 *     gateway_memory_shell.c     keeps connections and their buffers within the memory budget
 *     gateway_keys_shell.c       with --secret, counts connections by key and closes those with an invalid one
 *     gateway_anonymous_shell.c  limits the connections that have not logged in
 *     gateway_log_shell.c        logs why a connection was closed */
#pragma once

#include <sys/queue.h>

#include "actors/gateway/gateway_shell.h"
#include "base/time/deadline.h"
#include "messages/limits.h"
#include "messages/log_limiter.h"
#include "net/acceptor_shell.h"
#include "net/epoll_shell.h"
#include "net/tls/tls_stream_shell.h"

enum { PREFACE_BYTES = 24 };

/* The first member of every object that is registered with epoll. It identifies the object's type. */
typedef enum {
    SOURCE_LISTENER,
    SOURCE_CLIENT,
    SOURCE_RUNTIME,
    SOURCE_HANDSHAKER,
    SOURCE_DNS
} gateway_source_t;

/* The protocols and TLS settings of a listening socket. */
typedef struct {
    size_t number; /* the same in all gateways */
    bool has_grpc;
    const http_site_t *site; /* NULL = no HTTP */
    listener_tls_mode_t tls_mode;
    tls_handshake_cfg_t handshake; /* unused if TLS is off */
} listener_config_t;

typedef struct client client_t;

/* Connections that wait for their turn to transfer a lot, in order of arrival. */
typedef enum { BULK_READ, BULK_WRITE, BULK_COUNT } bulk_kind_t;
typedef struct {
    bool is_bulk; /* its last transfer in this direction was large */
    bool is_queued;
    TAILQ_ENTRY(client) entry;
} bulk_link_t;

struct client {
    gateway_source_t source;
    stream_t stream;
    char address[CLIENT_ADDRESS_BYTES]; /* cached, because each authenticated write records it */
    uint32_t events;                    /* currently registered with epoll */
    size_t index;                       /* in gateway->clients */
    conn_t *conn;                       /* NULL until the first bytes identify the protocol */
    uint8_t first[PREFACE_BYTES];
    size_t first_len;
    const listener_config_t *config; /* of the listener that accepted it */
    uint64_t sniff_due_us;           /* deadline for the first bytes */
    bool read_ended;                 /* the client has closed its side, or the socket is broken */
    bytes_t *common_name;            /* from its certificate, if that names a user */
    uint64_t key_id;                 /* with --secret and a common_name: see key_usage_id */
    uint64_t key_due_us; /* when to close it unless its key is valid by then; 0 = never */
    size_t budget_bytes; /* limit of unsent output; 0 = none (not HTTP/2) */
    uint64_t sample_us;  /* start of the current bandwidth sample */
    size_t sample_bytes; /* bytes written since sample_us */
    uint64_t blocked_us; /* when the socket became full; 0 = it is not full */
    /* Deadline for flushing the remaining TLS output of a finished connection; 0 = not finished. */
    uint64_t linger_due_us;
    size_t held_bytes;             /* of unread responses and waiting requests, at the last sweep */
    uint64_t provisional_until_us; /* 0 = it may stay */
    size_t anonymous_bytes;        /* what it counts in gateway->anonymous; 0 = it is not there */
    TAILQ_ENTRY(client) anonymous_link;
    bool is_socket_sized, has_large_socket;
    bool is_close_logged;
    bulk_link_t bulk[BULK_COUNT];
    bool is_assigned; /* the group counts it for `gateway` */
    bool is_leaving;  /* for `gateway` */
    unsigned gateway; /* an index in the group */
    buf_t early_text; /* received while it is leaving */
};

struct gateway {
    gateway_cfg_t cfg;
    int epoll;
    gateway_source_t runtime_source;
    runtime_t *runtime; /* set when the loop starts */
    pages_t pages[LISTENER_KIND_COUNT];
    listener_config_t listener_configs[LISTENER_KIND_COUNT][LISTENER_TLS_MODE_COUNT];
    gateway_tls_t tls;
    log_limiter_t close_limiter;
    gateway_source_t handshaker_source;
    /* Holds connections during their TLS handshake. NULL if no listener uses TLS. */
    tls_handshaker_t *handshaker;
    acceptor_t acceptor;
    directory_feed_t *services;       /* shared by DNS, /v3/targets and /v3/services */
    directory_feed_t *local_services; /* see conn_env_t */
    gateway_source_t dns_source;
    dns_sockets_t *dns; /* NULL = DNS is disabled */
    client_t **clients;
    size_t client_count, client_capacity;
    shared_t **arrivals; /* the connections that HANDOVER messages have brought in this turn */
    size_t arrival_count, arrival_capacity;
    TAILQ_HEAD(, client) bulk[BULK_COUNT];
    struct {
        TAILQ_HEAD(, client) clients; /* oldest first */
        size_t count, bytes;
    } anonymous;
    uint64_t now_us;
    uint64_t next_scan_us; /* when to check the connections' deadlines next */
    size_t provisional_count, large_socket_count; /* of clients */
    uint64_t swept_us;
    uint64_t key_reviews; /* api_key_reviews when the keys were last checked */
    bool needs_sweep;     /* a connection may have buffers */
    bool stopping;
    uint64_t handshakes_due_us; /* while stopping: when unfinished TLS handshakes are dropped */
    bool has_reported_serving;
    uint8_t read_buffer[LIMIT_READ_BYTES];
    uint8_t *text; /* LIMIT_READ_BYTES for decrypted input; NULL without TLS */
};

/* Ensures that the connections' deadlines are checked no later than `deadline_us`. */
void gateway_scan_by(gateway_t *self, uint64_t deadline_us);

/* Handles the messages that a client may have heard of through another gateway. Call it between reading a request and
 * passing it on. */
void gateway_catch_up(gateway_t *self);

/* ---- listeners ---- */

/* Initialises the HTTP routes and the configuration for every kind of listener. */
void gateway_init_listeners(gateway_t *self);
void gateway_accept(gateway_t *self, const listener_t *listener);
/* Collects the connections whose TLS handshake has succeeded or failed. */
void gateway_collect_handshakes(gateway_t *self);
void gateway_count_connections(gateway_t *self);

/* ---- handover ---- */

/* Returns true if a new connection is a gRPC or JSON client, and not a browser, scraper or probe. */
bool gateway_calls_api(const client_t *client, protocol_t protocol, slice_t rest);
/* Assigns a new connection to a gateway. `rest` is the plaintext after client->first. Returns true if it is another
 * gateway; the caller then calls gateway_handover_finish() once it has decrypted all that it has read. */
bool gateway_handover_begin(gateway_t *self, client_t *client, protocol_t protocol, slice_t rest);
/* The same for plaintext of an established connection. Returns true if it must go back to the first gateway. */
bool gateway_handover_back(gateway_t *self, client_t *client, slice_t text);
/* Sends the connection to its gateway, and frees the client. */
void gateway_handover_finish(gateway_t *self, client_t *client);
/* Starts serving the connections that other gateways have sent. Returns true if there were any. */
bool gateway_adopt_arrivals(gateway_t *self);

/* ---- stopping ---- */

/* Closes the listeners, and sends all clients away. */
void gateway_begin_stop(gateway_t *self);
void gateway_stop_client(gateway_t *self, client_t *client);
/* Tells the request core whether clients remain. Call it after each turn's output. */
void gateway_advance_stop(gateway_t *self);

/* ---- memory ---- */

/* Returns true if there is no memory for another lasting connection. */
bool gateway_is_full(const gateway_t *self);
/* Admits a new client of a full gateway for a short time. Returns false if it must be closed at once. */
bool gateway_admit_provisionally(gateway_t *self, client_t *client);
/* Decides, at the client's first large read, whether the kernel may enlarge its socket's receive buffer. */
void gateway_size_socket(gateway_t *self, client_t *client);
/* Visits all connections if gateway_sweep_deadline() has passed, and may close some. */
void gateway_sweep(gateway_t *self);
uint64_t gateway_sweep_deadline(const gateway_t *self);

/* ---- keys ---- */

/* With --secret: identifies a new connection by the key of its certificate, if it has one. */
void gateway_begin_key(gateway_t *self, client_t *client);
void gateway_end_key(gateway_t *self, const client_t *client);
/* Drains the connection if its key has stopped being valid, or has not become valid by client->key_due_us. */
void gateway_review_key(gateway_t *self, client_t *client);
/* Does that for all connections if credentials have changed or expired. Call it between a turn and its output. */
void gateway_review_keys(gateway_t *self);

/* ---- connections that have not logged in ---- */

/* Starts counting a new client, unless it has a certificate. */
void gateway_anonymous_add(gateway_t *self, client_t *client);
/* Updates what a client with a connection object counts, after it has been served. */
void gateway_anonymous_measure(gateway_t *self, client_t *client);
void gateway_anonymous_forget(gateway_t *self, client_t *client);
/* Closes the clients that exceed the limits. Returns true if there may have been any. */
bool gateway_anonymous_limit(gateway_t *self);

/* ---- the log ---- */

/* Logs, at a limited rate, that a limit or a protocol error closes this connection. */
void gateway_log_close(gateway_t *self, const stream_t *stream, log_level_t level,
                       const char *reason);

/* ---- the budget for unsent output ---- */

/* Gives a new HTTP/2 connection the smallest budget. */
void gateway_budget_begin(client_t *client, uint64_t now_us);
/* The value for conn_t.output_budget. */
size_t gateway_budget_output(const client_t *client, const memory_budget_t *memory);
/* Adapts the budget after a turn in which `bytes` were written. */
void gateway_budget_written(client_t *client, size_t bytes, uint64_t now_us);
/* Adapts the budget when epoll reports that a full socket is writable again. */
void gateway_budget_writable(client_t *client, uint64_t now_us);

/* ---- large transfers ---- */

/* Notes the size of a read, or of a turn's writes. */
void gateway_bulk_note(client_t *client, bulk_kind_t kind, size_t bytes);
/* Queues the client if its last transfer was large. Returns false if it should be served at once. */
bool gateway_bulk_defer(gateway_t *self, client_t *client, bulk_kind_t kind);
/* Serves queued clients for a limited time. `serve` may close its client. */
void gateway_bulk_serve(gateway_t *self, bulk_kind_t kind,
                        void (*serve)(gateway_t *self, client_t *client));
void gateway_bulk_forget(gateway_t *self, client_t *client);

/* ---- clients ---- */

client_t *gateway_adopt(gateway_t *self, stream_t stream, const listener_config_t *config);
/* Starts serving a connection after its TLS handshake. `text` is the plaintext that has already arrived. */
void gateway_begin_client(gateway_t *self, client_t *client, slice_t text);
void gateway_serve_client(gateway_t *self, client_t *client, uint32_t events);
/* Starts the graceful shutdown of a connection. Closes and frees the client if its protocol is not known yet. */
void gateway_drain_client(gateway_t *self, client_t *client);
/* Reads once from a readable socket, which may close and free the client. */
void gateway_read_client(gateway_t *self, client_t *client);
/* Frees a client that has no connection object, without closing its socket. */
void gateway_forget_client(gateway_t *self, client_t *client);
/* Destroys the connection object, which cancels its calls. */
void gateway_end_connection(gateway_t *self, client_t *client);
void gateway_close_client(gateway_t *self, client_t *client);
/* Returns the time at which gateway_expire_client() must be called. */
uint64_t gateway_client_deadline(const client_t *client);
/* Handles the client's timeout, which may close and free the client. */
void gateway_expire_client(gateway_t *self, client_t *client);
/* Writes to the connections that have output. Returns true if more work is pending for the next turn. */
bool gateway_flush_dirty(gateway_t *self);
