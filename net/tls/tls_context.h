/* tls_context: the settings that TLS connections of one kind share: certificate and key, trusted CAs, versions and
 * cipher suites. It wraps OpenSSL's SSL_CTX, and touches no sockets or files (tls_files_shell.h reads them).
 *
 * A context is immutable, so threads may share it. Reloading the files creates a new one, and existing connections keep
 * theirs. Errors use Go's texts where Go has one, because etcd's users search for those. */
#pragma once

#include "base/slice.h"
#include "net/pem/pem_skipped.h"

typedef struct tls_context tls_context_t;

#define TLS_NO_CLIENT_CERTIFICATE "tls: client didn't provide a certificate"

/* The content of a file. If `bytes` has no data, the file is not configured. */
typedef struct {
    slice_t bytes;
    const char *path; /* for error messages */
    pem_skipped_t
        *skipped; /* receives the damaged blocks of a certificate or CA file; may be NULL */
} tls_file_t;

/* Borrowed for the call to tls_context_new. */
typedef struct {
    bool is_server;
    tls_file_t certificate; /* PEM, followed by its intermediates; optional for a client */
    tls_file_t key;         /* PEM, not encrypted */
    /* Whether the other side must present a trusted certificate. If false, a server requests none and a client accepts
     * any. */
    bool verifies;
    tls_file_t ca;      /* the trusted CAs in PEM; if absent, the system's */
    tls_file_t revoked; /* CRLs in PEM or DER; optional */
    /* Accept a certificate that has expired, if its chain has not. The owner must then enforce the expiry itself. */
    bool accepts_expired;
    /* None of the exceptions in tls_chain.h applies, and host names match only by OpenSSL's rules. This is for the CA
     * of a cluster secret, whose certificates need no more. */
    bool is_strict;
    bool allows_anonymous; /* a server that verifies also accepts clients without a certificate */
    /* Comma-separated names, one of which the other side's certificate must match. "" or NULL allows any. */
    const char *allowed_names;
    const char *allowed_cns; /* likewise for the common name, which must match exactly */
    int version_min;         /* 12 or 13, for TLS 1.2 or 1.3; 0 = 12 */
    int version_max;         /* 0 = the newest */
    /* Comma-separated IANA names, for TLS 1.2. "" or NULL selects OpenSSL's default. */
    const char *cipher_suites;
} tls_cfg_t;

/* On failure, returns NULL and sets *error_p, which the caller frees. */
tls_context_t *tls_context_new(const tls_cfg_t *cfg, char **error_p)
    __attribute__((warn_unused_result));
/* Returns whether our own certificate has expired, in which case the other side will reject it. */
bool tls_context_is_expired(const tls_context_t *self, int64_t unix_s);
/* Returns why OpenSSL refuses our own chain although etcd may accept it, or NULL. The caller frees the text. The other
 * side is taken to trust the CAs that we trust. It is no error if they have not signed the chain, if its dates or
 * usages do not fit, or if there is none. */
char *tls_context_check_own_chain(const tls_context_t *self) __attribute__((warn_unused_result));
tls_context_t *tls_context_ref(tls_context_t *self);
void tls_context_unref(tls_context_t **self_p); /* nulls the pointer; accepts NULL */
