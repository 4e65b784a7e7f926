/* pem: the files that etcd accepts are read, and the errors for other files name the cause. */
#include <openssl/pem.h>
#include <openssl/pkcs12.h>
#include <stdlib.h>

#include "base/encoding/base64.h"
#include "base/prng.h"
#include "base/xalloc.h"
#include "net/pem/pem.h"
#include "tests/support/certificates.h"
#include "tests/support/test.h"

#define COUNT(array) (sizeof(array) / sizeof *(array))

typedef struct {
    identity_t one, two;
    X509 *certificate; /* of `one` */
    EVP_PKEY *key;     /* of `one` */
    buf_t file;
} fixture_t;

static int set_up(void **state)
{
    fixture_t *f = xcalloc(1, sizeof *f);
    STACK_OF(X509) *chain = NULL;
    f->one = identity_new("one", NULL, "DNS:one", 5);
    f->two = identity_new("two", NULL, "DNS:two", 5);
    assert_null(pem_read_chain(slice_str(f->one.certificate), &chain, NULL));
    assert_null(pem_read_private_key(slice_str(f->one.key), &f->key));
    f->certificate = sk_X509_shift(chain);
    pem_certificates_destroy(&chain);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    fixture_t *f = *state;
    identity_deinit(&f->one);
    identity_deinit(&f->two);
    X509_free(f->certificate);
    EVP_PKEY_free(f->key);
    buf_deinit(&f->file);
    free(f);
    return 0;
}

FIXTURE(set_up, tear_down)

/* These return f->file, which is valid until the next call. */

static slice_t join(fixture_t *f, const char *first, const char *second, const char *third)
{
    buf_clear(&f->file);
    buf_printf(&f->file, "%s%s%s", first, second, third);
    return buf_slice(&f->file);
}

static slice_t replace(fixture_t *f, const char *text, const char *from, const char *to)
{
    buf_clear(&f->file);
    for (const char *at = NULL; (at = strstr(text, from)); text = at + strlen(from)) {
        buf_printf(&f->file, "%.*s%s", (int)(at - text), text, to);
    }
    buf_text(&f->file, text);
    return buf_slice(&f->file);
}

/* Takes *der_p, which OpenSSL has allocated. Without a label the file is DER. */
static slice_t wrap(fixture_t *f, const char *label, int len, unsigned char **der_p)
{
    assert_true(len > 0);
    buf_clear(&f->file);
    if (label) {
        buf_printf(&f->file, "-----BEGIN %s-----\n", label);
        base64_encode(slice(*der_p, (size_t)len), &f->file);
        buf_printf(&f->file, "\n-----END %s-----\n", label);
    } else {
        buf_append(&f->file, *der_p, (size_t)len);
    }
    OPENSSL_free(*der_p);
    *der_p = NULL;
    return buf_slice(&f->file);
}

static void expect_bundle(slice_t file, int certificates, size_t damaged)
{
    STACK_OF(X509) *bundle = NULL;
    pem_skipped_t skipped = {0};
    assert_null(pem_read_bundle(file, &bundle, &skipped));
    assert_int_equal(sk_X509_num(bundle), certificates);
    assert_int_equal(skipped.count, damaged);
    pem_certificates_destroy(&bundle);
}

static void expect_key(char *(*reader)(slice_t, EVP_PKEY **), slice_t file,
                       const EVP_PKEY *expected)
{
    EVP_PKEY *key = NULL;
    assert_null(reader(file, &key));
    assert_int_equal(EVP_PKEY_eq(key, expected), 1);
    EVP_PKEY_free(key);
}

/* Takes the error. */
static void expect_cause(char *error, const char *cause)
{
    assert_non_null(error);
    assert_string_equal(strstr(error, cause) ? cause : error, cause);
    free(error);
}

static void expect_no_chain(slice_t file, const char *cause)
{
    STACK_OF(X509) *chain = NULL;
    expect_cause(pem_read_chain(file, &chain, NULL), cause);
    assert_null(chain);
}

static void expect_no_key(slice_t file, const char *cause)
{
    EVP_PKEY *key = NULL;
    expect_cause(pem_read_private_key(file, &key), cause);
    assert_null(key);
}

