/* Judges certificate chains for test_go_chains.py with handshakes in memory: once with Quoral's TLS sessions at both
 * ends, and once with plain libssl.
 *
 * Standard input holds the fields of case_t for each chain, each ended by a zero byte. Each line of output is
 * "<1 if libssl accepts the chain, else 0> <Quoral's error, or nothing>". */
#include <assert.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "net/tls/tls_session.h"
#include "tests/support/certificates.h"

#define ORIGIN "127.0.0.1" /* the address that connections come from */

enum {
    FIELDS = 9,
    FLIGHTS = 3, /* in each direction; enough for a handshake of either version */
    HOST_FLAGS = X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS
};

/* tests/reference/chains/main.go explains the fields. */
typedef struct {
    const char *role, *version, *host, *allowed_name, *allowed_cn, *chain, *key, *trusted, *crl;
} case_t;

static bool is_server_chain(const case_t *c)
{
    return *c->host != '\0';
}

static bool checks_origin(const case_t *c)
{
    return strcmp(c->role, "peer-in") == 0;
}

static bool is_tls_12(const case_t *c)
{
    return strcmp(c->version, "12") == 0;
}

/* ---- Quoral ---- */

static tls_file_t file(const char *text)
{
    return (tls_file_t){.bytes = *text ? slice_str(text) : (slice_t){0}, .path = "file"};
}

static void carry(tls_session_t *from, tls_session_t *to)
{
    uint8_t text[16];
    slice_t bytes = tls_session_output(from);
    tls_session_receive(to, bytes);
    (void)tls_session_read(to, text, sizeof text);
    tls_session_sent(from, bytes.len);
}

static char *shake_hands(const case_t *c, tls_context_t *presenting, tls_context_t *verifying)
{
    bool is_server = is_server_chain(c);
    tls_session_t *server = tls_session_accept(is_server ? presenting : verifying, 0);
    tls_session_t *client = tls_session_connect(is_server ? verifying : presenting, c->host, 0);
    for (int i = 0; i < FLIGHTS; i++) {
        carry(client, server);
        carry(server, client);
    }
    const char *reason = tls_session_error(is_server ? client : server);
    reason = reason ? reason : tls_session_error(is_server ? server : client);
    assert(reason ||
           (tls_session_state(server) == TLS_OPEN && tls_session_state(client) == TLS_OPEN));
    char *error = reason ? xstrdup(reason) : NULL;
    if (!error && checks_origin(c) &&
        tls_session_origin(server, ORIGIN, &error) != TLS_ORIGIN_MATCHES) {
        free(error);
        error = xstrdup("the certificate is for another address");
    }
    tls_session_destroy(&server);
    tls_session_destroy(&client);
    return error;
}

/* Returns the error, or NULL. */
static char *judge_with_quoral(const case_t *c, const identity_t *plain_server)
{
    bool is_server = is_server_chain(c);
    char *error = NULL;
    tls_cfg_t presenter = {
        .is_server = is_server, .certificate = file(c->chain), .key = file(c->key)};
    tls_cfg_t verifier = {.is_server = !is_server,
                          .certificate = file(is_server ? "" : plain_server->certificate),
                          .key = file(is_server ? "" : plain_server->key),
                          .verifies = true,
                          .ca = file(c->trusted),
                          .revoked = file(c->crl),
                          .allowed_names = c->allowed_name,
                          .allowed_cns = c->allowed_cn,
                          .version_max = is_tls_12(c) ? 12 : 13};
    tls_context_t *presenting = tls_context_new(&presenter, &error);
    tls_context_t *verifying = presenting ? tls_context_new(&verifier, &error) : NULL;
    if (verifying) {
        error = shake_hands(c, presenting, verifying);
    }
    tls_context_unref(&presenting);
    tls_context_unref(&verifying);
    return error;
}

/* ---- plain libssl ---- */

/* The other side may be any program, so it may send a certificate that is signed with SHA-1. */
static int is_presentable(const SSL *ssl, const SSL_CTX *ctx, int operation, int bits, int nid,
                          void *subject, void *arg)
{
    return operation == SSL_SECOP_CA_MD || SSL_CTX_get_security_callback(SSL_get_SSL_CTX(ssl))(
                                               ssl, ctx, operation, bits, nid, subject, arg);
}

static bool present(SSL *ssl, const case_t *c)
{
    BIO *chain = BIO_new_mem_buf(c->chain, -1);
    BIO *key_text = BIO_new_mem_buf(c->key, -1);
    EVP_PKEY *key = PEM_read_bio_PrivateKey(key_text, NULL, NULL, NULL);
    X509 *one = PEM_read_bio_X509(chain, NULL, NULL, NULL);
    SSL_set_security_callback(ssl, is_presentable);
    bool is_usable = SSL_use_certificate(ssl, one) == 1 && SSL_use_PrivateKey(ssl, key) == 1;
    X509_free(one);
    while (is_usable && (one = PEM_read_bio_X509(chain, NULL, NULL, NULL)) != NULL) {
        is_usable = SSL_add1_chain_cert(ssl, one) == 1;
        X509_free(one);
    }
    EVP_PKEY_free(key);
    BIO_free(key_text);
    BIO_free(chain);
    return is_usable;
}

