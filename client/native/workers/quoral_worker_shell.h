/* quoral_worker_shell: what quoral_serve needs of a worker beyond quoral/worker.h. Not pure. */
#pragma once

#include "client/native/workers/client_binding_shell.h"
#include "client/native/workers/client_monitor_shell.h"
#include "net/zmtp/curve_certificate.h"

/* Callers stop sending before the instance deregisters, so only requests in transit can still arrive. */
enum { CLIENT_WORKER_QUIET_MS = 200 };
/* The time to flush the last messages to a slow client. */
enum { CLIENT_WORKER_LINGER_MS = 5000 };
/* TCP keepalive finds callers whose hosts have vanished. ZeroMQ's heartbeats would also disconnect a caller that is
 * only stopped, or whose receive queue is full. */
enum { CLIENT_KEEPALIVE_IDLE_S = 10, CLIENT_KEEPALIVE_INTERVAL_S = 5, CLIENT_KEEPALIVE_PROBES = 3 };

/* What a worker of quoral_serve advertises in its instance value. */
typedef struct {
    const char *curve_key; /* may be NULL */
    bool is_open, reads_headers, serves_http;
    /* The application runs a libzmq socket, so the library checks no callers, and cannot see its jobs. Any other worker
     * stays listed after its drain, until client_service_leave. */
    bool is_own_socket;
    client_monitor_t *monitor; /* has its statistics, and must outlive the worker; may be NULL */
    /* It is unsecured, so it may stay on loopback. `widen_fd` is then signaled when client_worker_widen is due. */
    bool may_confine;
    int widen_fd;
} client_worker_traits_t;

/* Decodes the option `secret_key`. Returns false after setting quoral_error. */
bool client_worker_read_key(const char *secret_key, uint8_t key[CURVE_KEY_BYTES]);
/* Like quoral_worker_new. */
quoral_worker_t *client_worker_new(quoral_client_t *client, const client_bindable_t *target,
                                   const quoral_service_options_t *service,
                                   const quoral_worker_options_t *given,
                                   const client_worker_traits_t *traits);
/* Like client_binding_widen. */
bool client_worker_widen(quoral_worker_t *self);
/* Records the result of a job, on one thread at a time. */
void client_worker_note_result(quoral_worker_t *self, quoral_code_t code, uint64_t now_us);
void client_worker_note_stream(quoral_worker_t *self, uint64_t now_us);
/* Call this if there is input after the drain. Returns true, and logs that, if another drain window has
 * passed, because callers that do not follow the service may never stop. */
bool client_worker_gives_up(quoral_worker_t *self);
