/* tls_chain and tls_verify: each exception to OpenSSL's rules, where it ends, and the checks that are never relaxed.
 * tests/integration/security/test_go_chains.py compares with Go. */
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/limits.h"
#include "net/tls/tls_chain.h"
#include "net/tls/tls_session.h"
#include "tests/support/certificates.h"
#include "tests/support/test.h"

#define IS_CA      "basicConstraints=critical,CA:TRUE\n"
#define NAMES      "subjectAltName=DNS:db.corp.test\n"
#define UNKNOWN_CA "x509: certificate signed by unknown authority"
#define NOT_A_CA   "x509: certificate is not authorized to sign other certificates: "
/* OpenSSL alone refuses a leaf with this extension. */
#define NEEDS_EXCEPTION "nsCertType=email\n"

#define LIST(...) ((const identity_t *const[]){__VA_ARGS__, NULL})

enum { IDENTITIES_MAX = 128, DAY_S = 86400 };

typedef struct {
    const char *name;
    const identity_t *issuer; /* NULL: self-signed */
    const char *extensions;   /* lines in the syntax of OpenSSL's configuration; NULL: version 1 */
    const char *key_type;     /* "RSA-1024", "RSA-2048" or "ED25519"; NULL: ECDSA */
    const identity_t *key_of; /* reuses this certificate's key */
    const EVP_MD *digest;     /* NULL: SHA-256 */
    long serial;              /* 0: a new one */
    const char *not_after;    /* a GeneralizedTime; NULL: tomorrow */
    bool is_expired;
} spec_t;

typedef struct {
    identity_t identities[IDENTITIES_MAX];
    size_t count;
    const identity_t *root;
    const char *host;   /* what a client connects to */
    tls_cfg_t verifier; /* further settings of the side that verifies */
    char *server_name;  /* what the last client sent as SNI */
} fixture_t;

static char *take_text(BIO *bio)
{
    char *data = NULL;
    long len = BIO_get_mem_data(bio, &data);
    char *text = xstrndup(data, (size_t)len);
    BIO_free(bio);
    return text;
}

static EVP_PKEY *key_for(const spec_t *spec)
{
    if (spec->key_of) {
        EVP_PKEY_up_ref(spec->key_of->pkey);
        return spec->key_of->pkey;
    }
    if (!spec->key_type) {
        return EVP_EC_gen("P-256");
    }
    return spec->key_type[0] == 'R' ? EVP_RSA_gen(strtoul(spec->key_type + 4, NULL, 10))
                                    : EVP_PKEY_Q_keygen(NULL, NULL, spec->key_type);
}

static void add_extensions(X509 *certificate, const char *lines)
{
    X509V3_CTX context;
    CONF *sections = NCONF_new(NULL); /* certificatePolicies needs one, even if it is empty */
    X509V3_set_ctx(&context, certificate, certificate, NULL, NULL, 0);
    X509V3_set_nconf(&context, sections);
    X509_set_version(certificate, X509_VERSION_3);
    while (*lines) {
        size_t len = strcspn(lines, "\n");
        char *name = xstrndup(lines, len);
        char *value = strchr(name, '=');
        *value++ = '\0';
        X509_EXTENSION *extension = X509V3_EXT_nconf(sections, &context, name, value);
        assert_non_null(extension);
        X509_add_ext(certificate, extension, -1);
        X509_EXTENSION_free(extension);
        free(name);
        lines += len + (lines[len] == '\n');
    }
    NCONF_free(sections);
}

/* The certificate has no key identifiers unless its extensions say so. */
static const identity_t *make(fixture_t *f, spec_t spec)
{
    assert_true(f->count < IDENTITIES_MAX);
    EVP_PKEY *key = key_for(&spec);
    X509 *x509 = X509_new();
    X509_NAME *name = X509_get_subject_name(x509);
    ASN1_INTEGER_set(X509_get_serialNumber(x509), spec.serial ? spec.serial : (long)f->count + 1);
    X509_gmtime_adj(X509_getm_notBefore(x509), -2L * DAY_S);
    X509_gmtime_adj(X509_getm_notAfter(x509), spec.is_expired ? -DAY_S : DAY_S);
    if (spec.not_after) {
        /* Newer versions of OpenSSL refuse malformed times in their own setter. */
        X509_getm_notAfter(x509)->type = V_ASN1_GENERALIZEDTIME;
        assert_true(ASN1_STRING_set(X509_getm_notAfter(x509), spec.not_after, -1));
    }
    X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_UTF8, (const uint8_t *)spec.name, -1, -1, 0);
    X509_set_issuer_name(x509, spec.issuer ? X509_get_subject_name(spec.issuer->x509) : name);
    X509_set_pubkey(x509, key);
    if (spec.extensions) {
        add_extensions(x509, spec.extensions);
    }
    assert_true(X509_sign(x509, spec.issuer ? spec.issuer->pkey : key,
                          spec.digest ? spec.digest : EVP_sha256()) > 0);
    BIO *certificate_pem = BIO_new(BIO_s_mem());
    BIO *key_pem = BIO_new(BIO_s_mem());
    PEM_write_bio_X509(certificate_pem, x509);
    PEM_write_bio_PrivateKey(key_pem, key, NULL, NULL, 0, NULL, NULL);
    f->identities[f->count] = (identity_t){.certificate = take_text(certificate_pem),
                                           .key = take_text(key_pem),
                                           .x509 = x509,
                                           .pkey = key};
    return &f->identities[f->count++];
}