TEST(the_label_of_a_key_does_not_select_its_format)
{
    static const char *const labels[] = {"PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY",
                                         "ECDSA PRIVATE KEY", "ED25519 PRIVATE KEY"};
    fixture_t *f = *state;
    EVP_PKEY *keys[] = {EVP_PKEY_Q_keygen(NULL, NULL, "RSA", (size_t)1024),
                        EVP_PKEY_Q_keygen(NULL, NULL, "EC", "P-384"),
                        EVP_PKEY_Q_keygen(NULL, NULL, "ED25519")};
    unsigned char *der = NULL;
    for (size_t k = 0; k < COUNT(keys); k++) {
        PKCS8_PRIV_KEY_INFO *pkcs8 = EVP_PKEY2PKCS8(keys[k]);
        for (size_t i = 0; i < COUNT(labels); i++) {
            expect_key(pem_read_private_key,
                       wrap(f, labels[i], i2d_PrivateKey(keys[k], &der), &der), keys[k]);
            expect_key(pem_read_private_key,
                       wrap(f, labels[i], i2d_PKCS8_PRIV_KEY_INFO(pkcs8, &der), &der), keys[k]);
        }
        PKCS8_PRIV_KEY_INFO_free(pkcs8);
        EVP_PKEY_free(keys[k]);
    }
    expect_no_key(replace(f, f->one.key, "PRIVATE KEY", "MYPRIVATE KEY"), "\"MYPRIVATE KEY\"");
    expect_key(pem_read_signing_key, replace(f, f->one.key, "PRIVATE KEY", "KEY"), f->key);
}

TEST(pkcs8_may_include_the_public_key)
{
    fixture_t *f = *state;
    uint8_t bytes[83] = {0x30, 81,   2,    1, 1,  0x30, 5,  6,           3,
                         0x2b, 0x65, 0x70, 4, 34, 4,    32, [48] = 0x81, 33};
    EVP_PKEY *key = EVP_PKEY_Q_keygen(NULL, NULL, "ED25519");
    size_t len = 32;
    assert_int_equal(EVP_PKEY_get_raw_private_key(key, bytes + 16, &len), 1);
    assert_int_equal(EVP_PKEY_get_raw_public_key(key, bytes + 51, &len), 1);
    unsigned char *der = OPENSSL_memdup(bytes, sizeof bytes);
    expect_key(pem_read_private_key, wrap(f, "PRIVATE KEY", sizeof bytes, &der), key);
    EVP_PKEY_free(key);
}

TEST(algorithms_that_go_lacks_are_read)
{
    fixture_t *f = *state;
    EVP_PKEY *key = EVP_PKEY_Q_keygen(NULL, NULL, "ED448");
    unsigned char *der = NULL;
    expect_key(pem_read_private_key, wrap(f, "PRIVATE KEY", i2d_PrivateKey(key, &der), &der), key);
    EVP_PKEY_free(key);
}

TEST(other_blocks_may_precede_a_key)
{
    fixture_t *f = *state;
    static const char parameters[] =
        "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n";
    expect_key(pem_read_private_key, join(f, parameters, f->one.certificate, f->one.key), f->key);
    expect_key(pem_read_signing_key, join(f, parameters, f->one.key, ""), f->key);
    expect_key(pem_read_private_key, join(f, f->one.key, f->two.key, ""), f->key);
    expect_no_key(slice_str(parameters), "only EC PARAMETERS");
}

TEST(a_public_key_for_tokens_has_three_forms)
{
    fixture_t *f = *state;
    EVP_PKEY *rsa = EVP_PKEY_Q_keygen(NULL, NULL, "RSA", (size_t)1024);
    unsigned char *der = NULL;
    expect_key(pem_read_public_key, wrap(f, "RSA PUBLIC KEY", i2d_PUBKEY(rsa, &der), &der), rsa);
    expect_key(pem_read_public_key, wrap(f, "PUBLIC KEY", i2d_PublicKey(rsa, &der), &der), rsa);
    expect_key(pem_read_public_key, replace(f, f->one.certificate, "\n", "\n\n"), f->key);
    EVP_PKEY_free(rsa);
}

