/* Explains what a file contains when it is not the PEM file that was expected. */
#include <openssl/err.h>
#include <openssl/pkcs12.h>
#include <stdlib.h>

#include "base/encoding/base64.h"
#include "base/encoding/file_kind.h"
#include "base/text/go_quote.h"
#include "base/xalloc.h"
#include "net/pem/pem_private.h"

#define COUNT(array) (sizeof(array) / sizeof *(array))
#define WHITESPACE   " \t\r\n"

enum { ASN1_SEQUENCE_TAG = 0x30, ASN1_LONG_LENGTH = 0x80, LABEL_BYTES_SHOWN = 40 };

/* ---- binary files ---- */

static bool parses_as(slice_t der, const ASN1_ITEM *type)
{
    const unsigned char *at = der.data;
    ASN1_VALUE *value = ASN1_item_d2i(NULL, &at, (long)der.len, type);
    ASN1_item_free(value, type);
    return value != NULL;
}

static bool is_der_private_key(slice_t der)
{
    const unsigned char *at = der.data;
    EVP_PKEY *key = d2i_AutoPrivateKey(NULL, &at, (long)der.len);
    EVP_PKEY_free(key);
    return key != NULL;
}

/* NULL if the bytes are not DER. */
static const char *describe_der(slice_t der)
{
    const struct {
        const ASN1_ITEM *type;
        const char *text;
    } types[] = {
        {ASN1_ITEM_rptr(X509),
         "a certificate in DER format; convert it to PEM with `openssl x509 -inform DER`"},
        {ASN1_ITEM_rptr(X509_REQ), "a certificate signing request (CSR) in DER format"},
        {ASN1_ITEM_rptr(X509_CRL), "a certificate revocation list in DER format"},
        {ASN1_ITEM_rptr(PKCS12), "a PKCS#12 (.p12, .pfx) archive; convert it to PEM with `openssl "
                                 "pkcs12 -nodes`"},
        {ASN1_ITEM_rptr(PKCS7), "a PKCS#7 (.p7b) bundle in DER format; convert it to PEM with "
                                "`openssl pkcs7 -inform DER -print_certs`"},
        {ASN1_ITEM_rptr(X509_SIG), "an encrypted private key in DER format; decrypt it and convert "
                                   "it to PEM with `openssl pkey -inform DER`"},
        {ASN1_ITEM_rptr(X509_PUBKEY),
         "a public key in DER format; convert it to PEM with `openssl pkey -pubin -inform DER`"},
    };
    if (der.len < 2 || der.data[0] != ASN1_SEQUENCE_TAG) {
        return NULL;
    }
    for (size_t i = 0; i < COUNT(types); i++) {
        if (parses_as(der, types[i].type)) {
            return types[i].text;
        }
    }
    if (is_der_private_key(der)) {
        return "a private key in DER format; convert it to PEM with `openssl pkey -inform DER`";
    }
    return der.data[1] & ASN1_LONG_LENGTH ? "truncated or unknown DER data" : NULL;
}

static const char *describe_encoding(slice_t file)
{
    enum { UNIT = 4 };
    if (file.len < UNIT) {
        return NULL;
    }
    const uint8_t *b = file.data;
    if (memcmp(b, "\xff\xfe\0\0", UNIT) == 0 || memcmp(b, "\0\0\xfe\xff", UNIT) == 0) {
        return "encoded as UTF-32; save it as ASCII or UTF-8";
    }
    bool has_mark = memcmp(b, "\xff\xfe", 2) == 0 || memcmp(b, "\xfe\xff", 2) == 0;
    bool alternates = (b[0] && !b[1] && b[2] && !b[3]) || (!b[0] && b[1] && !b[2] && b[3]);
    return has_mark || alternates ? "encoded as UTF-16; save it as ASCII or UTF-8" : NULL;
}

static const char *describe_signature(slice_t file)
{
    static const struct {
        const char *start, *text;
    } signatures[] = {
        {"\xfe\xed\xfe\xed", "a Java keystore (JKS); export its contents as PEM"},
        {"\xce\xce\xce\xce", "a Java keystore (JCEKS); export its contents as PEM"},
        {"PuTTY-User-Key-File", "a PuTTY key, not PEM"},
        {"ssh-", "an SSH public key, not PEM"},
        {"ecdsa-sha2-", "an SSH public key, not PEM"},
        {"$ANSIBLE_VAULT", "encrypted with Ansible Vault; decrypt it first"},
        {"version https://git-lfs", "a Git LFS pointer; fetch its contents with `git lfs pull`"},
        {"<", "HTML or XML, not PEM"},
    };
    for (size_t i = 0; i < COUNT(signatures); i++) {
        if (slice_starts_with(file, slice_str(signatures[i].start))) {
            return signatures[i].text;
        }
    }
    return NULL;
}

