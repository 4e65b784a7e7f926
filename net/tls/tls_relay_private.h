/* tls_relay_private: the state that the relay's interface (tls_relay_shell.c) shares with its thread
 * (tls_relay_loop_shell.c). */
#pragma once

#include <pthread.h>

#include "base/threads/background_jobs_shell.h"
#include "net/acceptor_shell.h"
#include "net/private_socket_shell.h"
#include "net/tls/tls_log_shell.h"
#include "net/tls/tls_pair_shell.h"
#include "net/tls/tls_handshaker_shell.h"
#include "net/tls/tls_relay_shell.h"

/* These match libzmq's settings for peer connections without TLS. */
enum {
    BACKOFF_US = 50000, /* doubles after each failed attempt */
    BACKOFF_MAX_US = 1000000,
    DIAL_TIMEOUT_US = 2000000,
    GREETING_US = 5000000 /* the default of tls_relay_cfg_t.greeting_us */
};
/* At shutdown, open links get this long to deliver their data. */
enum { DRAIN_US = 1000000 };
enum { ABANDONED_DIALS_MAX = 4 }; /* per address; counted in actors/runtime/descriptors.c */

typedef enum { WAKE, HANDSHAKES, JOBS, LISTENER, OUTER, INNER } relay_source_t;

typedef enum {
    TARGET_BACKING_OFF, /* until due_us */
    TARGET_DIALING,
    TARGET_HANDSHAKING,
    /* Until due_us. With TLS 1.3, a server refuses the client's certificate only after the client's handshake. */
    TARGET_AWAITING_GREETING,
    TARGET_CONNECTED
} relay_state_t;

typedef struct relay_link relay_link_t;

/* A URL that the relay keeps connecting to, on behalf of one libzmq socket. */
typedef struct relay_target {
    bool is_closed; /* libzmq has closed the local listener */
    bool is_spare;  /* see tls_relay_connect; cleared by its first dial */
    char *url, *address, *host, *port;
    private_socket_t local; /* libzmq listens on it */
    relay_state_t state;
    uint64_t since_us, due_us, backoff_us; /* since_us: when the backoff or the dial began */
    uint64_t
        alone_until_us; /* while its handshake runs, others do not dial this address before then */
    relay_link_t *link;
    struct relay_target *next;
} relay_target_t;

/* One side of a link, as registered with epoll. Like every epoll source here, it begins with a relay_source_t. */
typedef struct {
    int source;
    uint32_t events; /* registered with epoll */
    relay_link_t *link;
} relay_side_t;

/* A connection to another member (outer) and its local connection to libzmq (inner). */
struct relay_link {
    relay_side_t outer, inner;
    tls_pair_t pair;
    relay_target_t *target; /* NULL for an incoming connection */
    bool is_closed;
    relay_link_t *next;
};

typedef struct relay_listener {
    int fd;
    bool may_be_plain;
    struct relay_listener *next;
} relay_listener_t;

struct tls_relay {
    tls_relay_cfg_t cfg;
    tls_log_t log;
    private_socket_t inbound; /* libzmq listens on it for incoming connections */
    pthread_mutex_t lock;
    bool has_thread, is_stopping; /* the lock guards these and the next two fields */
    relay_target_t *new_targets;
    relay_listener_t *new_listeners;
    pthread_t thread;
    int wake;
    /* Used only by the handshake thread: */
    bool has_used_files[2]; /* for the server's and the client's files */
    /* Used only by the relay's thread: */
    int epoll;
    uint64_t now_us, stop_us; /* stop_us is the drain deadline, or 0 while running */
    int wake_source, handshakes_source, jobs_source;
    acceptor_t acceptor;
    tls_handshaker_t *handshakes;
    background_jobs_t *jobs;
    tls_handshake_cfg_t tls_handshake_cfg, optional_handshake_cfg, outbound_handshake_cfg;
    relay_target_t *targets;
    relay_link_t *links;
    bool has_closed;
    uint64_t check_us; /* when to check next which targets libzmq has abandoned */
    tls_pair_scratch_t scratch;
};

/* The relay's thread. `context` is the relay. */
void *tls_relay_loop(void *context);
/* Frees the thread's state and any requests that it has not seen. Call it after joining the thread. */
void tls_relay_clean_up(tls_relay_t *self);
