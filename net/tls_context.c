#include "net/tls_context.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "net/tls_private.h"

static BIO *reader(slice_t bytes)
{
    BIO *bio = BIO_new_mem_buf(bytes.len ? (const void *)bytes.data : "", (int)bytes.len);
    if (!bio) {
        abort(); /* out of memory, as xmalloc */
    }
    return bio;
}

static bool has(slice_t bytes, const char *mark)
{
    return bytes.data && memmem(bytes.data, bytes.len, mark, strlen(mark)) != NULL;
}

/* Nobody is asked for the password of a key. */
static int no_password(char *room, int size, int is_writing, void *context)
{
    (void)room;
    (void)size;
    (void)is_writing;
    (void)context;
    return -1;
}

/* Has the queue nothing but the end of the PEM blocks? Empties it. */
static bool is_end(void)
{
    unsigned long code = ERR_peek_last_error();
    ERR_clear_error();
    return ERR_GET_LIB(code) == ERR_LIB_PEM && ERR_GET_REASON(code) == PEM_R_NO_START_LINE;
}

static char *library_error(const char *what)
{
    const char *reason = ERR_reason_error_string(ERR_peek_error());
    char *text = xasprintf("%s: %s", what, reason ? reason : "unknown error");
    ERR_clear_error();
    return text;
}

/* ---- who this is ---- */

static char *use_chain(SSL_CTX *ssl, slice_t pem)
{
    BIO *bio = reader(pem);
    size_t count = 0;
    char *error = NULL;
    for (X509 *one = PEM_read_bio_X509(bio, NULL, no_password, NULL); one && !error;
         one = PEM_read_bio_X509(bio, NULL, no_password, NULL)) {
        bool is_taken = count++ == 0 ? SSL_CTX_use_certificate(ssl, one) == 1
                                     : SSL_CTX_add1_chain_cert(ssl, one) == 1;
        error = is_taken ? NULL : library_error("tls: failed to use certificate");
        X509_free(one);
    }
    BIO_free(bio);
    if (!error && !is_end()) {
        error = xstrdup("x509: malformed certificate");
    }
    if (!error && count == 0) {
        error = xstrdup(has(pem, "PRIVATE KEY-----")
                            ? "tls: failed to find certificate PEM data in certificate input, but "
                              "did find a private key; PEM inputs may have been switched"
                            : "tls: failed to find any PEM data in certificate input");
    }
    return error;
}

static char *use_key(SSL_CTX *ssl, slice_t pem)
{
    BIO *bio = reader(pem);
    EVP_PKEY *key = PEM_read_bio_PrivateKey(bio, NULL, no_password, NULL);
    BIO_free(bio);
    ERR_clear_error();
    if (!key) {
        return xstrdup(!has(pem, "-----BEGIN") ? "tls: failed to find any PEM data in key input"
                       : !has(pem, "KEY-----")
                           ? "tls: found a certificate rather than a key in the "
                             "PEM for the private key"
                       : has(pem, "ENCRYPTED") ? "tls: failed to parse private key: it is encrypted"
                                               : "tls: failed to parse private key");
    }
    bool fits = SSL_CTX_use_PrivateKey(ssl, key) == 1 && SSL_CTX_check_private_key(ssl) == 1;
    EVP_PKEY_free(key);
    ERR_clear_error();
    return fits ? NULL : xstrdup("tls: private key does not match public key");
}

/* Says which file an error is about. Takes the error; NULL stays NULL. */
static char *locate(const tls_file_t *file, char *error)
{
    char *text = error ? xasprintf("%s: %s", file->path, error) : NULL;
    free(error);
    return text;
}

static char *set_own(SSL_CTX *ssl, const tls_cfg_t *cfg)
{
    if (!cfg->certificate.bytes.data && !cfg->key.bytes.data) {
        return NULL;
    }
    char *error = locate(&cfg->certificate, use_chain(ssl, cfg->certificate.bytes));
    return error ? error : locate(&cfg->key, use_key(ssl, cfg->key.bytes));
}

/* ---- who is trusted ---- */

