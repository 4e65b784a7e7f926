#include "net/tls/tls_issue.h"

#include <arpa/inet.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>
#include <stdlib.h>

#include "base/text/utf8.h"
#include "base/xalloc.h"
#include "net/pem/pem.h"
#include "net/tls/tls_names.h"

/* Server certificates are backdated by BACKDATE_S, so that they are valid on machines whose clocks are behind. */
enum { SERIAL_BYTES = 16, YEAR_DAYS = 365, BACKDATE_S = 3600, REQUEST_BYTES_MAX = 4096 };

struct tls_ca {
    X509 *certificate;
    EVP_PKEY *key;
};

/* These OpenSSL calls only fail if memory runs out. */
static void must_succeed(bool is_done)
{
    if (!is_done) {
        abort();
    }
}

/* Adds an extension that is given in OpenSSL's configuration syntax. */
static void add_extension(X509 *certificate, X509 *issuer, int id, const char *value)
{
    X509V3_CTX context;
    X509V3_set_ctx_nodb(&context);
    X509V3_set_ctx(&context, issuer, certificate, NULL, NULL, 0);
    X509_EXTENSION *extension = X509V3_EXT_conf_nid(NULL, &context, id, value);
    must_succeed(extension && X509_add_ext(certificate, extension, -1));
    X509_EXTENSION_free(extension);
}

static void add_host(GENERAL_NAMES *names, const char *host)
{
    GENERAL_NAME *name = GENERAL_NAME_new();
    struct in6_addr ip;
    bool is_address = tls_name_parse_ip(slice_str(host), ip.s6_addr);
    /* Go 1.27 refuses the whole certificate if it lists an IPv4 address in its IPv4-mapped form. */
    int len = !is_address                 ? 0
              : IN6_IS_ADDR_V4MAPPED(&ip) ? (int)sizeof(struct in_addr)
                                          : (int)sizeof ip;
    const uint8_t *address = ip.s6_addr + sizeof ip - len;
    ASN1_STRING *value = len ? ASN1_OCTET_STRING_new() : ASN1_IA5STRING_new();
    must_succeed(name && value);
    must_succeed(ASN1_STRING_set(value, len ? (const void *)address : host, len ? len : -1));
    GENERAL_NAME_set0_value(name, len ? GEN_IPADD : GEN_DNS, value);
    must_succeed(sk_GENERAL_NAME_push(names, name) > 0);
}

static void add_hosts(X509 *certificate, const char *hosts)
{
    GENERAL_NAMES *names = GENERAL_NAMES_new();
    must_succeed(names != NULL);
    while (*hosts) {
        size_t len = strcspn(hosts, ",");
        char *host = xstrndup(hosts, len);
        add_host(names, host);
        free(host);
        hosts += len + (hosts[len] == ',');
    }
    if (sk_GENERAL_NAME_num(names) > 0) {
        must_succeed(X509_add1_ext_i2d(certificate, NID_subject_alt_name, names, 0,
                                       X509V3_ADD_DEFAULT) == 1);
    }
    GENERAL_NAMES_free(names);
}

static void set_serial(X509 *certificate)
{
    uint8_t bytes[SERIAL_BYTES];
    must_succeed(RAND_bytes(bytes, sizeof bytes) == 1);
    BIGNUM *number = BN_bin2bn(bytes, sizeof bytes, NULL);
    must_succeed(number && BN_to_ASN1_INTEGER(number, X509_get_serialNumber(certificate)));
    BN_free(number);
}

static void take_pem(BIO *bio, buf_t *out)
{
    const uint8_t *data = NULL;
    long len = BIO_get_mem_data(bio, &data);
    buf_reserve(out, (size_t)len + 1); /* so that buf_take_text leaves no copy of a key */
    buf_append(out, data, (size_t)len);
    BIO_free(bio);
}

typedef struct {
    const char *field; /* the subject attribute that holds `name` */
    const char *name;
    const char *hosts;
    unsigned days;
    unsigned backdate_days;
    time_t until_s; /* replaces `days` unless it is 0 */
    const char *constraints;
    const char *usage;
    const char *extended_usage; /* NULL = unrestricted */
} certificate_spec_t;

static void set_times(X509 *created, const certificate_spec_t *spec, const X509 *issuer)
{
    const ASN1_TIME *end = issuer ? X509_get0_notAfter(issuer) : NULL;
    ASN1_TIME *from = X509_getm_notBefore(created);
    ASN1_TIME *until = X509_getm_notAfter(created);
    /* Browsers limit the validity period of server certificates only. */
    bool is_server = spec->extended_usage && strstr(spec->extended_usage, "serverAuth");
    must_succeed(is_server ? X509_time_adj_ex(from, -(int)spec->backdate_days, -BACKDATE_S, NULL)
                           : ASN1_TIME_set(from, 1));
    must_succeed(spec->until_s ? ASN1_TIME_set(until, spec->until_s)
                               : X509_time_adj_ex(until, (int)spec->days, 0, NULL));
    if (end && ASN1_TIME_compare(X509_get0_notAfter(created), end) > 0) {
        must_succeed(X509_set1_notAfter(created, end) == 1);
    }
}