static const char *describe_base64(slice_t file)
{
    buf_t digits = {0};
    buf_t decoded = {0};
    buf_reserve(&digits, file.len + 1);
    for (size_t i = 0; i < file.len; i++) {
        if (slice_trim(slice(file.data + i, 1), WHITESPACE).len > 0) {
            buf_byte(&digits, file.data[i]);
        }
    }
    const char *text = NULL;
    if (base64_decode_any(buf_slice(&digits), &decoded) == 0 && decoded.len > 0) {
        text = pem_contains(buf_slice(&decoded), PEM_BEGIN)
                   ? "a PEM file encoded in base64 once more, as in a Kubernetes secret; decode it "
                     "with `base64 -d`"
               : describe_der(buf_slice(&decoded)) ? "base64 without the BEGIN and END lines of PEM"
                                                   : NULL;
    }
    buf_wipe(&decoded);
    buf_wipe(&digits);
    return text;
}

/* ---- PEM blocks ---- */

static char *describe_block(const pem_scanner_t *block)
{
    static const struct {
        const char *label, *text;
    } labels[] = {
        {"CERTIFICATE", "a certificate"},
        {"CERTIFICATE REQUEST", "a certificate signing request (CSR), which a CA has yet to sign"},
        {"NEW CERTIFICATE REQUEST",
         "a certificate signing request (CSR), which a CA has yet to sign"},
        {"TRUSTED CERTIFICATE", "a TRUSTED CERTIFICATE in OpenSSL's own format; convert it with "
                                "`openssl x509`"},
        {"PKCS7", "a PKCS#7 (.p7b) bundle; convert it with `openssl pkcs7 -print_certs`"},
        {"X509 CRL", "a certificate revocation list"},
        {"PUBLIC KEY", "a public key"},
        {"RSA PUBLIC KEY", "a public key"},
        {"EC PARAMETERS", "only EC PARAMETERS; `openssl ecparam` needs -genkey to create a key"},
    };
    for (size_t i = 0; i < COUNT(labels); i++) {
        if (pem_scanner_has_label(block, labels[i].label)) {
            return xasprintf("the file contains %s", labels[i].text);
        }
    }
    if (pem_scanner_label_ends_in(block, PEM_KEY_LABEL)) {
        return xstrdup("the file contains a private key");
    }
    buf_t text = {0};
    buf_text(&text, "the file contains a PEM block with the label ");
    size_t len = block->label.len < LABEL_BYTES_SHOWN ? block->label.len : LABEL_BYTES_SHOWN;
    buf_go_quoted(&text, slice(block->label.data, len));
    return buf_take_text(&text);
}

/* For text in which no line starts a block. */
static const char *describe_text(slice_t file)
{
    if (pem_contains(file, PEM_BEGIN)) {
        return pem_contains(file, "-----\\n") || pem_contains(file, "-----\\r\\n")
                   ? "the PEM data is a quoted string with the characters \\n in place of line "
                     "breaks"
                   : "-----BEGIN is not at the start of a line; remove the indentation, quotes or "
                     "other text before it";
    }
    if (pem_contains(file, PEM_END)) {
        return "the BEGIN line is missing or malformed";
    }
    return pem_contains(file, "BEGIN ")
               ? "the BEGIN line must start with exactly five ASCII hyphens"
               : "the file has no -----BEGIN line";
}

/* Reports the first damaged block, which is probably the missing one, or else the first block. NULL if neither. */
static char *describe_blocks(slice_t file)
{
    pem_scanner_t scanner = {.rest = file};
    char *text = NULL;
    bool is_parameters = false; /* they usually precede the block that matters */
    while (!scanner.damage && pem_scanner_next(&scanner)) {
        if (scanner.lacks_begin) {
            free(text);
            text = xstrdup(describe_text(scanner.text));
        } else if (scanner.damage) {
            free(text);
            text = pem_skipped_text(
                &(pem_skipped_t){.count = 1, .line = scanner.line, .damage = scanner.damage});
        } else if (!text || is_parameters) {
            free(text);
            text = describe_block(&scanner);
            is_parameters = pem_scanner_has_label(&scanner, "EC PARAMETERS");
        }
    }
    pem_scanner_deinit(&scanner);
    return text;
}

char *pem_diagnose(slice_t file)
{
    slice_t trimmed = slice_trim(file, WHITESPACE "\xef\xbb\xbf");
    const char *kind = trimmed.len == 0 ? "empty" : file_kind_packed(file);
    char *text = kind ? NULL : describe_blocks(file);
    if (!text) {
        kind = kind ? kind : describe_der(file);
        kind = kind ? kind : describe_encoding(file);
        kind = kind || pem_contains(file, PEM_BEGIN) ? kind : describe_signature(trimmed);
        kind = kind ? kind : describe_base64(trimmed);
        text = kind ? xasprintf("the file is %s", kind) : xstrdup(describe_text(file));
    }
    ERR_clear_error();
    return text;
}
