/* grpc_connection: the connection to one endpoint, through TLS if that has it. It is dialled when it is wanted, kept
 * alive while calls are on it and left when the server says so. Touches sockets, the clock and certificates' files.
 * Embedded in grpc_client, whose thread it belongs to; internal to client/. */
#pragma once

#include <poll.h>
#include <stdbool.h>
#include <stdint.h>

#include "client/grpc/grpc_dial_shell.h"
#include "client/grpc/grpc_endpoint.h"
#include "client/grpc/grpc_session.h"
#include "client/grpc/grpc_sniff.h"
#include "client/grpc/grpc_tls_shell.h"
#include "net/tls/tls_session.h"

typedef struct grpc_connection grpc_connection_t;

typedef struct grpc_connection_cfg {
    int64_t dial_timeout_ms;
    int64_t keepalive_time_ms; /* 0: never */
    int64_t keepalive_timeout_ms;
    grpc_tls_t *tls; /* looked at before each attempt; NULL: no endpoint has TLS */
    /* The connection is gone, and its session with all calls on it. */
    void (*on_lost)(void *arg, grpc_connection_t *connection, const char *reason);
    void *arg;
} grpc_connection_cfg_t;

typedef enum grpc_connection_state {
    GRPC_DISCONNECTED, /* nothing to do, or waiting for retry_at_ms */
    GRPC_CONNECTING,   /* the socket's connect is under way */
    GRPC_ASKING, /* connected, to see whether the server has TLS where the endpoint has none, or none */
    GRPC_SECURING,  /* connected; TLS is being agreed on */
    GRPC_HANDSHAKE, /* the server's SETTINGS are missing */
    GRPC_CONNECTED,
} grpc_connection_state_t;

#define GRPC_REASON_BYTES 160

struct grpc_connection {
    const grpc_connection_cfg_t *cfg;
    grpc_endpoint_t endpoint;
    grpc_connection_state_t state;
    grpc_dial_t dial; /* and the socket */
    int64_t dial_deadline_ms;
    int64_t retry_at_ms;
    unsigned failures; /* attempts that failed in a row */
    int64_t failing_since_ms;
    char *trouble;    /* why the last one failed, or NULL; TLS errors can be of any length */
    bool is_refused;  /* nobody listens, or it is hopeless */
    bool is_hopeless; /* trying again changes nothing */
    bool is_rejected; /* the server has rejected the TLS handshake with an alert */
    grpc_protocol_t stranger; /* who it was that answered */
    bool is_mute;             /* it closed the last connection without a word */
    bool has_goaway;          /* the server announced the end of the latest connection */
    tls_session_t *tls;       /* NULL: plain text */
    uint64_t credential;      /* its number in grpc_tls_t */
    bool is_denied;           /* the server has refused it, and there is a newer one */
    grpc_session_t *session;
    byte_queue_t out; /* of the session; with TLS it goes on from here into `tls` */
    int64_t heard_at_ms;
    bool pinged; /* and nothing was heard since */
    int64_t pinged_at_ms;
    char broken[GRPC_REASON_BYTES]; /* not empty: writing failed, the next tick gives it up */
};

/* The endpoint is taken; it has TLS if its `security` is GRPC_SECURITY_TLS. `cfg` must outlive the connection. */
void grpc_connection_init(grpc_connection_t *self, const grpc_connection_cfg_t *cfg,
                          grpc_endpoint_t *endpoint);
/* Without on_lost. */
void grpc_connection_deinit(grpc_connection_t *self);

/* Why it is not there, for people; NULL when it is, or was never wanted. */
const char *grpc_connection_trouble(const grpc_connection_t *self);

/* New calls may be submitted to its session. */
bool grpc_connection_usable(const grpc_connection_t *self);

/* Returns whether the server has sent GOAWAY, and has not closed the connection yet. */
bool grpc_connection_is_draining(const grpc_connection_t *self);
/* Moves the draining socket and its calls to `retired`, which must be disconnected and is never dialed. `self` can then
 * be dialed again. */
void grpc_connection_retire(grpc_connection_t *self, grpc_connection_t *retired);

/* Returns whether it is connected with a credential that has been replaced. */
bool grpc_connection_is_outdated(const grpc_connection_t *self);
/* Closes it, with on_lost. It is dialed again when it is wanted. */
void grpc_connection_close(grpc_connection_t *self, const char *reason);

/* Writes what there is, and says what to wait for; the fd is -1 without a socket. */
struct pollfd grpc_connection_pollfd(grpc_connection_t *self);
/* What poll has found. */
void grpc_connection_process(grpc_connection_t *self, short revents);
/* What time brings: timeouts, pings and, when a connection is wanted, the next attempt to get it. */
void grpc_connection_tick(grpc_connection_t *self, int64_t now_ms, bool wanted);
/* When grpc_connection_tick has something to do; INT64_MAX: never, as things are. */
int64_t grpc_connection_due_ms(const grpc_connection_t *self, bool wanted);
void grpc_connection_flush(grpc_connection_t *self);

int64_t grpc_now_ms(void);