/* Returns SHA-256, unless the key type mandates another digest, or none as Ed25519 does. */
static const EVP_MD *digest_of(EVP_PKEY *key)
{
    enum { DIGEST_IS_MANDATORY = 2 };
    char name[64] = "";
    bool has_own = EVP_PKEY_get_default_digest_name(key, name, sizeof name) == DIGEST_IS_MANDATORY;
    return !has_own ? EVP_sha256() : strcmp(name, "UNDEF") == 0 ? NULL : EVP_get_digestbyname(name);
}

/* Creates a certificate for `pair` that is signed by `by`, or is self-signed if `by` is NULL. Strict clients, such as
 * Python's, require the key identifiers. */
static void certify(const certificate_spec_t *spec, const tls_ca_t *by, EVP_PKEY *pair,
                    buf_t *certificate)
{
    X509 *created = X509_new();
    BIO *certificate_pem = BIO_new(BIO_s_mem());
    must_succeed(created && certificate_pem);
    X509 *issuer = by ? by->certificate : created;
    X509_NAME *name = X509_get_subject_name(created);
    must_succeed(X509_set_version(created, X509_VERSION_3) == 1);
    set_serial(created);
    set_times(created, spec, by ? issuer : NULL);
    must_succeed(X509_NAME_add_entry_by_txt(name, spec->field, MBSTRING_UTF8,
                                            (const uint8_t *)spec->name, -1, -1, 0));
    must_succeed(X509_set_issuer_name(created, X509_get_subject_name(issuer)) &&
                 X509_set_pubkey(created, pair));
    add_extension(created, issuer, NID_basic_constraints, spec->constraints);
    add_extension(created, issuer, NID_key_usage, spec->usage);
    if (spec->extended_usage) {
        add_extension(created, issuer, NID_ext_key_usage, spec->extended_usage);
    }
    add_extension(created, issuer, NID_subject_key_identifier, "hash");
    if (by && X509_get0_subject_key_id(issuer)) {
        add_extension(created, issuer, NID_authority_key_identifier, "keyid");
    }
    add_hosts(created, spec->hosts);
    EVP_PKEY *signer = by ? by->key : pair;
    must_succeed(X509_sign(created, signer, digest_of(signer)) > 0);
    must_succeed(PEM_write_bio_X509(certificate_pem, created) == 1);
    take_pem(certificate_pem, certificate);
    X509_free(created);
}

static EVP_PKEY *generate_key(buf_t *key)
{
    EVP_PKEY *pair = EVP_EC_gen("P-256");
    BIO *pem = BIO_new(BIO_s_secmem());
    must_succeed(pair && pem &&
                 PEM_write_bio_PrivateKey(pem, pair, NULL, NULL, 0, NULL, NULL) == 1);
    take_pem(pem, key);
    return pair;
}

static void issue(const certificate_spec_t *spec, const tls_ca_t *by, buf_t *certificate,
                  buf_t *key)
{
    EVP_PKEY *pair = generate_key(key);
    certify(spec, by, pair, certificate);
    EVP_PKEY_free(pair);
}

void tls_self_signed(const char *hosts, unsigned years, buf_t *certificate, buf_t *key)
{
    const certificate_spec_t spec = {.field = "O",
                                     .name = "etcd",
                                     .hosts = hosts,
                                     .days = years * YEAR_DAYS,
                                     .constraints = "critical,CA:FALSE",
                                     .usage = "critical,digitalSignature,keyEncipherment",
                                     .extended_usage = "serverAuth"};
    issue(&spec, NULL, certificate, key);
}

/* ---- certificate authorities ---- */

void tls_ca_generate(const char *common_name, unsigned days, buf_t *certificate, buf_t *key)
{
    const certificate_spec_t spec = {.field = "CN",
                                     .name = common_name,
                                     .hosts = "",
                                     .days = days,
                                     .constraints = "critical,CA:TRUE",
                                     .usage = "critical,keyCertSign,cRLSign"};
    issue(&spec, NULL, certificate, key);
}

static const char *check_authority(const tls_ca_t *self)
{
    if (X509_check_private_key(self->certificate, self->key) != 1) {
        return "the key does not match the certificate";
    }
    if (!EVP_PKEY_can_sign(self->key)) {
        return "this type of key cannot be used for signing";
    }
    if (X509_check_ca(self->certificate) == 0) {
        return "the certificate is not a CA certificate";
    }
    return X509_cmp_current_time(X509_get0_notAfter(self->certificate)) < 0
               ? "the certificate has expired"
               : NULL;
}