static const identity_t *issue(fixture_t *f, const char *name, const identity_t *issuer,
                               const char *extensions)
{
    return make(f, (spec_t){.name = name, .issuer = issuer, .extensions = extensions});
}

static int set_up(void **state)
{
    fixture_t *f = xcalloc(1, sizeof *f);
    f->root = issue(f, "root", NULL, IS_CA);
    f->host = "db.corp.test";
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    fixture_t *f = *state;
    for (size_t i = 0; i < f->count; i++) {
        identity_deinit(&f->identities[i]);
    }
    free(f->server_name);
    free(f);
    return 0;
}

static tls_file_t file(const char *text)
{
    return (tls_file_t){.bytes = slice_str(text), .path = "x.pem"};
}

static char *join(const identity_t *const *list)
{
    buf_t text = {0};
    for (; *list; list++) {
        buf_text(&text, (*list)->certificate);
    }
    return buf_take_text(&text);
}

static void carry(tls_session_t *from, tls_session_t *to)
{
    uint8_t text[16];
    slice_t bytes = tls_session_output(from);
    tls_session_receive(to, bytes);
    (void)tls_session_read(to, text, sizeof text);
    tls_session_sent(from, bytes.len);
}

/* Returns the error of the side that verifies, or NULL. */
static char *shake_hands(fixture_t *f, const tls_cfg_t *presenter, const tls_cfg_t *verifier)
{
    char *error = NULL;
    tls_context_t *at_server = tls_context_new(presenter->is_server ? presenter : verifier, &error);
    tls_context_t *at_client =
        error ? NULL : tls_context_new(presenter->is_server ? verifier : presenter, &error);
    if (at_client) {
        tls_session_t *server = tls_session_accept(at_server, 0);
        tls_session_t *client = tls_session_connect(at_client, f->host, 0);
        for (int flight = 0; flight < 3; flight++) {
            carry(client, server);
            carry(server, client);
        }
        const char *reason = tls_session_error(presenter->is_server ? client : server);
        assert_true(reason || (tls_session_state(server) == TLS_OPEN &&
                               tls_session_state(client) == TLS_OPEN));
        error = reason ? xstrdup(reason) : NULL;
        free(f->server_name);
        f->server_name = xstrdup(tls_session_server_name(server));
        tls_session_destroy(&server);
        tls_session_destroy(&client);
    }
    tls_context_unref(&at_server);
    tls_context_unref(&at_client);
    return error;
}

typedef enum { AS_SERVER = 1, AS_CLIENT = 2, AS_BOTH = 3 } roles_t;

/* Presents `chain` with TLS 1.2 and 1.3. `reason` is a part of the expected error, or NULL if it must be accepted. */
static void expect_as(fixture_t *f, roles_t roles, const identity_t *const *chain,
                      const identity_t *const *trusted, const char *reason)
{
    char *chain_pem = join(chain);
    char *trusted_pem = join(trusted);
    for (int i = 0; i < 4; i++) {
        bool is_server = i < 2;
        if (!(roles & (is_server ? AS_SERVER : AS_CLIENT))) {
            continue;
        }
        tls_cfg_t presenter = {
            .is_server = is_server, .certificate = file(chain_pem), .key = file(chain[0]->key)};
        tls_cfg_t verifier = f->verifier;
        verifier.is_server = !is_server;
        verifier.verifies = true;
        verifier.ca = file(trusted_pem);
        verifier.version_max = 12 + i % 2;
        if (verifier.is_server) {
            verifier.certificate = file(f->root->certificate);
            verifier.key = file(f->root->key);
        }
        char *error = shake_hands(f, &presenter, &verifier);
        if (reason ? !error || !strstr(error, reason) : error != NULL) {
            fail_msg("as %s with TLS 1.%d: expected <%s>, got <%s>",
                     is_server ? "server" : "client", 2 + i % 2, reason ? reason : "accepted",
                     error ? error : "accepted");
        }
        free(error);
    }
    free(chain_pem);
    free(trusted_pem);
}

static void expect(fixture_t *f, const identity_t *const *chain, const identity_t *const *trusted,
                   const char *reason)
{
    expect_as(f, AS_BOTH, chain, trusted, reason);
}

