#include "net/pem/pem.h"

#include <openssl/err.h>
#include <stdlib.h>

#include "base/encoding/crc32c.h"
#include "base/xalloc.h"
#include "net/pem/pem_private.h"

/* Appends the cause to an error text. Takes the cause. */
static char *fail(const char *text, char *cause)
{
    char *error = xasprintf("%s: %s", text, cause);
    free(cause);
    ERR_clear_error();
    return error;
}

/* ---- damaged blocks ---- */

static void skip(pem_skipped_t *self, const pem_scanner_t *block, const char *damage)
{
    if (self->count++ == 0) {
        self->line = block->line;
        self->damage = damage;
    }
    self->checksum = crc32c(self->checksum, block->text.data, block->text.len);
}

char *pem_skipped_text(const pem_skipped_t *self)
{
    buf_t text = {0};
    buf_printf(&text, "the PEM block at line %zu %s", self->line, self->damage);
    if (self->count > 1) {
        buf_printf(&text, " (%zu blocks are damaged)", self->count);
    }
    return buf_take_text(&text);
}

/* Counts the blocks of a file, to select the error text that Go would give. */
typedef struct {
    size_t blocks, keys, certificates; /* intact ones */
    size_t damaged;
} block_counts_t;

static block_counts_t count_blocks(slice_t file)
{
    block_counts_t counts = {0};
    pem_scanner_t scanner = {.rest = file};
    while (pem_scanner_next(&scanner)) {
        counts.damaged += scanner.damage != NULL;
        if (!scanner.damage) {
            counts.blocks++;
            counts.keys += pem_scanner_label_ends_in(&scanner, PEM_KEY_LABEL);
            counts.certificates += pem_scanner_has_label(&scanner, "CERTIFICATE");
        }
    }
    return counts;
}

/* ---- certificates ---- */

static bool is_certificate(const pem_scanner_t *block)
{
    return pem_scanner_has_label(block, "CERTIFICATE") ||
           pem_scanner_has_label(block, "X509 CERTIFICATE");
}

/* Returns NULL if the block holds no certificate, or one that is not meant for use. */
static X509 *read_certificate(const pem_scanner_t *block, bool is_bundle, pem_skipped_t *skipped)
{
    bool is_plain = is_certificate(block);
    if (block->damage) {
        skip(skipped, block, block->damage);
        return NULL;
    }
    /* etcd ignores the label altogether. That would trust a CA which an operator has disabled by renaming its label. */
    if (!is_plain && !(is_bundle && pem_scanner_has_label(block, "TRUSTED CERTIFICATE"))) {
        return NULL;
    }
    const unsigned char *at = block->der.data;
    X509 *certificate = block->der.len ? d2i_X509(NULL, &at, (long)block->der.len) : NULL;
    ERR_clear_error();
    if (is_plain && !certificate) {
        skip(skipped, block, "does not contain a valid certificate");
    }
    /* What follows a TRUSTED CERTIFICATE may restrict or reject it. */
    if (!is_plain && certificate && at != block->der.data + block->der.len) {
        X509_free(certificate);
        return NULL;
    }
    return certificate;
}

static char *explain_no_certificate(slice_t file, bool is_bundle, const pem_skipped_t *skipped)
{
    block_counts_t counts = count_blocks(file);
    if (!is_bundle && counts.blocks == 1 && counts.keys == 1 && counts.damaged == 0) {
        return xstrdup("tls: failed to find certificate PEM data in certificate input, but did "
                       "find a private key; PEM inputs may have been switched");
    }
    return fail(
        counts.certificates ? "x509: malformed certificate"
        : is_bundle         ? "no CA certificate found"
        : counts.blocks     ? "tls: failed to find \"CERTIFICATE\" PEM block in certificate input"
                            : "tls: failed to find any PEM data in certificate input",
        counts.certificates || (skipped->count && !counts.damaged) ? pem_skipped_text(skipped)
                                                                   : pem_diagnose(file));
}