/* Inserts whitespace and text wherever Go's reader allows it. */
static void add_noise(prng_t *prng, const char *text, buf_t *out)
{
    static const char *const line_ends[] = {"\n", "\r\n", " \n", "\t \r\n", "\n\n", "\n \r\n"};
    static const char *const blanks[] = {" ", "\t", "\n", "\r\n"};
    buf_text(out, prng_below(prng, 2) ? "subject=CN = one\n# -----BEGIN CERTIFICATE-----\n" : "");
    for (bool is_first = true; *text; text += strcspn(text, "\n") + 1, is_first = false) {
        for (size_t i = 0; text[i] != '\n'; i++) {
            buf_text(out, *text != '-' && prng_below(prng, 40) == 0
                              ? blanks[prng_below(prng, COUNT(blanks))]
                              : "");
            buf_byte(out, (uint8_t)text[i]);
        }
        buf_text(out, is_first && prng_below(prng, 4) == 0 ? "\nComment: a header" : "");
        buf_text(out, line_ends[prng_below(prng, COUNT(line_ends))]);
    }
}

TEST(whitespace_and_text_do_not_change_what_is_read)
{
    fixture_t *f = *state;
    for (uint64_t seed = 1; seed <= 100; seed++) {
        prng_t prng = {.state = seed};
        STACK_OF(X509) *chain = NULL;
        pem_skipped_t skipped = {0};
        buf_clear(&f->file);
        add_noise(&prng, f->one.certificate, &f->file);
        add_noise(&prng, f->one.key, &f->file);
        add_noise(&prng, f->two.certificate, &f->file);
        assert_null(pem_read_chain(buf_slice(&f->file), &chain, &skipped));
        assert_int_equal(sk_X509_num(chain), 2);
        assert_int_equal(X509_cmp(sk_X509_value(chain, 0), f->certificate), 0);
        assert_int_equal(skipped.count, 0);
        expect_key(pem_read_private_key, buf_slice(&f->file), f->key);
        pem_certificates_destroy(&chain);
    }
}

TEST(what_only_openssl_accepts_stays_accepted)
{
    fixture_t *f = *state;
    char *marked = xasprintf("\xef\xbb\xbf%s", f->one.certificate);
    expect_bundle(join(f, marked, marked, ""), 2, 0);
    expect_bundle(join(f, marked, "\n", marked), 2, 0);
    expect_bundle(replace(f, f->one.certificate, "\n", "\xc2\xa0\f\n"), 1, 0);
    expect_bundle(replace(f, f->one.certificate, "-----END", "--\n-----END"), 1, 0);
    expect_bundle(replace(f, f->one.certificate, "\n", "\r\r\n"), 1, 0);
    expect_bundle(replace(f, f->one.certificate, "CERTIFICATE", "X509 CERTIFICATE"), 1, 0);
    (void)replace(f, f->one.certificate, "-----END CERTIFICATE-----\n", "");
    buf_text(&f->file, f->two.certificate);
    expect_bundle(buf_slice(&f->file), 2, 0);
    expect_key(pem_read_private_key, join(f, "\xef\xbb\xbf", f->one.key, ""), f->key);
    free(marked);
}

TEST(the_first_usable_key_is_read_and_a_public_key_precedes_a_certificate)
{
    static const char ssh[] =
        "-----BEGIN OPENSSH PRIVATE KEY-----\nAAAA\n-----END OPENSSH PRIVATE KEY-----\n";
    fixture_t *f = *state;
    unsigned char *der = NULL;
    EVP_PKEY *key = NULL;
    expect_key(pem_read_private_key, join(f, ssh, f->one.key, f->two.key), f->key);
    (void)wrap(f, "PUBLIC KEY", i2d_PUBKEY(f->key, &der), &der);
    char *public_key = buf_take_text(&f->file);
    expect_key(pem_read_public_key, join(f, f->two.certificate, public_key, ""), f->key);
    expect_key(pem_read_public_key, join(f, f->two.key, f->one.certificate, ""), f->key);
    expect_cause(pem_read_public_key(slice_str(f->one.key), &key), "no public key");
    expect_cause(pem_read_signing_key(slice_str(public_key), &key), "no private key");
    free(public_key);
}