/* A leaf with these extensions, signed by the trusted `ca`. */
static void expect_leaf(fixture_t *f, const identity_t *ca, const char *extensions,
                        const char *reason)
{
    expect(f, LIST(issue(f, "leaf", ca, extensions)), LIST(ca), reason);
}

FIXTURE(set_up, tear_down)

/* ---- the exceptions ---- */

TEST(the_key_usage_of_a_leaf_is_ignored_for_every_type_of_key)
{
    static const char *const types[] = {NULL, "ED25519", "RSA-2048"};
    fixture_t *f = *state;
    for (size_t i = 0; i < 3; i++) {
        const identity_t *leaf =
            make(f, (spec_t){.name = "leaf",
                             .issuer = f->root,
                             .key_type = types[i],
                             .extensions = NAMES "keyUsage=keyEncipherment,dataEncipherment"});
        expect(f, LIST(leaf), LIST(f->root), NULL);
        expect(f, LIST(leaf), LIST(leaf),
               NULL); /* so it is sent byte for byte as it is in the file */
        tls_cfg_t server = {
            .is_server = true, .certificate = file(leaf->certificate), .key = file(leaf->key)};
        assert_null(shake_hands(f, &server, &(tls_cfg_t){.verifies = false, .version_max = 12}));
    }
}

TEST(the_key_usage_of_a_ca_is_not_ignored)
{
    fixture_t *f = *state;
    const identity_t *ca = issue(f, "ca", f->root, IS_CA "keyUsage=digitalSignature,cRLSign");
    const identity_t *leaf = issue(f, "leaf", ca, NAMES);
    expect(f, LIST(leaf, ca), LIST(f->root), NOT_A_CA "CA certificate \"ca\" lacks keyCertSign");
    expect(f, LIST(leaf), LIST(ca), NOT_A_CA "CA certificate \"ca\" lacks keyCertSign");
}

TEST(any_extended_usage_stands_for_both_roles)
{
    fixture_t *f = *state;
    const identity_t *ca = issue(f, "ca", NULL, IS_CA "extendedKeyUsage=anyExtendedKeyUsage");
    expect_leaf(f, ca, NAMES "extendedKeyUsage=anyExtendedKeyUsage", NULL);
    expect_leaf(f, ca, NAMES "extendedKeyUsage=codeSigning", "incompatible key usage: it lacks ");
}

TEST(any_extended_usage_does_not_override_that_of_the_ca)
{
    fixture_t *f = *state;
    const identity_t *ca = issue(f, "ca", NULL, IS_CA "extendedKeyUsage=serverAuth");
    const identity_t *leaf = issue(f, "leaf", ca, NAMES "extendedKeyUsage=anyExtendedKeyUsage");
    expect_as(f, AS_SERVER, LIST(leaf), LIST(ca), NULL);
    expect_as(f, AS_CLIENT, LIST(leaf), LIST(ca),
              "CA certificate \"ca\" lacks clientAuth in its extendedKeyUsage");
}

TEST(ns_cert_type_is_ignored_and_does_not_make_a_ca)
{
    fixture_t *f = *state;
    const identity_t *server =
        issue(f, "leaf", f->root, NAMES "nsCertType=client\nextendedKeyUsage=serverAuth");
    expect_leaf(f, f->root, NAMES "nsCertType=server", NULL);
    expect_leaf(f, f->root, NAMES "nsCertType=client", NULL);
    expect_leaf(f, issue(f, "ca", NULL, "nsCertType=emailCA"), NAMES,
                "CA certificate \"ca\" has a keyUsage or nsCertType that rules out ");
    expect_as(f, AS_CLIENT, LIST(server), LIST(f->root), "it lacks clientAuth");
}

TEST(a_leaf_may_have_the_subject_of_its_ca)
{
    fixture_t *f = *state;
    expect(f, LIST(issue(f, "root", f->root, NAMES)), LIST(f->root), NULL);
    expect(f, LIST(issue(f, "root", NULL, NAMES)), LIST(f->root), UNKNOWN_CA);
}

TEST(an_intermediate_may_have_the_subject_of_its_ca)
{
    fixture_t *f = *state;
    const identity_t *ca = issue(f, "root", f->root, IS_CA);
    const identity_t *foreign = issue(f, "root", NULL, IS_CA);
    expect(f, LIST(issue(f, "root", ca, NAMES), ca), LIST(f->root), NULL);
    expect(f, LIST(issue(f, "root", foreign, NAMES), foreign), LIST(f->root), UNKNOWN_CA);
}