static char *read_certificates(slice_t file, bool is_bundle, STACK_OF(X509) * *out,
                               pem_skipped_t *skipped_out)
{
    pem_scanner_t scanner = {.rest = file};
    pem_skipped_t skipped = {0};
    *out = NULL;
    while (pem_scanner_next(&scanner)) {
        X509 *certificate = read_certificate(&scanner, is_bundle, &skipped);
        if (certificate) {
            *out = *out ? *out : sk_X509_new_null();
            if (sk_X509_push(*out, certificate) <= 0) {
                abort(); /* out of memory, as in xmalloc */
            }
        } else if (!*out && !is_bundle && !scanner.damage &&
                   pem_scanner_has_label(&scanner, "CERTIFICATE")) {
            break; /* the first certificate is the identity, so a later one must not take its place */
        }
    }
    pem_scanner_deinit(&scanner);
    if (*out && skipped_out) {
        *skipped_out = skipped;
    }
    return *out ? NULL : explain_no_certificate(file, is_bundle, &skipped);
}

char *pem_read_chain(slice_t file, STACK_OF(X509) * *out, pem_skipped_t *skipped)
{
    return read_certificates(file, false, out, skipped);
}

char *pem_read_bundle(slice_t file, STACK_OF(X509) * *out, pem_skipped_t *skipped)
{
    return read_certificates(file, true, out, skipped);
}

void pem_certificates_destroy(STACK_OF(X509) * *self_p)
{
    sk_X509_pop_free(*self_p, X509_free);
    *self_p = NULL;
}

static int64_t unix_time(const ASN1_TIME *time)
{
    struct tm parts;
    return ASN1_TIME_to_tm(time, &parts) == 1 ? (int64_t)timegm(&parts) : 0;
}

bool pem_read_validity(slice_t file, int64_t *from_s, int64_t *until_s)
{
    STACK_OF(X509) *chain = NULL;
    free(pem_read_chain(file, &chain, NULL));
    int count = sk_X509_num(chain);
    for (int i = 0; i < count; i++) {
        int64_t begin_s = unix_time(X509_get0_notBefore(sk_X509_value(chain, i)));
        int64_t end_s = unix_time(X509_get0_notAfter(sk_X509_value(chain, i)));
        *from_s = i > 0 && *from_s > begin_s ? *from_s : begin_s;
        *until_s = i > 0 && *until_s < end_s ? *until_s : end_s;
    }
    pem_certificates_destroy(&chain);
    return count > 0;
}

/* ---- keys ---- */

/* Removes whatever follows the key in a PKCS#8 structure. Version 2 (RFC 5958) appends the public key, which Go ignores
 * and OpenSSL 3.0 rejects. */
static EVP_PKEY *parse_pkcs8_v2(slice_t der)
{
    enum { REQUIRED_FIELDS = 3 };
    const unsigned char *at = der.data;
    ASN1_SEQUENCE_ANY *fields = d2i_ASN1_SEQUENCE_ANY(NULL, &at, (long)der.len);
    while (sk_ASN1_TYPE_num(fields) > REQUIRED_FIELDS) {
        ASN1_TYPE_free(sk_ASN1_TYPE_pop(fields));
    }
    unsigned char *shorter = NULL;
    int len = fields ? i2d_ASN1_SEQUENCE_ANY(fields, &shorter) : 0;
    at = shorter;
    PKCS8_PRIV_KEY_INFO *info = len > 0 ? d2i_PKCS8_PRIV_KEY_INFO(NULL, &at, len) : NULL;
    EVP_PKEY *key = info ? EVP_PKCS82PKEY(info) : NULL;
    PKCS8_PRIV_KEY_INFO_free(info);
    OPENSSL_clear_free(shorter, len > 0 ? (size_t)len : 0);
    for (int i = 0; i < sk_ASN1_TYPE_num(fields); i++) {
        ASN1_TYPE *field = sk_ASN1_TYPE_value(fields, i);
        if (ASN1_TYPE_get(field) == V_ASN1_OCTET_STRING) {
            OPENSSL_cleanse(field->value.octet_string->data,
                            (size_t)field->value.octet_string->length);
        }
    }
    sk_ASN1_TYPE_pop_free(fields, ASN1_TYPE_free);
    return key;
}