static void verify(SSL *ssl, const case_t *c)
{
    BIO *bundle = BIO_new_mem_buf(c->trusted, -1);
    X509_STORE *store = X509_STORE_new();
    X509_VERIFY_PARAM *rules = SSL_get0_param(ssl);
    for (X509 *one = NULL; (one = PEM_read_bio_X509(bundle, NULL, NULL, NULL)) != NULL;
         X509_free(one)) {
        X509_STORE_add_cert(store, one);
    }
    BIO_free(bundle);
    X509_STORE_set_flags(store, X509_V_FLAG_PARTIAL_CHAIN);
    SSL_set0_verify_cert_store(ssl, store);
    SSL_set_verify(ssl, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, NULL);
    SSL_set_max_proto_version(ssl, is_tls_12(c) ? TLS1_2_VERSION : TLS1_3_VERSION);
    X509_VERIFY_PARAM_set_hostflags(rules, is_server_chain(c) ? HOST_FLAGS : 0);
    if (is_server_chain(c) && X509_VERIFY_PARAM_set1_ip_asc(rules, c->host) != 1) {
        X509_VERIFY_PARAM_set1_host(rules, c->host, 0);
    }
}

static bool has_wanted_names(X509 *leaf, const case_t *c)
{
    GENERAL_NAMES *names = X509_get_ext_d2i(leaf, NID_subject_alt_name, NULL, NULL);
    bool names_a_host = false;
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        int type = sk_GENERAL_NAME_value(names, i)->type;
        names_a_host = names_a_host || type == GEN_DNS || type == GEN_IPADD;
    }
    GENERAL_NAMES_free(names);
    if (checks_origin(c) && names_a_host && X509_check_ip_asc(leaf, ORIGIN, 0) != 1) {
        return false;
    }
    return !*c->allowed_name || X509_check_ip_asc(leaf, c->allowed_name, 0) == 1 ||
           X509_check_host(leaf, c->allowed_name, 0, HOST_FLAGS, NULL) == 1;
}

/* Returns false if the handshake has failed. */
static bool step(SSL *ssl)
{
    ERR_clear_error();
    int result = SSL_do_handshake(ssl);
    return result == 1 || SSL_get_error(ssl, result) == SSL_ERROR_WANT_READ;
}

/* Does not look at the CRL or the allowed common name. */
static bool judge_with_libssl(const case_t *c, SSL_CTX *context, const identity_t *plain_server)
{
    SSL *server = SSL_new(context);
    SSL *client = SSL_new(context);
    SSL *verifier = is_server_chain(c) ? client : server;
    BIO *ends[2] = {NULL, NULL};
    BIO_new_bio_pair(&ends[0], 0, &ends[1], 0);
    SSL_set_bio(server, ends[0], ends[0]);
    SSL_set_bio(client, ends[1], ends[1]);
    SSL_set_accept_state(server);
    SSL_set_connect_state(client);
    SSL_set_num_tickets(server, 0);
    SSL_set_options(server, SSL_OP_NO_TICKET);
    if (verifier == server) {
        SSL_use_certificate(server, plain_server->x509);
        SSL_use_PrivateKey(server, plain_server->pkey);
    }
    verify(verifier, c);
    bool is_accepted = present(verifier == server ? client : server, c);
    for (int i = 0; is_accepted && i < FLIGHTS; i++) {
        is_accepted = step(client) && step(server);
    }
    assert(!is_accepted || (SSL_is_init_finished(client) && SSL_is_init_finished(server)));
    is_accepted = is_accepted && has_wanted_names(SSL_get0_peer_certificate(verifier), c);
    SSL_free(server);
    SSL_free(client);
    ERR_clear_error();
    return is_accepted;
}

static bool read_fields(char *fields[FIELDS], size_t sizes[FIELDS])
{
    bool is_complete = true;
    for (size_t i = 0; is_complete && i < FIELDS; i++) {
        is_complete = getdelim(&fields[i], &sizes[i], '\0', stdin) > 0;
    }
    return is_complete;
}

int main(void)
{
    identity_t plain_server = identity_new("server", NULL, NULL, 1);
    SSL_CTX *context = SSL_CTX_new(TLS_method());
    char *f[FIELDS] = {0};
    size_t sizes[FIELDS] = {0};
    while (read_fields(f, sizes)) {
        const case_t c = {f[0], f[1], f[2], f[3], f[4], f[5], f[6], f[7], f[8]};
        char *error = judge_with_quoral(&c, &plain_server);
        printf("%d %s\n", judge_with_libssl(&c, context, &plain_server), error ? error : "");
        free(error);
    }
    for (size_t i = 0; i < FIELDS; i++) {
        free(f[i]);
    }
    SSL_CTX_free(context);
    identity_deinit(&plain_server);
    return 0;
}