TEST(a_leaf_with_the_subject_of_its_ca_gets_every_other_check)
{
    fixture_t *f = *state;
    const identity_t *ca = issue(f, "ca", NULL, IS_CA "nameConstraints=excluded;DNS:corp.test");
    const identity_t *no_ca = issue(f, "user", f->root, "");
    const spec_t expired = {
        .name = "root", .issuer = f->root, .extensions = NAMES, .is_expired = true};
    expect(f, LIST(issue(f, "ca", ca, NAMES)), LIST(ca), "refused by the name constraints");
    expect(f, LIST(issue(f, "user", no_ca, NAMES), no_ca), LIST(f->root), NOT_A_CA);
    expect(f, LIST(make(f, expired)), LIST(f->root), "has expired");
    expect(f, LIST(issue(f, "root", f->root, NAMES "extendedKeyUsage=codeSigning")), LIST(f->root),
           "incompatible key usage");
}

/* Kubernetes' recipe puts the CA's serial number into the leaf, and renewing the CA changes that number. */
TEST(key_identifiers_do_not_rule_out_an_issuer)
{
    fixture_t *f = *state;
    expect_leaf(f, f->root, NAMES "authorityKeyIdentifier=DER:3003820163", NULL);
}

TEST(every_ca_with_the_name_of_the_issuer_is_tried)
{
    fixture_t *f = *state;
    const identity_t *leaf = issue(f, "leaf", f->root, NAMES);
    const identity_t *other_key = issue(f, "root", NULL, IS_CA);
    const identity_t *expired = make(
        f, (spec_t){.name = "root", .extensions = IS_CA, .key_of = f->root, .is_expired = true});
    expect(f, LIST(leaf), LIST(other_key, expired, f->root), NULL);
    expect(f, LIST(leaf), LIST(f->root, other_key), NULL);
    expect(f, LIST(leaf), LIST(other_key),
           UNKNOWN_CA ": signed by a different CA with the same name, \"root\"");
    expect(f, LIST(leaf), LIST(other_key, expired),
           "has expired or is not yet valid: CA certificate \"root\" is valid from ");
}

TEST(key_identifiers_find_the_issuer_among_more_cas_than_a_search_tries)
{
    enum { OTHERS = LIMIT_TLS_ISSUER_CANDIDATES + 1 };
    fixture_t *f = *state;
    const spec_t other = {
        .name = "ca", .extensions = IS_CA "subjectKeyIdentifier=01", .key_of = f->root};
    const identity_t *trusted[OTHERS + 2] = {0};
    for (int i = 0; i < OTHERS; i++) {
        trusted[i] = make(f, other);
    }
    trusted[OTHERS] = issue(f, "ca", NULL, IS_CA "subjectKeyIdentifier=02");
    const identity_t *leaf =
        issue(f, "leaf", trusted[OTHERS], NAMES "authorityKeyIdentifier=DER:3003800102");
    expect_as(f, AS_SERVER, LIST(leaf), trusted, NULL);
}

TEST(a_path_to_an_expired_root_does_not_hide_a_valid_one)
{
    fixture_t *f = *state;
    const identity_t *old_root =
        make(f, (spec_t){.name = "old", .extensions = IS_CA, .is_expired = true});
    const identity_t *ca = issue(f, "ca", f->root, IS_CA);
    const identity_t *crossed =
        make(f, (spec_t){.name = "ca", .issuer = old_root, .extensions = IS_CA, .key_of = ca});
    const identity_t *leaf = issue(f, "leaf", ca, NAMES);
    expect(f, LIST(leaf, crossed, old_root, ca), LIST(old_root, f->root), NULL);
    expect(f, LIST(leaf, crossed, old_root), LIST(old_root, f->root),
           "CA certificate \"old\" is valid from ");
}

TEST(a_ca_above_a_failed_path_is_tried_again_for_the_next_one)
{
    fixture_t *f = *state;
    const identity_t *upper = issue(f, "upper", f->root, IS_CA);
    const identity_t *ca = issue(f, "ca", upper, IS_CA);
    const identity_t *twin = issue(f, "ca", upper, IS_CA);
    expect(f, LIST(issue(f, "leaf", ca, NAMES), twin, ca, upper, f->root), LIST(f->root), NULL);
}

TEST(the_fault_of_a_ca_that_only_has_the_name_of_the_issuer_is_not_reported)
{
    fixture_t *f = *state;
    expect(f, LIST(issue(f, "leaf", f->root, NAMES)), LIST(issue(f, "root", NULL, NAMES)),
           UNKNOWN_CA ": signed by a different CA with the same name");
}

TEST(name_constraints_apply_to_alternative_names_and_not_to_the_user_name)
{
    fixture_t *f = *state;
    const identity_t *ca =
        issue(f, "ca", NULL, IS_CA "nameConstraints=critical,permitted;DNS:corp.test");
    const identity_t *user = issue(f, "jane.doe", ca, "");
    expect_as(f, AS_CLIENT, LIST(user), LIST(ca), NULL);
    expect_as(
        f, AS_CLIENT, LIST(issue(f, "jane.doe", ca, "subjectAltName=DNS:jane.doe")), LIST(ca),
        "it has the name \"DNS:jane.doe\", which is refused by the name constraints of \"ca\" "
        "(permitted subtree violation)");
    f->host = "jane.doe"; /* the common name is no host name either */
    expect_as(f, AS_SERVER, LIST(user), LIST(ca), "relies on legacy Common Name field");
}