static char *trust(SSL_CTX *ssl, const tls_cfg_t *cfg)
{
    X509_STORE *store = SSL_CTX_get_cert_store(ssl);
    /* Whatever is in the list is trusted by itself, also an intermediate certificate: as Go has it. */
    X509_STORE_set_flags(store, X509_V_FLAG_PARTIAL_CHAIN);
    if (!cfg->ca.bytes.data) {
        return SSL_CTX_set_default_verify_paths(ssl) == 1
                   ? NULL
                   : library_error("failed to load the system's certificates");
    }
    BIO *bio = reader(cfg->ca.bytes);
    size_t count = 0;
    for (X509 *one = PEM_read_bio_X509(bio, NULL, no_password, NULL); one;
         one = PEM_read_bio_X509(bio, NULL, no_password, NULL)) {
        count++;
        (void)X509_STORE_add_cert(store, one);
        if (cfg->is_server) { /* clients with several certificates choose by these names */
            (void)SSL_CTX_add_client_CA(ssl, one);
        }
        X509_free(one);
    }
    BIO_free(bio);
    if (!is_end()) {
        return xstrdup("x509: malformed certificate");
    }
    return count ? NULL : xstrdup("it holds no PEM certificate");
}

/* ---- who is not trusted any more ---- */

static char *read_revoked(tls_context_t *self, slice_t bytes)
{
    if (!bytes.data) {
        return NULL;
    }
    self->revoked = sk_X509_CRL_new_null();
    BIO *bio = reader(bytes);
    bool is_pem = has(bytes, "-----BEGIN");
    X509_CRL *list =
        is_pem ? PEM_read_bio_X509_CRL(bio, NULL, no_password, NULL) : d2i_X509_CRL_bio(bio, NULL);
    while (list) {
        sk_X509_CRL_push(self->revoked, list);
        list = is_pem ? PEM_read_bio_X509_CRL(bio, NULL, no_password, NULL) : NULL;
    }
    BIO_free(bio);
    bool is_whole = !is_pem || is_end();
    ERR_clear_error();
    return is_whole && sk_X509_CRL_num(self->revoked) > 0 ? NULL : xstrdup("x509: malformed crl");
}

/* ---- how it is spoken ---- */

/* OpenSSL's own name; NULL = there is none, or it is of TLS 1.3, whose suites nobody chooses. */
static const char *suite_name(const char *name)
{
    static const char suffix[] = "_POLY1305"; /* two names are known without their end, too */
    size_t len = strlen(name);
    bool is_short = len > sizeof suffix && strcmp(name + len + 1 - sizeof suffix, suffix) == 0;
    char *whole = xasprintf("%s%s", name, is_short ? "_SHA256" : "");
    const char *found = OPENSSL_cipher_name(whole);
    bool is_new = strstr(whole, "_WITH_") == NULL;
    free(whole);
    return !is_new && found && strcmp(found, "(NONE)") != 0 ? found : NULL;
}

static char *set_suites(SSL_CTX *ssl, const char *list)
{
    buf_t names = {0};
    char *error = NULL;
    for (const char *rest = list; *rest;) {
        size_t len = strcspn(rest, ",");
        char *name = xstrndup(rest, len);
        const char *known = suite_name(name);
        if (known) {
            buf_printf(&names, "%s%s", names.len ? ":" : "", known);
        }
        free(name);
        rest += len + (rest[len] == ',');
    }
    if (names.len == 0) { /* nothing is left for TLS 1.2 */
        SSL_CTX_set_min_proto_version(ssl, TLS1_3_VERSION);
        return NULL;
    }
    char *text = buf_take_text(&names);
    if (SSL_CTX_set_cipher_list(ssl, text) != 1) {
        error = xasprintf("none of the cipher suites %s is in this machine's OpenSSL", list);
    }
    ERR_clear_error();
    free(text);
    return error;
}

/* OpenSSL's configuration of this machine stays in force: flags only narrow what it permits. */
static void set_versions(SSL_CTX *ssl, int min, int max)
{
    long least = min == 13 ? TLS1_3_VERSION : TLS1_2_VERSION;
    long newest = max == 12 ? TLS1_2_VERSION : TLS1_3_VERSION;
    long permitted = SSL_CTX_get_max_proto_version(ssl); /* 0 = all */
    if (SSL_CTX_get_min_proto_version(ssl) < least) {
        SSL_CTX_set_min_proto_version(ssl, least);
    }
    if (max != 0 && (permitted == 0 || permitted > newest)) {
        SSL_CTX_set_max_proto_version(ssl, newest);
    }
}

