/* tls_issue: creates self-signed certificates, CAs, and certificates signed by a CA. Keys are on P-256, which browsers
 * accept, and all output is PEM. Uses OpenSSL's random numbers and clock. */
#pragma once

#include "base/buf.h"

/* Creates a self-signed certificate, which provides encryption but no authentication. `hosts` is a comma-separated list
 * of names and addresses: "a,10.0.0.1". */
void tls_self_signed(const char *hosts, unsigned years, buf_t *certificate, buf_t *key);

enum { TLS_COMMON_NAME_MAX = 64 }; /* the limit of X.509, in characters */
/* A name in every member's certificate. Verifying it proves membership, whatever address the member has. */
#define TLS_MEMBER_HOST "member.quoral"

typedef struct tls_ca tls_ca_t;

/* The CA, like a client certificate, is valid from 1970, so that a clock that is behind cannot reject it. */
void tls_ca_generate(const char *common_name, unsigned days, buf_t *certificate, buf_t *key);
/* Loads an existing CA, which may have been created by another tool. Returns NULL or, if it cannot sign, an error that
 * the caller frees. */
char *tls_ca_new(slice_t certificate, slice_t key, tls_ca_t **self_p)
    __attribute__((warn_unused_result));
void tls_ca_destroy(tls_ca_t **self_p);
/* Checks only the signature of the certificate, not its dates. */
bool tls_ca_has_signed(const tls_ca_t *self, slice_t certificate);

typedef struct {
    const char *common_name; /* UTF-8, 1 to TLS_COMMON_NAME_MAX characters */
    const char *hosts;       /* as for tls_self_signed; "" for a client certificate */
    unsigned days;           /* capped at the CA's own expiry */
    unsigned
        backdate_days; /* how long a certificate with hosts has already been valid; 0 = one hour */
} tls_subject_t;
void tls_ca_sign(const tls_ca_t *self, const tls_subject_t *subject, buf_t *certificate,
                 buf_t *key);

/* Creates a private key and a certificate signing request for it. The caller wipes `key`. */
void tls_request_generate(buf_t *request, buf_t *key);
/* Signs a client certificate that expires at `until_s` (Unix time), or with the CA if that is earlier. Takes only the
 * public key from the request, which must be on P-256. All arguments may come from a client. Returns NULL or a static
 * error. Threads may share the CA. */
const char *tls_ca_sign_request(const tls_ca_t *self, slice_t request, const char *common_name,
                                int64_t until_s, buf_t *certificate)
    __attribute__((warn_unused_result));
