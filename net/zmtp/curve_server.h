/* curve_server: the server side of CurveZMQ (https://rfc.zeromq.org/spec/26/) over ZMTP 3 (spec/25). All cryptography
 * is libsodium's. Pure: the caller supplies random bytes, and calls sodium_init() first. All input is untrusted.
 *
 *     client     server
 *     HELLO      curve_hello       answers with WELCOME
 *     INITIATE   curve_initiate    proves the client's key; the caller answers with curve_accept or curve_refuse
 *     MESSAGE    curve_open        and curve_seal in the other direction
 *
 * Each function takes the body of a received frame, and writes whole frames. The flags of a received frame are not
 * authenticated, so the caller must not act on them. After any failure the connection is CURVE_CLOSED, its key is
 * wiped, and the caller must disconnect without an answer. */
#pragma once

#include "net/zmtp/curve_certificate.h"

enum {
    CURVE_RANDOM_BYTES = 96,                             /* for one handshake */
    CURVE_METADATA_MAX = 4096,                           /* unlike the RFC, to bound a handshake */
    CURVE_HANDSHAKE_BODY_MAX = 257 + CURVE_METADATA_MAX, /* the largest frame before CURVE_ACTIVE */
    CURVE_MESSAGE_OVERHEAD = 33, /* what encryption adds to the body of a frame */
};

/* The server's permanent key pair. */
typedef struct {
    uint8_t public_key[CURVE_KEY_BYTES];
    uint8_t secret_key[CURVE_KEY_BYTES];
} curve_server_t;

void curve_server_init(curve_server_t *self, const uint8_t secret_key[CURVE_KEY_BYTES]);
/* Wipes the keys. */
void curve_server_deinit(curve_server_t *self);

typedef enum {
    CURVE_EXPECT_HELLO,
    CURVE_EXPECT_INITIATE,
    CURVE_EXPECT_VERDICT, /* curve_accept or curve_refuse */
    CURVE_ACTIVE,
    CURVE_CLOSED,
} curve_phase_t;

/* One connection. Zero-initialised, it expects HELLO. Never copy it, because a copy would reuse nonces. */
typedef struct {
    uint8_t key[CURVE_KEY_BYTES];        /* the cookie key until INITIATE, then the session key */
    uint64_t received_nonce, sent_nonce; /* the last short nonce in each direction */
    curve_phase_t phase;
} curve_t;

/* Wipes the key and closes the connection. May be called twice. */
void curve_close(curve_t *self);

/* Checks HELLO and appends WELCOME. `random` must be fresh output of a secure generator, and is wiped. Costs two
 * scalar multiplications. The caller must close a connection that sends no INITIATE within a minute. */
bool curve_hello(curve_t *self, const curve_server_t *server, slice_t body,
                 uint8_t random[CURVE_RANDOM_BYTES], buf_t *out)
    __attribute__((warn_unused_result));

/* What a valid INITIATE says about the client. */
typedef struct {
    uint8_t key[CURVE_KEY_BYTES]; /* its permanent public key, whose secret key it holds */
    size_t metadata_len;
    uint8_t
        metadata[CURVE_METADATA_MAX]; /* not parsed yet; the format is that of READY's content */
} curve_peer_t;

/* Checks INITIATE and fills in *peer. Costs two scalar multiplications. */
bool curve_initiate(curve_t *self, const curve_server_t *server, slice_t body, curve_peer_t *peer)
    __attribute__((warn_unused_result));
/* Appends READY with the server's metadata. The connection is then active. */
void curve_accept(curve_t *self, slice_t metadata, buf_t *out);
/* Appends ERROR and closes the connection. libzmq reports a `status` of "400" (ZAP, spec/27) as
 * ZMQ_EVENT_HANDSHAKE_FAILED_AUTH, and does not reconnect. RFC 26 asks for ERROR in two places, and for a silent close
 * in a third. Clients rely on the ERROR that libzmq sends. */
void curve_refuse(curve_t *self, const char *status, buf_t *out);

/* Decrypts a MESSAGE, and writes the frame inside it to `out` as plain ZMTP with its head. Returns the size of that
 * frame, which is less than body.len, or 0 on failure. `out` may overlap `body` if it does not start after it, so a
 * run of frames can be decrypted in place. Commands such as PING and SUBSCRIBE also arrive this way. */
size_t curve_open(curve_t *self, slice_t body, uint8_t *out) __attribute__((warn_unused_result));
/* Encrypts one frame of an active connection, and appends it as a MESSAGE. `flags` is 0, ZMTP_MORE or ZMTP_COMMAND.
 * `body` must not point into `out`. Every sealed frame must be sent, in the order of sealing. */
void curve_seal(curve_t *self, uint8_t flags, slice_t body, buf_t *out);