TEST(a_version_1_certificate_signs_only_if_it_is_trusted)
{
    fixture_t *f = *state;
    const identity_t *ca = issue(f, "ca", f->root, NULL);
    const identity_t *leaf = issue(f, "leaf", ca, NAMES);
    expect(f, LIST(leaf), LIST(ca), NULL);
    expect(f, LIST(leaf, ca), LIST(f->root), NOT_A_CA "CA certificate \"ca\" lacks CA:TRUE");
}

TEST(host_names_match_as_in_go_also_in_the_list_of_allowed_names)
{
    static const struct {
        const char *host;
        bool matches;
    } cases[] = {{"m1.etcd", true},   {"m_1.etcd", true},  {"m1.my_db.test", true},
                 {"m1.etcd.", true},  {"a.b.etcd", false}, {"etcd", false},
                 {"m1.etcd..", false}};
    fixture_t *f = *state;
    const identity_t *leaf =
        issue(f, "leaf", f->root, "subjectAltName=DNS:*.etcd,DNS:*.my_db.test");
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        f->host = f->verifier.allowed_names = cases[i].host;
        expect_as(f, AS_CLIENT, LIST(leaf), LIST(f->root),
                  cases[i].matches ? NULL : "client certificate authentication failed");
        expect_as(f, AS_SERVER, LIST(leaf), LIST(f->root),
                  cases[i].matches ? NULL : "is valid for *.etcd, *.my_db.test, not ");
    }
    assert_string_equal(f->server_name, "m1.etcd");
}

TEST(a_sha_1_signature_matters_only_where_the_chain_depends_on_it)
{
    fixture_t *f = *state;
    const identity_t *ca = make(
        f, (spec_t){.name = "ca", .issuer = f->root, .extensions = IS_CA, .digest = EVP_sha1()});
    const identity_t *leaf = issue(f, "leaf", ca, NAMES);
    expect(f, LIST(leaf, ca), LIST(ca), NULL);
    expect(f, LIST(leaf, ca), LIST(f->root),
           "signature algorithm: CA certificate \"ca\" is signed with ecdsa-with-SHA1");
}

/* ---- what is never relaxed ---- */

TEST(a_trusted_leaf_vouches_only_for_itself)
{
    fixture_t *f = *state;
    const identity_t *leaf = issue(f, "leaf", f->root, NAMES NEEDS_EXCEPTION);
    expect(f, LIST(leaf), LIST(leaf), NULL);
    expect(f, LIST(issue(f, "leaf", f->root, NAMES)), LIST(leaf), UNKNOWN_CA);
    expect(f, LIST(issue(f, "other", leaf, NAMES)), LIST(leaf), NOT_A_CA);
    expect(f, LIST(issue(f, "other", leaf, NAMES), leaf), LIST(f->root), NOT_A_CA);
}

TEST(a_root_that_is_only_sent_is_not_trusted)
{
    fixture_t *f = *state;
    const identity_t *foreign = issue(f, "root", NULL, IS_CA);
    expect(f, LIST(issue(f, "leaf", foreign, NAMES), foreign, f->root), LIST(f->root), UNKNOWN_CA);
}

TEST(expiry_is_checked)
{
    fixture_t *f = *state;
    const identity_t *leaf = make(
        f, (spec_t){.name = "leaf", .issuer = f->root, .extensions = NAMES, .is_expired = true});
    const identity_t *ca =
        make(f, (spec_t){.name = "ca", .issuer = f->root, .extensions = IS_CA, .is_expired = true});
    expect(f, LIST(leaf), LIST(f->root), "has expired or is not yet valid: it is valid from ");
    expect(f, LIST(leaf), LIST(leaf), "has expired or is not yet valid: it is valid from ");
    expect(f, LIST(issue(f, "leaf", ca, NAMES), ca), LIST(f->root),
           "CA certificate \"ca\" is valid from ");
}

static const identity_t *ending_at(fixture_t *f, const char *text)
{
    return make(
        f, (spec_t){.name = "leaf", .issuer = f->root, .extensions = NAMES, .not_after = text});
}

TEST(an_unusual_end_of_validity_does_not_escape_the_check)
{
    fixture_t *f = *state;
    expect(f, LIST(ending_at(f, "18000101000000+0100")), LIST(f->root), "malformed");
    expect(f, LIST(ending_at(f, "20990101000000-0130")), LIST(f->root), "malformed");
    /* Newer versions of OpenSSL do not even parse this certificate. */
    expect(f, LIST(ending_at(f, "209901010000Z")), LIST(f->root), "malformed");
}

