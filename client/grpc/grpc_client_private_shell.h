/* The state that the files of grpc_client share. It belongs to the client's thread, and is private to this folder. */
#pragma once

#include <sys/queue.h>

#include "client/grpc/grpc_client.h"
#include "client/grpc/grpc_connection_shell.h"

struct grpc_stream {
    grpc_call_t call; /* first: the session's callbacks get it and want the stream */
    grpc_client_t *client;
    grpc_connection_t *connection; /* while call.stream_id > 0 */
    TAILQ_ENTRY(grpc_stream) link;
    grpc_stream_cfg_t cfg;
    int64_t deadline_ms; /* -1 none */
    bool has_messages;   /* some have arrived */
    bool refused;        /* ends at the next turn with call.status */
};

struct grpc_client {
    grpc_connection_cfg_t cfg;
    grpc_tls_t *tls;
    grpc_tls_t own_tls; /* when none was given */
    size_t send_bytes_max;
    size_t recv_bytes_max;
    grpc_connection_t *connections; /* one for each endpoint, and then the retired ones */
    size_t connections_n;           /* without the retired ones */
    size_t slots_n;                 /* with them */
    bool prefers_first;
    size_t next_connection;            /* whose turn it is to get a call */
    size_t last_connection;            /* the one that has had the last call */
    struct pollfd *fds;                /* for grpc_client_run */
    TAILQ_HEAD(, grpc_stream) streams; /* in the order of their start */
    size_t streams_n;
    size_t waiting_n;
    int64_t next_deadline_ms; /* not later than the earliest deadline; INT64_MAX none */
    bool refused;             /* some stream has `refused` set */
    bool unavailable;         /* a server has said so last: others are wanted */
    int64_t hopeless_ms;
    int64_t refused_ms;
    void (*on_trouble)(void *arg, const grpc_client_t *client);
    void *arg;
    bool trouble_is_told;
    char *token; /* NULL = none */
};

/* ---- grpc_client_trouble_shell.c ---- */

/* Calls on_trouble, once until an endpoint can be reached again. */
void grpc_client_report_trouble(grpc_client_t *self);
/* Returns for how long all endpoints have been failing, or -1 if not all are. Sets *limit_p to the time for which calls
 * wait in that state, or to 0 if there is no limit. */
int64_t grpc_client_failing_ms(const grpc_client_t *self, int64_t now, int64_t *limit_p);
/* Reports a lasting failure of all endpoints, and expires the calls that have waited for that limit. */
void grpc_client_check_trouble(grpc_client_t *self, int64_t now);
