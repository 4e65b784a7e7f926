/* curve_client: the client side of CURVE for tests, written from RFC 26 without any code of curve_server. The
 * functions take and append the bodies of frames. A test makes a faulty client by changing a field between steps. */
#pragma once

#include "base/buf.h"

typedef struct {
    uint8_t server_key[32];                             /* S */
    uint8_t public_key[32], secret_key[32];             /* C */
    uint8_t transient_public[32], transient_secret[32]; /* C' */
    uint8_t server_transient[32], cookie[96];           /* from WELCOME */
    uint8_t session_key[32];
    uint64_t sent_nonce, received_nonce; /* the last ones */
} curve_client_t;

/* The seed determines both key pairs. */
void curve_client_init(curve_client_t *self, const uint8_t server_key[32], uint64_t seed);

void curve_client_hello(curve_client_t *self, buf_t *body);
bool curve_client_welcome(curve_client_t *self, slice_t body);
void curve_client_initiate(curve_client_t *self, slice_t metadata, buf_t *body);
bool curve_client_ready(curve_client_t *self, slice_t body, buf_t *metadata);
/* `text` is the byte of inner flags (1 = more, 2 = command), followed by the data. */
void curve_client_seal(curve_client_t *self, slice_t text, buf_t *body);
bool curve_client_open(curve_client_t *self, slice_t body, buf_t *text);

/* HELLO and INITIATE with any text in their boxes, and the valid start of INITIATE's text: C and the vouch. */
void curve_client_hello_with(curve_client_t *self, slice_t text, buf_t *body);
void curve_client_initiate_with(curve_client_t *self, slice_t text, buf_t *body);
void curve_client_vouch(const curve_client_t *self, buf_t *text);