TEST(an_unreadable_extension_is_refused_anywhere_in_a_chain)
{
    fixture_t *f = *state;
    const identity_t *ca = issue(f, "ca", f->root, IS_CA);
    const identity_t *bad = issue(f, "bad", f->root, IS_CA "nameConstraints=DER:0500");
    const identity_t *leaf = issue(f, "leaf", ca, NAMES "extendedKeyUsage=DER:0500");
    expect_as(f, AS_CLIENT, LIST(leaf, ca), LIST(f->root),
              "malformed certificate: it has an invalid extendedKeyUsage extension");
    expect(
        f, LIST(issue(f, "leaf", bad, NAMES), bad), LIST(f->root),
        "malformed certificate: CA certificate \"bad\" has an invalid nameConstraints extension");
    expect_leaf(f, bad, NAMES, "CA certificate \"bad\" has an invalid nameConstraints extension");
    expect_leaf(f, f->root, NAMES "1.2.3=critical,DER:0500",
                "unhandled critical extension: it has the extension 1.2.3");
}

TEST(path_length_is_checked)
{
    fixture_t *f = *state;
    const identity_t *top = issue(f, "top", NULL, "basicConstraints=CA:TRUE,pathlen:1");
    const identity_t *first = issue(f, "first", top, IS_CA);
    const identity_t *second = issue(f, "second", first, IS_CA);
    expect(f, LIST(issue(f, "leaf", first, NAMES NEEDS_EXCEPTION), second, first), LIST(top), NULL);
    expect(f, LIST(issue(f, "leaf", second, NAMES), first, second), LIST(top),
           "path length constraint: CA certificate \"top\" allows 1");
}

TEST(name_constraints_are_checked_for_every_type_of_name)
{
    static const struct {
        const char *constraint, *name, *reason;
    } cases[] = {
        {"permitted;DNS:corp.test", "DNS:*.a.corp.test", NULL},
        {"permitted;DNS:corp.test", "DNS:corp.test,DNS:notcorp.test",
         "\"DNS:notcorp.test\", which"},
        {"excluded;DNS:bad.test", "DNS:a.BAD.test", "of \"top\" (excluded subtree violation)"},
        {"permitted;IP:10.0.0.0/255.128.0.0", "IP:10.127.0.1", NULL},
        {"permitted;IP:10.0.0.0/255.128.0.0", "IP:10.128.0.1", "\"IP Address:10.128.0.1\", which"},
        {"permitted;IP:10.0.0.0/255.128.0.0", "IP:::1", "permitted subtree violation"},
        {"permitted;email:.corp.test", "email:jane@a.corp.test", NULL},
        {"permitted;email:corp.test", "email:jane@a.corp.test",
         "\"email:jane@a.corp.test\", which"},
        {"permitted;URI:.corp.test", "URI:spiffe://a.corp.test/db", NULL},
        {"permitted;URI:corp.test", "URI:spiffe://a.corp.test/db",
         "\"URI:spiffe://a.corp.test/db\""},
    };
    fixture_t *f = *state;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        char *of_top = xasprintf(IS_CA "nameConstraints=%s", cases[i].constraint);
        char *of_leaf = xasprintf(NEEDS_EXCEPTION "subjectAltName=%s", cases[i].name);
        const identity_t *top = issue(f, "top", NULL, of_top);
        const identity_t *ca = issue(f, "ca", top, IS_CA);
        expect_as(f, AS_CLIENT, LIST(issue(f, "leaf", ca, of_leaf), ca), LIST(top),
                  cases[i].reason);
        free(of_top);
        free(of_leaf);
    }
}

TEST(a_constraint_on_the_subject_is_enforced_although_go_ignores_it)
{
    fixture_t *f = *state;
    /* Permits the directoryName CN=a. */
    const identity_t *ca = issue(
        f, "ca", NULL, IS_CA "nameConstraints=DER:3014A0123010A40E300C310A300806035504030C0161");
    expect(f, LIST(issue(f, "a", ca, NAMES NEEDS_EXCEPTION)), LIST(ca), NULL);
    expect(f, LIST(issue(f, "b", ca, NAMES)), LIST(ca),
           "it has a subject, which is refused by the name constraints of \"ca\"");
}

TEST(revocation_and_allowed_common_names_apply_to_the_exceptions)
{
    fixture_t *f = *state;
    const identity_t *leaf = issue(f, "leaf", f->root, NAMES NEEDS_EXCEPTION);
    char *list = identity_revoke(f->root, leaf);
    f->verifier = (tls_cfg_t){.revoked = file(list)};
    expect(f, LIST(leaf), LIST(f->root), "transport: certificate serial 02 revoked");
    expect_leaf(f, f->root, NAMES NEEDS_EXCEPTION, NULL);
    f->verifier = (tls_cfg_t){.allowed_cns = "other"};
    expect(f, LIST(leaf), LIST(f->root), "client certificate authentication failed");
    free(list);
}