static char *set_manners(SSL_CTX *ssl, const tls_cfg_t *cfg)
{
    set_versions(ssl, cfg->version_min, cfg->version_max);
    /* No session is taken up again: connections last, and each shows its certificate anew. */
    SSL_CTX_set_session_cache_mode(ssl, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_num_tickets(ssl, 0);
    SSL_CTX_set_options(ssl, SSL_OP_NO_TICKET | SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION);
    SSL_CTX_set_mode(ssl, SSL_MODE_RELEASE_BUFFERS); /* 33 KiB less for an idle connection */
    return cfg->cipher_suites && *cfg->cipher_suites ? set_suites(ssl, cfg->cipher_suites) : NULL;
}

/* ---- life ---- */

static char *fill(tls_context_t *self, const tls_cfg_t *cfg)
{
    int mode = SSL_VERIFY_NONE;
    char *error = set_manners(self->ssl, cfg);
    error = error ? error : set_own(self->ssl, cfg);
    if (cfg->verifies) {
        mode = SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT;
        error = error ? error : locate(&cfg->ca, trust(self->ssl, cfg));
        error = error ? error : locate(&cfg->revoked, read_revoked(self, cfg->revoked.bytes));
    }
    SSL_CTX_set_verify(self->ssl, mode, NULL);
    SSL_CTX_set_cert_verify_callback(self->ssl, tls_verify, NULL);
    if (cfg->is_server) {
        SSL_CTX_set_alpn_select_cb(self->ssl, tls_choose_protocol, NULL);
    }
    return error;
}

tls_context_t *tls_context_new(const tls_cfg_t *cfg, char **error_p)
{
    tls_context_t *self = xcalloc(1, sizeof *self);
    *self = (tls_context_t){
        .refs = 1,
        .ssl = SSL_CTX_new(cfg->is_server ? TLS_server_method() : TLS_client_method()),
        .memory = tls_memory_new(),
        .is_server = cfg->is_server,
        .allowed_names = xstrdup(cfg->allowed_names ? cfg->allowed_names : ""),
        .allowed_cns = xstrdup(cfg->allowed_cns ? cfg->allowed_cns : "")};
    *error_p = self->ssl ? fill(self, cfg) : library_error("OpenSSL cannot start");
    if (*error_p) {
        tls_context_unref(&self);
    }
    return self;
}

bool tls_context_is_expired(const tls_context_t *self, int64_t unix_s)
{
    const X509 *own = SSL_CTX_get0_certificate(self->ssl);
    time_t now = (time_t)unix_s;
    return own && X509_cmp_time(X509_get0_notAfter(own), &now) < 0;
}

static int64_t unix_of(const ASN1_TIME *time)
{
    struct tm parts;
    return ASN1_TIME_to_tm(time, &parts) == 1 ? (int64_t)timegm(&parts) : 0;
}

bool tls_term_read(slice_t pem, int64_t *from_s, int64_t *until_s)
{
    BIO *bio = reader(pem);
    size_t count = 0;
    for (X509 *one = PEM_read_bio_X509(bio, NULL, no_password, NULL); one;
         one = PEM_read_bio_X509(bio, NULL, no_password, NULL)) {
        int64_t begin_s = unix_of(X509_get0_notBefore(one));
        int64_t end_s = unix_of(X509_get0_notAfter(one));
        *from_s = count && *from_s > begin_s ? *from_s : begin_s;
        *until_s = count && *until_s < end_s ? *until_s : end_s;
        count++;
        X509_free(one);
    }
    BIO_free(bio);
    ERR_clear_error();
    return count > 0;
}

tls_context_t *tls_context_ref(tls_context_t *self)
{
    atomic_fetch_add_explicit(&self->refs, 1, memory_order_relaxed);
    return self;
}

void tls_context_unref(tls_context_t **self_p)
{
    tls_context_t *self = *self_p;
    *self_p = NULL;
    if (self && atomic_fetch_sub_explicit(&self->refs, 1, memory_order_acq_rel) == 1) {
        SSL_CTX_free(self->ssl);
        BIO_meth_free(self->memory);
        sk_X509_CRL_pop_free(self->revoked, X509_CRL_free);
        free(self->allowed_names);
        free(self->allowed_cns);
        free(self);
    }
}
