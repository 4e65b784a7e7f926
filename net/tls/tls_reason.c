/* Translates OpenSSL's errors to a tls_failure_t, and to Go's texts, which etcd's users know and search for. */
#include <openssl/err.h>

#include "base/xalloc.h"
#include "net/tls/tls_private.h"

/* The alerts that the other side can send. */
static const struct {
    int alert;
    const char *text;
} alerts[] = {
    {10, "unexpected message"},
    {20, "bad record MAC"},
    {22, "record overflow"},
    {40, "handshake failure"},
    {42, "bad certificate"},
    {43, "unsupported certificate"},
    {44, "revoked certificate"},
    {45, "expired certificate"},
    {46, "unknown certificate"},
    {47, "illegal parameter"},
    {48, "unknown certificate authority"},
    {49, "access denied"},
    {50, "error decoding message"},
    {51, "error decrypting message"},
    {70, "protocol version not supported"},
    {71, "insufficient security level"},
    {80, "internal error"},
    {86, "inappropriate fallback"},
    {90, "user canceled"},
    {109, "missing extension"},
    {110, "unsupported extension"},
    {112, "unrecognized name"},
    {116, "certificate required"},
    {120, "no application protocol"},
};

static char *explain_alert(int alert)
{
    for (size_t i = 0; i < sizeof alerts / sizeof *alerts; i++) {
        if (alerts[i].alert == alert) {
            return xasprintf("remote error: tls: %s", alerts[i].text);
        }
    }
    return xasprintf("remote error: tls: alert(%d)", alert);
}

static const struct {
    int reason;
    const char *text;
} reasons[] = {
    {SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE, TLS_NO_CLIENT_CERTIFICATE},
    {SSL_R_HTTP_REQUEST, "tls: first record does not look like a TLS handshake"},
    {SSL_R_HTTPS_PROXY_REQUEST, "tls: first record does not look like a TLS handshake"},
    {SSL_R_WRONG_VERSION_NUMBER, "tls: first record does not look like a TLS handshake"},
    {SSL_R_UNSUPPORTED_PROTOCOL, "tls: client offered only unsupported versions"},
    {SSL_R_VERSION_TOO_LOW, "tls: client offered only unsupported versions"},
    {SSL_R_EXCESSIVE_MESSAGE_SIZE,
     "tls: handshake message is too large (a certificate chain is limited to 100 KiB)"},
    {SSL_R_NO_SHARED_CIPHER, "tls: no cipher suite supported by both client and server"},
    {SSL_R_NO_APPLICATION_PROTOCOL, "tls: client requested unsupported application protocols"},
};

char *tls_reason(const tls_session_t *self)
{
    unsigned long code = ERR_peek_error();
    int reason = ERR_GET_REASON(code);
    const char *text = ERR_reason_error_string(code);
    ERR_clear_error();
    if (self->refusal) {
        return xstrdup(self->refusal);
    }
    if (ERR_GET_LIB(code) == ERR_LIB_SSL && reason > SSL_AD_REASON_OFFSET) {
        return explain_alert(reason - SSL_AD_REASON_OFFSET);
    }
    for (size_t i = 0; ERR_GET_LIB(code) == ERR_LIB_SSL && i < sizeof reasons / sizeof *reasons;
         i++) {
        if (reasons[i].reason == reason) {
            return xstrdup(reasons[i].text);
        }
    }
    return xasprintf("tls: %s", text ? text : "the connection is broken");
}

static tls_failure_t classify_alert(int alert)
{
    switch (alert) {
    case SSL_AD_BAD_CERTIFICATE:
    case SSL_AD_UNSUPPORTED_CERTIFICATE:
    case SSL_AD_CERTIFICATE_REVOKED:
    case SSL_AD_CERTIFICATE_EXPIRED:
    case SSL_AD_CERTIFICATE_UNKNOWN:
    case SSL_AD_UNKNOWN_CA:
    case SSL_AD_CERTIFICATE_REQUIRED: return TLS_FAILURE_OWN_CERTIFICATE;
    case SSL_AD_INTERNAL_ERROR: return TLS_FAILURE_INTERNAL;
    default: return TLS_FAILURE_ALERT;
    }
}

tls_failure_t tls_classify(const tls_session_t *self)
{
    unsigned long code = ERR_peek_error();
    int reason = ERR_GET_REASON(code);
    if (self->refusal) {
        return TLS_FAILURE_PEER_CERTIFICATE;
    }
    if (ERR_GET_LIB(code) != ERR_LIB_SSL) {
        return reason == ERR_R_INTERNAL_ERROR ? TLS_FAILURE_INTERNAL : TLS_FAILURE_OTHER;
    }
    if (reason > SSL_AD_REASON_OFFSET) {
        return classify_alert(reason - SSL_AD_REASON_OFFSET);
    }
    switch (reason) {
    case SSL_R_HTTP_REQUEST:
    case SSL_R_HTTPS_PROXY_REQUEST:
    case SSL_R_WRONG_VERSION_NUMBER: return TLS_FAILURE_NOT_TLS;
    case SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE:
    case SSL_R_EXCESSIVE_MESSAGE_SIZE:
    case SSL_R_CERTIFICATE_VERIFY_FAILED:
    case SSL_R_SIGNATURE_FOR_NON_SIGNING_CERTIFICATE:
    case SSL_R_UNKNOWN_CERTIFICATE_TYPE:
    case SSL_R_WRONG_CERTIFICATE_TYPE: return TLS_FAILURE_PEER_CERTIFICATE;
    default: return TLS_FAILURE_OTHER;
    }
}