TEST(a_public_key_with_another_label_yields_to_one_with_a_standard_label)
{
    fixture_t *f = *state;
    unsigned char *der = NULL;
    (void)wrap(f, "OLD PUBLIC KEY", i2d_PUBKEY(f->two.pkey, &der), &der);
    char *old = buf_take_text(&f->file);
    (void)wrap(f, "PUBLIC KEY", i2d_PUBKEY(f->key, &der), &der);
    char *current = buf_take_text(&f->file);
    expect_key(pem_read_public_key, join(f, old, current, ""), f->key);
    expect_key(pem_read_public_key, join(f, old, f->one.certificate, ""), f->key);
    expect_key(pem_read_public_key, slice_str(old), f->two.pkey);
    free(current);
    free(old);
}

TEST(a_ca_that_was_disabled_by_renaming_its_label_is_not_trusted)
{
    fixture_t *f = *state;
    (void)replace(f, f->one.certificate, "CERTIFICATE", "DISABLED CERTIFICATE");
    char *disabled = buf_take_text(&f->file);
    expect_bundle(join(f, disabled, f->two.certificate, ""), 1, 0);
    STACK_OF(X509) *bundle = NULL;
    expect_cause(pem_read_bundle(slice_str(disabled), &bundle, NULL), "DISABLED CERTIFICATE");
    free(disabled);
}

TEST(a_bundle_skips_damaged_blocks_and_counts_them)
{
    static const char *const damaged[] = {
        "-----BEGIN CERTIFICATE-----\nMIIB\n",
        "-----BEGIN CERTIFICATE-----\nMI*B\n-----END CERTIFICATE-----\n",
        "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n",
        "-----BEGIN CERTIFICATE-----\nMIIB\n-----END X509 CRL-----\n",
        "-----BEGIN CERTIFICATE-----\n-----END CERTIFICATE-----\n",
        "-----BEGIN CERT\n",
        "-----BEGIN \n-----END \n",
        "----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n",
        "  -----BEGIN CERTIFICATE-----\n  MIIB\n  -----END CERTIFICATE-----\n",
        "MIIB\n-----END CERTIFICATE-----\n",
    };
    fixture_t *f = *state;
    for (size_t i = 0; i < COUNT(damaged); i++) {
        expect_bundle(join(f, damaged[i], f->one.certificate, f->two.certificate), 2, 1);
        expect_bundle(join(f, f->one.certificate, damaged[i], f->two.certificate), 2, 1);
        expect_bundle(join(f, f->one.certificate, f->two.certificate, damaged[i]), 2, 1);
    }
    expect_bundle(join(f, f->one.certificate, f->one.key, ""), 1, 0);
    expect_no_chain(join(f, damaged[2], f->one.certificate, ""), "x509: malformed certificate");

    /* The text before the hyphen is truncated, so the block is damage and not the identity. */
    static const char hyphen[] = "-----BEGIN CERTIFICATE-----\nMIIB-A\n-----END CERTIFICATE-----\n";
    STACK_OF(X509) *chain = NULL;
    assert_null(pem_read_chain(join(f, hyphen, f->one.certificate, ""), &chain, NULL));
    pem_certificates_destroy(&chain);
}

TEST(every_truncation_inside_a_block_is_noticed)
{
    fixture_t *f = *state;
    slice_t file = join(f, f->one.certificate, f->two.certificate, "");
    for (size_t len = strlen(f->one.certificate) + strlen("-----BEGIN "); len < file.len - 1;
         len++) {
        expect_bundle(slice(file.data, len), 1, 1);
    }
    expect_bundle(slice(file.data, file.len - 1), 2, 0);
}

