/* jwt: signs and verifies JSON Web Tokens (RFC 7519) that are compatible with etcd's. The key determines the algorithm,
 * and the token never does. That rules out the algorithm "none", and the use of a public key as an HMAC secret.
 * Pure. */
#pragma once

#include "base/buf.h"

typedef struct jwt_key jwt_key_t;

/* Creates a key. `method` is RS*, PS*, ES* or HS* with 256, 384 or 512, or EdDSA. The keys are PEM, except that for HS*
 * `secret_key` is the raw secret. A slice without data means that the key is absent. With only a public key, tokens can
 * be verified but not signed. Returns 0, or -1 and sets *error_p, which the caller frees. */
int jwt_key_new(jwt_key_t **self_p, const char *method, slice_t secret_key, slice_t public_key,
                char **error_p) __attribute__((warn_unused_result));
jwt_key_t *jwt_key_ref(jwt_key_t *self);
/* Releases a reference, and frees the key with the last one. Accepts NULL; nulls the pointer. */
void jwt_key_unref(jwt_key_t **self_p);

typedef struct {
    slice_t user;
    uint64_t revision;            /* the auth revision when the token was issued */
    uint64_t begins_s, expires_s; /* Unix times; UINT64_MAX = never expires */
} jwt_claims_t;

/* Appends a signed token to `out`. begins_s is not included. Returns 0, or -1 if the key cannot sign or OpenSSL
 * fails. */
int jwt_sign(const jwt_key_t *self, const jwt_claims_t *claims, buf_t *out)
    __attribute__((warn_unused_result));
/* Returns 0 if the token was signed with this key and names a user. The name is stored in *user, and out->user points
 * into it. The caller must check the validity period. */
int jwt_verify(const jwt_key_t *self, slice_t token, buf_t *user, jwt_claims_t *out)
    __attribute__((warn_unused_result));

enum { JWT_DIGEST_BYTES = 32 };
/* Computes the token's SHA-256 digest, which can be cached instead of the token itself. */
void jwt_digest(slice_t token, uint8_t out[JWT_DIGEST_BYTES]);
