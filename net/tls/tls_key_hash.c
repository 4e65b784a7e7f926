#include "net/tls/tls_key_hash.h"

#include <stdlib.h>

#include "net/pem/pem.h"
#include "net/tls/tls_private.h"

static bool hash_key(const X509 *certificate, uint8_t hash[TLS_KEY_HASH_BYTES])
{
    uint8_t *der = NULL;
    int len = certificate ? i2d_X509_PUBKEY(X509_get_X509_PUBKEY(certificate), &der) : 0;
    bool is_done = len > 0 && EVP_Digest(der, (size_t)len, hash, NULL, EVP_sha256(), NULL) == 1;
    OPENSSL_free(der);
    return is_done;
}

bool tls_key_hash_of_pem(slice_t certificate, uint8_t hash[TLS_KEY_HASH_BYTES])
{
    STACK_OF(X509) *chain = NULL;
    free(pem_read_chain(certificate, &chain, NULL));
    bool is_done = chain && hash_key(sk_X509_value(chain, 0), hash);
    pem_certificates_destroy(&chain);
    return is_done;
}

bool tls_key_hash_of_session(const tls_session_t *session, uint8_t hash[TLS_KEY_HASH_BYTES])
{
    const SSL *ssl = session->ssl;
    return session->state != TLS_HANDSHAKING && session->state != TLS_FAILED &&
           SSL_get_verify_result(ssl) == X509_V_OK &&
           (SSL_get_verify_mode(ssl) & SSL_VERIFY_PEER) &&
           hash_key(SSL_get0_peer_certificate(ssl), hash);
}
