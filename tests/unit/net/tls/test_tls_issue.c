/* A signing request yields a client certificate for the requester's key, and nothing more. */
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include "net/pem/pem.h"
#include "net/tls/tls_issue.h"
#include "tests/support/test.h"

enum { UNTIL_S = 2000000000 };

static tls_ca_t *new_ca(void)
{
    buf_t certificate = {0};
    buf_t key = {0};
    tls_ca_t *ca = NULL;
    tls_ca_generate("test", 36500, &certificate, &key);
    assert_null(tls_ca_new(buf_slice(&certificate), buf_slice(&key), &ca));
    buf_deinit(&certificate);
    buf_deinit(&key);
    return ca;
}

/* Submits a request that asks to be a member and a CA. */
static const char *submit(EVP_PKEY *key, EVP_PKEY *signer, buf_t *certificate)
{
    tls_ca_t *ca = new_ca();
    X509_REQ *request = X509_REQ_new();
    BIO *pem = BIO_new(BIO_s_mem());
    STACK_OF(X509_EXTENSION) *wanted = sk_X509_EXTENSION_new_null();
    sk_X509_EXTENSION_push(
        wanted, X509V3_EXT_conf_nid(NULL, NULL, NID_subject_alt_name, "DNS:" TLS_MEMBER_HOST));
    sk_X509_EXTENSION_push(wanted,
                           X509V3_EXT_conf_nid(NULL, NULL, NID_basic_constraints, "CA:TRUE"));
    assert_true(X509_REQ_add_extensions(request, wanted) && X509_REQ_set_pubkey(request, key) &&
                X509_REQ_sign(request, signer, EVP_sha256()) &&
                PEM_write_bio_X509_REQ(pem, request));
    char *data = NULL;
    size_t len = (size_t)BIO_get_mem_data(pem, &data);
    const char *error = tls_ca_sign_request(ca, slice(data, len), "app", UNTIL_S, certificate);
    sk_X509_EXTENSION_pop_free(wanted, X509_EXTENSION_free);
    BIO_free(pem);
    X509_REQ_free(request);
    tls_ca_destroy(&ca);
    return error;
}

TEST(only_the_key_is_taken_from_a_request)
{
    EVP_PKEY *key = EVP_EC_gen("P-256");
    buf_t certificate = {0};
    STACK_OF(X509) *chain = NULL;
    int64_t from_s = 0;
    int64_t until_s = 0;
    assert_null(submit(key, key, &certificate));
    assert_null(pem_read_chain(buf_slice(&certificate), &chain, NULL));
    X509 *leaf = sk_X509_value(chain, 0);
    assert_int_equal(X509_check_private_key(leaf, key), 1);
    assert_int_equal(X509_check_ca(leaf), 0);
    assert_true(X509_get_ext_by_NID(leaf, NID_subject_alt_name, -1) < 0);
    assert_int_equal(X509_get_extended_key_usage(leaf), XKU_SSL_CLIENT);
    assert_true(pem_read_validity(buf_slice(&certificate), &from_s, &until_s));
    assert_true(from_s == 1 && until_s == UNTIL_S);
    pem_certificates_destroy(&chain);
    buf_deinit(&certificate);
    EVP_PKEY_free(key);
}

TEST(a_request_for_a_weak_key_or_for_another_owners_key_is_refused)
{
    EVP_PKEY *key = EVP_EC_gen("P-256");
    EVP_PKEY *weak = EVP_EC_gen("P-224");
    buf_t certificate = {0};
    assert_string_equal(submit(key, weak, &certificate),
                        "the signing request has an invalid signature");
    assert_string_equal(submit(weak, weak, &certificate),
                        "the signing request must have a P-256 key");
    assert_int_equal(certificate.len, 0);
    EVP_PKEY_free(key);
    EVP_PKEY_free(weak);
}

TEST(a_truncated_request_or_an_invalid_name_is_refused)
{
    tls_ca_t *ca = new_ca();
    buf_t request = {0};
    buf_t key = {0};
    buf_t certificate = {0};
    tls_request_generate(&request, &key);
    for (size_t len = 0; len < request.len - 1; len++) {
        assert_non_null(
            tls_ca_sign_request(ca, slice(request.data, len), "app", UNTIL_S, &certificate));
    }
    assert_non_null(tls_ca_sign_request(ca, buf_slice(&request), "\xff", UNTIL_S, &certificate));
    assert_null(tls_ca_sign_request(ca, buf_slice(&request), "app", INT64_MAX, &certificate));
    assert_true(tls_ca_has_signed(ca, buf_slice(&certificate)));
    buf_deinit(&request);
    buf_deinit(&key);
    buf_deinit(&certificate);
    tls_ca_destroy(&ca);
}

TEST(a_mapped_address_is_listed_as_ipv4)
{
    buf_t certificate = {0};
    buf_t key = {0};
    STACK_OF(X509) *chain = NULL;
    tls_self_signed("::ffff:10.0.0.1,10.0.0.2,::1", 1, &certificate, &key);
    assert_null(pem_read_chain(buf_slice(&certificate), &chain, NULL));
    X509 *leaf = sk_X509_value(chain, 0);
    assert_int_equal(X509_check_ip_asc(leaf, "::ffff:10.0.0.1", 0), 0);
    assert_int_equal(X509_check_ip_asc(leaf, "10.0.0.1", 0), 1);
    assert_int_equal(X509_check_ip_asc(leaf, "10.0.0.2", 0), 1);
    assert_int_equal(X509_check_ip_asc(leaf, "::1", 0), 1);
    pem_certificates_destroy(&chain);
    buf_deinit(&certificate);
    buf_deinit(&key);
}