/* PKCS#1, PKCS#8 or SEC 1. */
static EVP_PKEY *parse_private_key(slice_t der)
{
    const unsigned char *at = der.data;
    EVP_PKEY *key = d2i_AutoPrivateKey(NULL, &at, (long)der.len);
    return key ? key : parse_pkcs8_v2(der);
}

typedef bool (*block_filter_t)(const pem_scanner_t *block);

static bool is_private_key(const pem_scanner_t *block)
{
    return pem_scanner_label_ends_in(block, PEM_KEY_LABEL);
}

/* Moves to the next intact block that is wanted. Without a filter, all are. */
static bool find_block(pem_scanner_t *scanner, block_filter_t is_wanted)
{
    while (pem_scanner_next(scanner)) {
        if (!scanner->damage && (!is_wanted || is_wanted(scanner))) {
            return true;
        }
    }
    return false;
}

static EVP_PKEY *find_key(slice_t file, block_filter_t is_wanted, EVP_PKEY *(*parse)(slice_t der))
{
    pem_scanner_t scanner = {.rest = file};
    EVP_PKEY *key = NULL;
    while (!key && find_block(&scanner, is_wanted)) {
        key = scanner.der.len ? parse(buf_slice(&scanner.der)) : NULL;
    }
    pem_scanner_deinit(&scanner);
    ERR_clear_error();
    return key;
}

static char *explain_key_block(const pem_scanner_t *block)
{
    if (pem_scanner_has_label(block, "ENCRYPTED PRIVATE KEY") ||
        pem_contains(block->text, ",ENCRYPTED")) {
        return xstrdup("the key is encrypted; remove the passphrase with `openssl pkey`");
    }
    if (pem_scanner_has_label(block, "OPENSSH PRIVATE KEY")) {
        return xstrdup("the key is in OpenSSH's format; convert it with `ssh-keygen -p -m PKCS8`");
    }
    return xasprintf("the PEM block at line %zu does not contain a PKCS#1, PKCS#8 or SEC 1 key",
                     block->line);
}

static char *explain_no_private_key(slice_t file, bool is_for_tls)
{
    pem_scanner_t scanner = {.rest = file};
    char *cause = find_block(&scanner, is_private_key) ? explain_key_block(&scanner) : NULL;
    pem_scanner_deinit(&scanner);
    if (!is_for_tls) {
        return fail("no private key found", cause ? cause : pem_diagnose(file));
    }
    if (cause) {
        return fail("tls: failed to parse private key", cause);
    }
    block_counts_t counts = count_blocks(file);
    if (counts.blocks > 0 && counts.blocks == counts.certificates && counts.damaged == 0) {
        return xstrdup("tls: found a certificate rather than a key in the PEM for the private key");
    }
    return fail(
        counts.blocks == 0
            ? "tls: failed to find any PEM data in key input"
            : "tls: failed to find PEM block with type ending in \"PRIVATE KEY\" in key input",
        pem_diagnose(file));
}

char *pem_read_private_key(slice_t file, EVP_PKEY **out)
{
    *out = find_key(file, is_private_key, parse_private_key);
    return *out ? NULL : explain_no_private_key(file, true);
}

char *pem_read_signing_key(slice_t file, EVP_PKEY **out)
{
    *out = find_key(file, NULL, parse_private_key);
    return *out ? NULL : explain_no_private_key(file, false);
}

/* SubjectPublicKeyInfo, a certificate, or PKCS#1. */
static EVP_PKEY *parse_public_key(slice_t der)
{
    const unsigned char *at = der.data;
    EVP_PKEY *key = d2i_PUBKEY(NULL, &at, (long)der.len);
    at = der.data;
    X509 *certificate = key ? NULL : d2i_X509(NULL, &at, (long)der.len);
    key = certificate ? X509_get_pubkey(certificate) : key;
    X509_free(certificate);
    at = der.data;
    return key ? key : d2i_PublicKey(EVP_PKEY_RSA, NULL, &at, (long)der.len);
}