TEST(a_trusted_certificate_counts_only_without_trust_settings)
{
    fixture_t *f = *state;
    STACK_OF(X509) *bundle = NULL;
    unsigned char *der = NULL;
    expect_bundle(wrap(f, "TRUSTED CERTIFICATE", i2d_X509_AUX(f->certificate, &der), &der), 1, 0);
    expect_no_chain(buf_slice(&f->file), "TRUSTED CERTIFICATE");
    assert_int_equal(X509_add1_reject_object(f->certificate, OBJ_nid2obj(NID_client_auth)), 1);
    slice_t file = wrap(f, "TRUSTED CERTIFICATE", i2d_X509_AUX(f->certificate, &der), &der);
    expect_cause(pem_read_bundle(file, &bundle, NULL), "TRUSTED CERTIFICATE");
}

TEST(errors_name_damaged_text)
{
    static const char *const cases[][3] = {
        {"\n", "\\n", "the characters \\n in place of line breaks"},
        {"\n", " ", "its line breaks were lost"},
        {"\n", "", "its line breaks were lost"},
        {"\n", "\r", "carriage returns"},
        {"-----BEGIN", "  -----BEGIN", "not at the start of a line"},
        {"\n", "\n  ", "has no END line"},
        {"-----", "—–", "five ASCII hyphens"},
        {"-----BEGIN CERTIFICATE-----\n", "", "the BEGIN line is missing"},
        {"MII", "M*I", "at line 1 is not valid base64"},
        {"CERTIFICATE", "CERTIFICATE REQUEST", "signing request (CSR)"},
        {"CERTIFICATE", "PKCS7", "PKCS#7"},
        {"CERTIFICATE", "A\x1b", "the label \"A\\x1b\""},
    };
    fixture_t *f = *state;
    for (size_t i = 0; i < COUNT(cases); i++) {
        expect_no_chain(replace(f, f->one.certificate, cases[i][0], cases[i][1]), cases[i][2]);
    }
    expect_no_chain(slice(NULL, 0), "the file is empty");
    expect_no_chain(slice_str("\xef\xbb\xbf\r\n"), "the file is empty");
    expect_no_chain(slice_str(f->one.key), "PEM inputs may have been switched");
    expect_no_key(slice_str(f->one.certificate), "found a certificate rather than a key");
    expect_no_key(replace(f, f->one.key, "\n", " "), "its line breaks were lost");
}

TEST(errors_name_other_formats)
{
    fixture_t *f = *state;
    unsigned char *der = NULL;
    expect_no_chain(wrap(f, NULL, i2d_X509(f->certificate, &der), &der), "a certificate in DER");
    expect_no_chain(slice(f->file.data, 100), "truncated or unknown DER");
    expect_no_key(wrap(f, NULL, i2d_PrivateKey(f->key, &der), &der), "a private key in DER");
    PKCS12 *archive = PKCS12_create("word", NULL, f->key, f->certificate, NULL, 0, 0, 1, 1, 0);
    expect_no_key(wrap(f, NULL, i2d_PKCS12(archive, &der), &der), "PKCS#12");
    PKCS12_free(archive);

    buf_clear(&f->file);
    base64_encode(slice_str(f->one.certificate), &f->file);
    expect_no_chain(buf_slice(&f->file), "encoded in base64 once more");
    const char *body = strchr(f->one.certificate, '\n');
    expect_no_chain(slice(body, strcspn(body, "-")), "base64 without the BEGIN and END lines");
    expect_no_chain(slice("\xff\xfe-\0-\0", 6), "UTF-16");
    expect_no_chain(slice("\0-\0-\0-", 6), "UTF-16");
    expect_no_chain(slice_str("\x1f\x8b\x08"), "gzip");
}

TEST(an_encrypted_key_is_named)
{
    fixture_t *f = *state;
    for (int is_legacy = 0; is_legacy < 2; is_legacy++) {
        BIO *bio = BIO_new(BIO_s_mem());
        const unsigned char word[] = "word";
        int rc = is_legacy ? PEM_write_bio_PrivateKey_traditional(bio, f->key, EVP_aes_128_cbc(),
                                                                  word, 4, NULL, NULL)
                           : PEM_write_bio_PrivateKey(bio, f->key, EVP_aes_128_cbc(), word, 4, NULL,
                                                      NULL);
        assert_int_equal(rc, 1);
        char *text = NULL;
        long len = BIO_get_mem_data(bio, &text);
        expect_no_key(slice(text, (size_t)len), "the key is encrypted");
        BIO_free(bio);
    }
}

