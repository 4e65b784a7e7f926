/* tls_session: one TLS connection that works on memory buffers. The owner handles the socket, the clock and the
 * timeouts. Only one thread may use a session at a time.
 *
 *     tls_session_receive(tls, bytes);                            ciphertext from the socket, which must stay
 *     while ((len = tls_session_read(tls, buffer, size)) > 0)     valid until this returns 0
 *         use(buffer, len);
 *     tls_session_write(tls, response);                           once the state is TLS_OPEN
 *     send(fd, tls_session_output(tls));                          after each of these calls
 *     tls_session_sent(tls, sent); */
#pragma once

#include "base/buf.h"
#include "net/tls/tls_context.h"
#include "net/tls/tls_failure.h"

typedef struct tls_session tls_session_t;

typedef enum {
    TLS_HANDSHAKING, /* tls_session_receive may take milliseconds in this state */
    TLS_OPEN,
    TLS_ENDED, /* the other side has sent close_notify */
    TLS_FAILED /* see tls_session_error; the output may still hold an alert */
} tls_state_t;

/* The application protocols for ALPN, as bits of a set. */
enum { TLS_HTTP2 = 1, TLS_HTTP1 = 2 };

/* Creates a server session, which takes a reference to the context. It prefers HTTP/2 if both sides support it. */
tls_session_t *tls_session_accept(tls_context_t *context, unsigned protocols);
/* Creates a client session, with the ClientHello already in its output. `host` is a name, or an address without
 * brackets. The server's certificate must match it, and a name is also sent as SNI. */
tls_session_t *tls_session_connect(tls_context_t *context, const char *host, unsigned protocols);
/* The same, but unless `name` is NULL, the certificate must match that instead. A `host` that is a name is still sent
 * as SNI, because a load balancer may route by it. */
tls_session_t *tls_session_connect_via(tls_context_t *context, const char *host, const char *name,
                                       unsigned protocols);
void tls_session_destroy(tls_session_t **self_p); /* nulls the pointer; accepts NULL */

void tls_session_receive(tls_session_t *self, slice_t bytes);
size_t tls_session_read(tls_session_t *self, uint8_t *buffer, size_t size);
/* Encrypts all of `text` into the output buffer. The owner provides back-pressure, by sending the output first. */
void tls_session_write(tls_session_t *self, slice_t text);
/* Queues close_notify. Nothing may be written afterwards. */
void tls_session_close(tls_session_t *self);
slice_t tls_session_output(const tls_session_t *self);
/* Returns the memory that an incomplete record takes. */
size_t tls_session_input_bytes(const tls_session_t *self);
void tls_session_sent(tls_session_t *self, size_t len);

tls_state_t tls_session_state(const tls_session_t *self);
/* Returns the protocol that ALPN has selected, or 0 if there is none. */
unsigned tls_session_protocol(const tls_session_t *self);
/* Returns true if the client has offered HTTP/1.1 in ALPN, whichever protocol was selected. */
bool tls_session_offers_http1(const tls_session_t *self);
/* Returns the error in Go's wording, such as "remote error: tls: bad certificate", or NULL. The text is borrowed. */
const char *tls_session_error(const tls_session_t *self);
/* Returns the kind of that error. */
tls_failure_t tls_session_failure(const tls_session_t *self);
/* Returns the name that the client has requested (SNI), or "". The text is borrowed. */
const char *tls_session_server_name(const tls_session_t *self);
/* Whether a peer's certificate matches the source address of its connection. etcd has the same check. */
typedef enum {
    TLS_ORIGIN_MATCHES, /* Also if there is no certificate, or it names no host. */
    /* *text_p is the error: "x509: certificate is valid for 10.9.9.9, not 127.0.0.1". */
    TLS_ORIGIN_MISMATCH,
    TLS_ORIGIN_NEEDS_LOOKUP /* The caller must resolve the names in *text_p, such as "a,*.b". */
} tls_origin_t;
/* Checks the other side's certificate against `address`. The caller frees *text_p. */
tls_origin_t tls_session_origin(tls_session_t *self, const char *address, char **text_p);
/* Appends the common name (CN) of the other side's certificate, as Go reads it. Returns false if there is no verified
 * certificate, or it has no common name. */
bool tls_session_common_name(const tls_session_t *self, buf_t *out);
/* Appends the names in a rejected certificate as the JSON members "ip-addresses", "dns-names" and "common-name", for
 * log_json(NULL, …). Appends nothing if no certificate was rejected. The names are not returned as C strings, because
 * they may contain NUL bytes. */
void tls_session_refused_names(const tls_session_t *self, buf_t *out);