static bool is_public_key(const pem_scanner_t *block)
{
    return pem_scanner_has_label(block, "PUBLIC KEY") ||
           pem_scanner_has_label(block, "RSA PUBLIC KEY");
}

/* The standard labels come first, because an operator may have retired a key by renaming its label. */
char *pem_read_public_key(slice_t file, EVP_PKEY **out)
{
    *out = find_key(file, is_public_key, parse_public_key);
    *out = *out ? *out : find_key(file, is_certificate, parse_public_key);
    *out = *out ? *out : find_key(file, NULL, parse_public_key);
    return *out ? NULL : fail("no public key found", pem_diagnose(file));
}

/* ---- revocation lists ---- */

/* Adds the lists in DER that `der` starts with, and returns what follows them. */
static slice_t add_crls(STACK_OF(X509_CRL) * lists, slice_t der)
{
    const unsigned char *at = der.data;
    for (X509_CRL *list = NULL; der.len && (list = d2i_X509_CRL(NULL, &at, (long)der.len));) {
        if (sk_X509_CRL_push(lists, list) <= 0) {
            abort(); /* out of memory, as in xmalloc */
        }
        der = slice_skip(der, (size_t)(at - der.data));
    }
    return der;
}

/* Finds the remains of a list that the scanner would take for text between blocks. `rest` is what follows the lists in
 * DER, if there are any. Returns NULL, or the cause. */
static const char *find_unreadable_crl(slice_t rest, bool follows_der)
{
    enum { ASN1_SEQUENCE_TAG = 0x30 };
    while (rest.len > 0 && rest.data[rest.len - 1] == '\0') {
        rest.len--; /* some programs write the terminator of a C string */
    }
    if (rest.len == 0) {
        return NULL;
    }
    /* Every list in DER or UTF-16 contains a zero byte. */
    if ((follows_der && rest.data[0] == ASN1_SEQUENCE_TAG) || memchr(rest.data, 0, rest.len)) {
        return "the file also contains binary data, such as a list in DER or UTF-16 that is "
               "truncated or was appended";
    }
    const uint8_t *line_break = memrchr(rest.data, '\n', rest.len);
    slice_t last_line = slice_skip(rest, line_break ? (size_t)(line_break - rest.data) + 1 : 0);
    return last_line.len > 0 && slice_starts_with(slice_str(PEM_BEGIN), last_line)
               ? "the file is truncated inside a BEGIN line"
               : NULL;
}

char *pem_read_crls(slice_t file, STACK_OF(X509_CRL) * *out)
{
    pem_skipped_t skipped = {0};
    *out = sk_X509_CRL_new_null();
    pem_scanner_t scanner = {.rest = add_crls(*out, file)};
    const char *unreadable = find_unreadable_crl(scanner.rest, scanner.rest.len < file.len);
    while (pem_scanner_next(&scanner)) {
        if (scanner.damage) {
            skip(&skipped, &scanner, scanner.damage);
        } else if (scanner.has_unread_text) {
            skip(&skipped, &scanner, "also contains text that is not base64");
        } else if (pem_scanner_has_label(&scanner, "X509 CRL") &&
                   (scanner.der.len == 0 || add_crls(*out, buf_slice(&scanner.der)).len > 0)) {
            skip(&skipped, &scanner, "does not contain a valid revocation list");
        }
    }
    ERR_clear_error();
    bool has_lists = sk_X509_CRL_num(*out) > 0;
    if (has_lists && skipped.count == 0 && !unreadable) {
        return NULL;
    }
    sk_X509_CRL_pop_free(*out, X509_CRL_free);
    *out = NULL;
    return fail("x509: malformed crl", skipped.count ? pem_skipped_text(&skipped)
                                       : has_lists   ? xstrdup(unreadable)
                                                     : pem_diagnose(file));
}
