/* tls_verdict: puts OpenSSL's refusal of a certificate chain into words. A text starts with Go's where Go has one,
 * because etcd's users search for those, and ends with the certificate and its fault. Pure, and decides nothing. */
#pragma once

#include <openssl/x509.h>
#include <stdbool.h>

/* Why a chain was refused. If several paths fail, the one with the latest of these causes is reported. */
typedef enum {
    TLS_CAUSE_NONE,
    TLS_CAUSE_NO_ISSUER,
    TLS_CAUSE_OTHER_ISSUER, /* a CA has the issuer's name, but another key */
    TLS_CAUSE_LONG_SEARCH,
    TLS_CAUSE_COMMON_RULE, /* dates, usages, CA flags, strength or critical extensions */
    TLS_CAUSE_OPENSSL_RULE /* an encoding or a name constraint, which etcd may read differently */
} tls_cause_t;

typedef struct {
    int code;   /* X509_V_OK, or the X509_V_ERR_ value from which libssl chooses its alert */
    char *text; /* the reason for a refusal, which the caller frees; NULL with X509_V_OK */
    tls_cause_t cause;
} tls_verdict_t;

/* Explains the X509_V_ERR_ value `error` at `depth` in `path`, which starts with the leaf. `usage` is the NID of the
 * extended key usage that was asked for. */
tls_verdict_t tls_verdict_of_path(const STACK_OF(X509) * path, int depth, int error, int usage);
/* For a certificate that OpenSSL has marked with EXFLAG_INVALID. */
tls_verdict_t tls_verdict_of_malformed(const X509 *certificate, bool is_leaf);
/* For a search that has used up LIMIT_TLS_ISSUER_CANDIDATES. */
tls_verdict_t tls_verdict_of_long_search(void);