TEST(a_damaged_revocation_list_is_never_skipped)
{
    fixture_t *f = *state;
    STACK_OF(X509_CRL) *lists = NULL;
    char *list = identity_revoke(&f->one, &f->two);
    assert_null(pem_read_crls(replace(f, list, "\n", "\r\n\r\n"), &lists));
    assert_int_equal(sk_X509_CRL_num(lists), 1);
    sk_X509_CRL_pop_free(lists, X509_CRL_free);
    expect_cause(pem_read_crls(join(f, list, "-----BEGIN X509 CRL-----\n", ""), &lists),
                 "has no END line");
    assert_null(lists);
    free(list);
}

/* Returns 0 if the file is refused. */
static int count_crls(slice_t file)
{
    STACK_OF(X509_CRL) *lists = NULL;
    free(pem_read_crls(file, &lists));
    int count = lists ? sk_X509_CRL_num(lists) : 0;
    sk_X509_CRL_pop_free(lists, X509_CRL_free);
    return count;
}

TEST(no_truncation_or_lost_byte_silently_drops_a_revocation_list)
{
    fixture_t *f = *state;
    char *list = identity_revoke(&f->one, &f->two);
    size_t len = strlen(list);
    for (size_t kept = 1; kept < len - 1; kept++) {
        assert_int_equal(count_crls(slice(join(f, list, list, "").data, len + kept)), 0);
    }
    for (size_t lost = 0; lost < 2 * len; lost++) {
        (void)join(f, list, list, "");
        memmove(f->file.data + lost, f->file.data + lost + 1, 2 * len - lost - 1);
        assert_int_not_equal(count_crls(slice(f->file.data, 2 * len - 1)), 1);
    }
    assert_int_equal(count_crls(join(f, list, "--- another CA ---\n", list)), 2);
    assert_int_equal(count_crls(slice(list, len + 1)), 1);
    assert_int_equal(count_crls(replace(f, list, "-\nM", "-\nNote: a header\n\nM")), 1);
    free(list);
}

/* As `cat` leaves them if the first file was cut short. */
TEST(no_loss_between_two_revocation_lists_silently_drops_one)
{
    fixture_t *f = *state;
    char *list = identity_revoke(&f->one, &f->two);
    int body_end = (int)(strstr(list, "\n-----END") - list);
    for (int kept = body_end; kept <= (int)strlen(list); kept++) {
        for (size_t lost = 0; lost <= strcspn(list, "\n") + 1; lost++) {
            buf_clear(&f->file);
            buf_printf(&f->file, "%.*s%s", kept, list, list + lost);
            assert_int_not_equal(count_crls(buf_slice(&f->file)), 1);
        }
    }
    (void)replace(f, list, "-----END X509 CRL-----\n", "");
    buf_text(&f->file, list);
    assert_int_equal(count_crls(buf_slice(&f->file)), 2);
    free(list);
}

TEST(concatenated_revocation_lists_in_der_are_all_read_or_refused)
{
    fixture_t *f = *state;
    STACK_OF(X509_CRL) *lists = NULL;
    unsigned char *der = NULL;
    char *list = identity_revoke(&f->one, &f->two);
    assert_null(pem_read_crls(slice_str(list), &lists));
    size_t len = (size_t)i2d_X509_CRL(sk_X509_CRL_value(lists, 0), &der);
    buf_append(&f->file, der, len);
    buf_append(&f->file, der, len);
    for (size_t kept = 1; kept < len; kept++) {
        assert_int_equal(count_crls(slice(f->file.data, len + kept)), 0);
    }
    assert_int_equal(count_crls(buf_slice(&f->file)), 2);
    buf_text(&f->file, "\n");
    assert_int_equal(count_crls(buf_slice(&f->file)), 2);
    buf_text(&f->file, list);
    assert_int_equal(count_crls(buf_slice(&f->file)), 3);
    buf_append(&f->file, der, len);
    assert_int_equal(count_crls(buf_slice(&f->file)), 0);
    sk_X509_CRL_pop_free(lists, X509_CRL_free);
    OPENSSL_free(der);
    free(list);
}