TEST(what_only_openssl_accepts_is_accepted)
{
    fixture_t *f = *state;
    const identity_t *negative =
        make(f, (spec_t){.name = "leaf", .issuer = f->root, .extensions = NAMES, .serial = -1});
    expect(f, LIST(negative), LIST(f->root), NULL);
    f->verifier.allowed_names = ".corp.test";
    expect_leaf(f, f->root, NAMES, NULL);
}

TEST(a_weak_key_is_refused_by_name)
{
    fixture_t *f = *state;
    SSL_CTX *probe = SSL_CTX_new(TLS_method());
    int level = SSL_CTX_get_security_level(probe);
    SSL_CTX_free(probe);
    if (level < 2) {
        skip(); /* this machine's OpenSSL allows such keys */
    }
    const identity_t *ca =
        make(f, (spec_t){.name = "ca", .extensions = IS_CA, .key_type = "RSA-1024"});
    const identity_t *leaf =
        make(f, (spec_t){.name = "leaf", .issuer = f->root, .extensions = NAMES, .key_of = ca});
    expect_leaf(
        f, ca, NAMES,
        "too weak for OpenSSL's security level: CA certificate \"ca\" has a key of 1024 bits");
    expect(f, LIST(leaf), LIST(f->root),
           "x.pem: tls: key is too weak for OpenSSL's security level: the certificate has a key of "
           "1024 bits");
}

/* ---- hostile chains ---- */

TEST(the_search_ends_although_many_cas_sign_each_other)
{
    enum { CAS = 12 };
    fixture_t *f = *state;
    const identity_t *a = issue(f, "a", NULL, IS_CA);
    const identity_t *chain[CAS + 2] = {issue(f, "leaf", a, NAMES)};
    for (int i = 1; i <= CAS; i++) {
        chain[i] = make(f, (spec_t){.name = "a", .issuer = a, .extensions = IS_CA, .key_of = a});
    }
    expect_as(f, AS_CLIENT, chain, LIST(f->root), "signature check attempts limit reached");
}

/* OpenSSL reads this parameter, but writes it in a form that it cannot read. So libssl could not send it either. */
TEST(a_certificate_that_openssl_cannot_copy_is_refused)
{
    fixture_t *f = *state;
    X509 *leaf = issue(f, "root", f->root, NAMES)->x509;
    const X509_ALGOR *algorithm = NULL;
    ASN1_STRING *parameter = ASN1_STRING_new();
    X509_get0_signature(NULL, &algorithm, leaf);
    assert_true(ASN1_STRING_set(parameter, "\x20\x00", 2));
    assert_true(X509_ALGOR_set0((X509_ALGOR *)(uintptr_t)algorithm,
                                OBJ_nid2obj(NID_ecdsa_with_SHA256), V_ASN1_SEQUENCE, parameter));
    STACK_OF(X509) *sent = sk_X509_new_null();
    X509_STORE *trusted = X509_STORE_new();
    tls_chain_prepare(trusted);
    assert_true(X509_STORE_add_cert(trusted, f->root->x509));
    X509 *received = X509_dup(leaf);
    if (received) { /* other versions of OpenSSL may refuse it sooner */
        sk_X509_push(sent, received);
        tls_verdict_t verdict = tls_chain_verify(trusted, sent, (tls_chain_cfg_t){0});
        assert_non_null(verdict.text);
        free(verdict.text);
    }
    ERR_clear_error();
    sk_X509_pop_free(sent, X509_free);
    X509_STORE_free(trusted);
}

TEST(a_chain_that_is_too_large_is_refused_by_name)
{
    enum { COPIES = 400 };
    fixture_t *f = *state;
    const identity_t *chain[COPIES + 2] = {issue(f, "leaf", f->root, NAMES)};
    for (int i = 1; i <= COPIES; i++) {
        chain[i] = f->root;
    }
    expect_as(f, AS_CLIENT, chain, LIST(f->root), "a certificate chain is limited to 100 KiB");
}

TEST(control_characters_in_names_are_escaped_in_errors)
{
    fixture_t *f = *state;
    const identity_t *ca =
        make(f, (spec_t){.name = "a\033b", .extensions = IS_CA, .is_expired = true});
    expect_leaf(f, ca, NAMES, "CA certificate \"a\\x1bb\" is valid from ");
    expect_as(f, AS_SERVER, LIST(issue(f, "leaf", f->root, "subjectAltName=DNS:a\033b")),
              LIST(f->root), "is valid for \"a\\x1bb\", not ");
}

/* ---- with a cluster secret ---- */