char *tls_ca_new(slice_t certificate, slice_t key, tls_ca_t **self_p)
{
    tls_ca_t *self = xcalloc(1, sizeof *self);
    STACK_OF(X509) *chain = NULL;
    char *error = pem_read_chain(certificate, &chain, NULL);
    self->certificate = sk_X509_shift(chain);
    pem_certificates_destroy(&chain);
    error = error ? error : pem_read_private_key(key, &self->key);
    const char *flaw = error ? NULL : check_authority(self);
    ERR_clear_error();
    if (error || flaw) {
        tls_ca_destroy(&self);
        return error ? error : xstrdup(flaw);
    }
    *self_p = self;
    return NULL;
}

void tls_ca_destroy(tls_ca_t **self_p)
{
    tls_ca_t *self = *self_p;
    if (self) {
        X509_free(self->certificate);
        EVP_PKEY_free(self->key);
        free(self);
        *self_p = NULL;
    }
}

bool tls_ca_has_signed(const tls_ca_t *self, slice_t certificate)
{
    STACK_OF(X509) *chain = NULL;
    free(pem_read_chain(certificate, &chain, NULL));
    bool has_signed = chain && X509_verify(sk_X509_value(chain, 0), self->key) == 1;
    pem_certificates_destroy(&chain);
    ERR_clear_error();
    return has_signed;
}

static certificate_spec_t spec_of(const tls_subject_t *subject)
{
    return (certificate_spec_t){.field = "CN",
                                .name = subject->common_name,
                                .hosts = subject->hosts,
                                .days = subject->days,
                                .backdate_days = subject->backdate_days,
                                .constraints = "critical,CA:FALSE",
                                .usage = "critical,digitalSignature",
                                .extended_usage =
                                    *subject->hosts ? "serverAuth,clientAuth" : "clientAuth"};
}

void tls_ca_sign(const tls_ca_t *self, const tls_subject_t *subject, buf_t *certificate, buf_t *key)
{
    const certificate_spec_t spec = spec_of(subject);
    issue(&spec, self, certificate, key);
}

/* ---- signing requests ---- */

void tls_request_generate(buf_t *request, buf_t *key)
{
    EVP_PKEY *pair = generate_key(key);
    X509_REQ *created = X509_REQ_new();
    BIO *pem = BIO_new(BIO_s_mem());
    must_succeed(created && pem && X509_REQ_set_pubkey(created, pair) == 1);
    must_succeed(X509_REQ_sign(created, pair, EVP_sha256()) > 0);
    must_succeed(PEM_write_bio_X509_REQ(pem, created) == 1);
    take_pem(pem, request);
    X509_REQ_free(created);
    EVP_PKEY_free(pair);
}

static X509_REQ *read_request(slice_t pem)
{
    char password[] = ""; /* without one, an encrypted block makes OpenSSL prompt on the terminal */
    if (pem.len == 0 || pem.len > REQUEST_BYTES_MAX) {
        return NULL;
    }
    BIO *bio = BIO_new_mem_buf(pem.data, (int)pem.len);
    must_succeed(bio != NULL);
    X509_REQ *request = PEM_read_bio_X509_REQ(bio, NULL, NULL, password);
    BIO_free(bio);
    return request;
}

/* Accepting one type of key bounds the time that verification takes, and excludes weak keys. */
static bool is_valid_p256(EVP_PKEY *key)
{
    char group[32] = "";
    EVP_PKEY_CTX *context = EVP_PKEY_CTX_new(key, NULL);
    bool is_valid = context && EVP_PKEY_get_group_name(key, group, sizeof group, NULL) == 1 &&
                    strcmp(group, SN_X9_62_prime256v1) == 0 &&
                    EVP_PKEY_public_check_quick(context) == 1;
    EVP_PKEY_CTX_free(context);
    return is_valid;
}

const char *tls_ca_sign_request(const tls_ca_t *self, slice_t request, const char *common_name,
                                int64_t until_s, buf_t *certificate)
{
    const int64_t last_s = 253402300799; /* X.509 ends with the year 9999 */
    slice_t name = slice_str(common_name);
    if (name.len == 0 || name.len > TLS_COMMON_NAME_MAX || !utf8_is_valid(name)) {
        return "the name in a certificate must be 1 to 64 bytes of UTF-8";
    }
    X509_REQ *parsed = read_request(request);
    EVP_PKEY *key = parsed ? X509_REQ_get0_pubkey(parsed) : NULL;
    const char *error = until_s <= 0          ? "the expiry time is invalid"
                        : !key                ? "the signing request is not PKCS#10 in PEM format"
                        : !is_valid_p256(key) ? "the signing request must have a P-256 key"
                        : X509_REQ_verify(parsed, key) != 1
                            ? "the signing request has an invalid signature"
                            : NULL;
    if (!error) {
        certificate_spec_t spec =
            spec_of(&(tls_subject_t){.common_name = common_name, .hosts = ""});
        spec.until_s = (time_t)(until_s < last_s ? until_s : last_s);
        certify(&spec, self, key, certificate);
    }
    X509_REQ_free(parsed);
    ERR_clear_error();
    return error;
}
