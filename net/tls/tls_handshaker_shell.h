/* tls_handshaker: runs TLS handshakes on a worker thread, so that they do not delay established connections. Uses
 * sockets and the clock. All functions are called by the owner, from one thread at a time.
 *
 *     tls_handshaker_submit(handshaker, fd, &cfg, NULL, tag);    an accepted connection
 *     poll tls_handshaker_fd(handshaker);                        readable when handshakes have finished
 *     while (tls_handshaker_take(handshaker, &result))           always take all results
 *         if (result.is_open) serve result.stream, starting with result.text;
 *         else log result.error;
 *         tls_handshake_result_deinit(&result);
 *
 * A connection belongs to the worker from tls_handshaker_submit until tls_handshaker_take returns it. */
#pragma once

#include "base/buf.h"
#include "net/tls/tls_stream_shell.h"

typedef struct tls_handshaker tls_handshaker_t;

/* The settings for one kind of connection. They must outlive the handshaker. */
typedef struct {
    /* Returns the context for a new handshake, borrowed until the next call. It is called on the worker thread before
     * each handshake, which makes it the place to reload changed files. */
    tls_context_t *(*context)(void *arg, uint64_t now_us);
    void *arg;
    unsigned protocols; /* the ALPN set; see tls_session.h */
    bool may_be_plain;  /* also accept plaintext; the first byte decides */
    /* Accept a client that sends close_notify together with its first data, since it can still read responses. */
    bool allows_half_closed;
    /* The response to a plaintext HTTP request when TLS is required, or NULL for none. */
    const char *http_answer;
} tls_handshake_cfg_t;

enum { TLS_ADDRESS_BYTES = 64 };

/* The result of a handshake. */
typedef struct {
    const void *tag;
    bool is_open;
    /* If is_open: the connection. `tls` is NULL for plaintext. Otherwise the session may have pending output (see
     * stream_flush), and its state is TLS_OPEN or, with allows_half_closed, TLS_ENDED. */
    stream_t stream;
    buf_t text; /* the plaintext that has already been received */
    /* The rest describes a failure. The worker closes the socket after the peer has had time to read the alert. */
    char *error; /* "remote error: tls: bad certificate"; NULL if the peer just went away */
    tls_failure_t failure;           /* TLS_FAILURE_OTHER unless the session has failed */
    char address[TLS_ADDRESS_BYTES]; /* "127.0.0.1:41636" */
    char *server_name;               /* the requested name (SNI), or "" */
    buf_t certificate_names;         /* see tls_session_refused_names */
} tls_handshake_result_t;

tls_handshaker_t *tls_handshaker_new(void);
/* Like tls_handshaker_new, but the worker keeps the caller's priority. This is for handshakes that hold up other
 * work. */
tls_handshaker_t *tls_handshaker_new_urgent(void);
/* Stops the worker, and closes all connections that have not been taken. It may wait a few milliseconds for a handshake
 * step. Accepts NULL; nulls the pointer. */
void tls_handshaker_destroy(tls_handshaker_t **self_p);

/* Takes ownership of a connected, non-blocking socket. `host` is NULL for an accepted connection. For an outgoing one,
 * it is the name or address that the server's certificate must match. The peer has LIMIT_TLS_HANDSHAKE_US for each
 * reply. The number of handshakes is not limited, so the owner must check tls_handshaker_count first. */
void tls_handshaker_submit(tls_handshaker_t *self, int fd, const tls_handshake_cfg_t *cfg,
                           const char *host, const void *tag);
/* Cancels the handshake that was submitted with this tag, if it is still running. It is reported as if the peer had
 * closed the connection. */
void tls_handshaker_cancel(tls_handshaker_t *self, const void *tag);
/* Returns the number of connections that the handshaker owns, including rejected ones that are still open.
 * tls_handshaker_fd also becomes readable when one of those is closed. */
size_t tls_handshaker_count(const tls_handshaker_t *self);
/* Asks the worker to close one connection, to free a descriptor. It chooses a rejected one, or else the oldest one that
 * is waiting for the peer. Connections that are waiting for the worker are kept. */
void tls_handshaker_evict_one(tls_handshaker_t *self);
int tls_handshaker_fd(const tls_handshaker_t *self);
/* Takes the next result. Returns false if there is none, and then leaves its output argument unchanged. */
bool tls_handshaker_take(tls_handshaker_t *self, tls_handshake_result_t *result);
/* Frees the result, and closes its connection. To keep the connection, first set stream.fd to -1 and stream.tls to
 * NULL. */
void tls_handshake_result_deinit(tls_handshake_result_t *result);