TEST(no_exception_applies_to_a_strict_verifier)
{
    fixture_t *f = *state;
    expect_leaf(f, f->root, NEEDS_EXCEPTION NAMES, NULL);
    f->verifier.is_strict = true;
    expect_leaf(f, f->root, NEEDS_EXCEPTION NAMES, "has a keyUsage or nsCertType that rules out ");
    expect(f, LIST(issue(f, "root", f->root, NAMES)), LIST(f->root), UNKNOWN_CA);
    expect_leaf(f, f->root, NAMES, NULL);
    expect(f, LIST(issue(f, "leaf", NULL, NAMES)), LIST(f->root), UNKNOWN_CA);
    f->verifier.allowed_names = "other.corp.test";
    expect_leaf(f, f->root, NAMES, "client certificate authentication failed");
}

TEST(an_expired_leaf_must_pass_all_other_checks_of_openssl)
{
    fixture_t *f = *state;
    spec_t leaf = {.name = "leaf", .issuer = f->root, .extensions = NAMES, .is_expired = true};
    f->verifier.is_strict = true;
    expect(f, LIST(make(f, leaf)), LIST(f->root), "has expired");
    f->verifier.accepts_expired = true;
    expect(f, LIST(make(f, leaf)), LIST(f->root), NULL);
    leaf.issuer = issue(f, "root", NULL, IS_CA);
    expect(f, LIST(make(f, leaf)), LIST(f->root), UNKNOWN_CA);
    leaf.issuer = make(f, (spec_t){.name = "old", .extensions = IS_CA, .is_expired = true});
    expect(f, LIST(make(f, leaf)), LIST(leaf.issuer), "has expired");
}

/* ---- our own chain ---- */

/* `trusted` is NULL for a server that verifies no clients. */
static void expect_own(const identity_t *const *chain, const identity_t *trusted,
                       const char *reason)
{
    char *error = NULL;
    char *chain_pem = join(chain);
    const tls_cfg_t cfg = {.is_server = true,
                           .certificate = file(chain_pem),
                           .key = file(chain[0]->key),
                           .verifies = trusted != NULL,
                           .ca = trusted ? file(trusted->certificate) : (tls_file_t){.path = NULL}};
    tls_context_t *context = tls_context_new(&cfg, &error);
    assert_non_null(context);
    error = tls_context_check_own_chain(context);
    if (reason ? !error || !strstr(error, reason) : error != NULL) {
        fail_msg("expected <%s>, got <%s>", reason ? reason : "none", error ? error : "none");
    }
    free(error);
    free(chain_pem);
    tls_context_unref(&context);
}

TEST(our_own_chain_is_faulted_for_what_etcd_may_accept)
{
    fixture_t *f = *state;
    const identity_t *ca = issue(f, "ca", f->root, IS_CA "nameConstraints=permitted;URI:corp.test");
    spec_t leaf = {
        .name = "leaf", .issuer = ca, .extensions = "subjectAltName=URI:x://a.corp.test"};
    expect_own(LIST(make(f, leaf), ca), f->root, "\"URI:x://a.corp.test\", which is refused");
    leaf.is_expired = true;
    expect_own(LIST(make(f, leaf)), ca, "\"URI:x://a.corp.test\", which is refused");
    const identity_t *empty = issue(f, "ca", NULL, IS_CA "keyUsage=DER:030100");
    expect_own(LIST(issue(f, "leaf", empty, NAMES)), empty, "such as an empty keyUsage");
    expect_own(LIST(issue(f, "leaf", f->root, "nsCertType=DER:0500")), NULL, "invalid nsCertType");
}

TEST(our_own_chain_may_have_another_ca_other_dates_or_one_role)
{
    fixture_t *f = *state;
    const identity_t *ca = issue(f, "ca", f->root, IS_CA);
    const identity_t *leaf = issue(f, "leaf", ca, NAMES);
    const identity_t *self_signed = issue(f, "leaf", NULL, NAMES);
    expect_own(LIST(leaf, ca), f->root, NULL);
    expect_own(LIST(leaf), f->root, NULL);
    expect_own(LIST(leaf, ca), NULL, NULL);
    expect_own(LIST(leaf, ca, f->root), issue(f, "other", NULL, IS_CA), NULL);
    expect_own(LIST(leaf), issue(f, "ca", NULL, IS_CA "nameConstraints=excluded;DNS:test"), NULL);
    expect_own(LIST(self_signed), NULL, NULL);
    expect_own(LIST(self_signed), self_signed, NULL);
    expect_own(LIST(self_signed), f->root, NULL);
    expect_own(LIST(issue(f, "leaf", ca, "extendedKeyUsage=serverAuth")), ca, NULL);
    expect_own(LIST(make(f, (spec_t){.name = "leaf", .issuer = ca, .is_expired = true})), ca, NULL);
}
