#include "net/tls/tls_verdict.h"

#include <openssl/x509v3.h>
#include <stdlib.h>

#include "base/text/go_quote.h"
#include "base/xalloc.h"
#include "net/tls/tls_private.h"

#define UNKNOWN_AUTHORITY "x509: certificate signed by unknown authority"

/* ---- parts of a text ---- */

/* Appends the common name in quotes, or the whole subject if there is none. */
static void write_name(buf_t *out, const X509 *certificate)
{
    buf_t name = {0};
    char whole[256];
    if (!tls_common_name(certificate, &name) &&
        X509_NAME_oneline(X509_get_subject_name(certificate), whole, sizeof whole)) {
        buf_text(&name, whole);
    }
    buf_go_quoted(out, buf_slice(&name));
    buf_deinit(&name);
}

/* Appends `x509: <summary>: it ` for the leaf, and `x509: <summary>: CA certificate "name" ` for the others. */
static void write_start(buf_t *out, const char *summary, const X509 *certificate, bool is_leaf)
{
    buf_printf(out, "x509: %s: %s", summary, is_leaf ? "it" : "CA certificate ");
    if (!is_leaf) {
        write_name(out, certificate);
    }
    buf_text(out, " ");
}

static void write_time(buf_t *out, const char *before, const ASN1_TIME *time)
{
    struct tm parts;
    if (ASN1_TIME_to_tm(time, &parts) == 1) {
        buf_printf(out, "%s %04d-%02d-%02dT%02d:%02d:%02dZ", before, parts.tm_year + 1900,
                   parts.tm_mon + 1, parts.tm_mday, parts.tm_hour, parts.tm_min, parts.tm_sec);
    }
}

static void write_unhandled_extension(buf_t *out, const X509 *certificate)
{
    char name[80] = "";
    for (int i = 0; !*name && i < X509_get_ext_count(certificate); i++) {
        X509_EXTENSION *extension = X509_get_ext(certificate, i);
        if (X509_EXTENSION_get_critical(extension) && !X509_supported_extension(extension)) {
            OBJ_obj2txt(name, sizeof name, X509_EXTENSION_get_object(extension), 0);
        }
    }
    buf_printf(out, "has the extension %s", name);
}

/* ---- name constraints ---- */

/* OpenSSL does not say which name it has refused, so this asks it about a certificate that has only this one. */
static bool violates(GENERAL_NAME *name, NAME_CONSTRAINTS *constraints)
{
    X509 *probe = X509_new();
    GENERAL_NAMES *names = sk_GENERAL_NAME_new_null();
    if (!probe || sk_GENERAL_NAME_push(names, name) <= 0) {
        abort(); /* out of memory, as in xmalloc */
    }
    (void)X509_add1_ext_i2d(probe, NID_subject_alt_name, names, 0, X509V3_ADD_DEFAULT);
    (void)X509_get_extension_flags(probe); /* parses the extension */
    bool is_refused = NAME_CONSTRAINTS_check(probe, constraints) != X509_V_OK;
    sk_GENERAL_NAME_free(names);
    X509_free(probe);
    return is_refused;
}

static void write_alternative_name(buf_t *out, GENERAL_NAME *name)
{
    BIO *bio = BIO_new(BIO_s_mem());
    char *text = NULL;
    long len = bio && GENERAL_NAME_print(bio, name) == 1 ? BIO_get_mem_data(bio, &text) : 0;
    buf_go_quoted(out, slice(text, (size_t)len));
    BIO_free(bio);
}

/* Appends the name at `depth` that a CA above it does not allow, and that CA. */
static void write_violation(buf_t *out, const STACK_OF(X509) * path, int depth)
{
    X509 *certificate = sk_X509_value(path, depth);
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
    bool is_found = false;
    for (int above = sk_X509_num(path) - 1; !is_found && above > depth; above--) {
        const X509 *ca = sk_X509_value(path, above);
        NAME_CONSTRAINTS *constraints = X509_get_ext_d2i(ca, NID_name_constraints, NULL, NULL);
        is_found = constraints && NAME_CONSTRAINTS_check(certificate, constraints) != X509_V_OK;
        int at = 0;
        while (is_found && at < sk_GENERAL_NAME_num(names) &&
               !violates(sk_GENERAL_NAME_value(names, at), constraints)) {
            at++;
        }
        if (is_found && at < sk_GENERAL_NAME_num(names)) {
            buf_text(out, "has the name ");
            write_alternative_name(out, sk_GENERAL_NAME_value(names, at));
        } else if (is_found) {
            buf_text(out, "has a subject");
        }
        if (is_found) {
            buf_text(out, ", which is refused by the name constraints of ");
            write_name(out, ca);
        }
        NAME_CONSTRAINTS_free(constraints);
    }
    GENERAL_NAMES_free(names);
}

/* ---- verdicts ---- */

/* Returns false if `error` is not about a rule that Go has too. */
static bool write_common_rule(buf_t *out, X509 *certificate, bool is_leaf, int error, int usage)
{
    switch (error) {
    case X509_V_ERR_CERT_NOT_YET_VALID:
    case X509_V_ERR_CERT_HAS_EXPIRED:
        write_start(out, "certificate has expired or is not yet valid", certificate, is_leaf);
        write_time(out, "is valid from", X509_get0_notBefore(certificate));
        write_time(out, " until", X509_get0_notAfter(certificate));
        return true;
    case X509_V_ERR_INVALID_CA:
        write_start(out, "certificate is not authorized to sign other certificates", certificate,
                    is_leaf);
        buf_text(out, X509_get_extension_flags(certificate) & EXFLAG_CA
                          ? "lacks keyCertSign in its keyUsage"
                          : "lacks CA:TRUE in its basicConstraints");
        return true;
    case X509_V_ERR_PATH_LENGTH_EXCEEDED:
        write_start(out, "too many intermediates for path length constraint", certificate, is_leaf);
        buf_printf(out, "allows %ld", X509_get_pathlen(certificate));
        return true;
    case X509_V_ERR_INVALID_PURPOSE:
        write_start(out, "certificate specifies an incompatible key usage", certificate, is_leaf);
        buf_printf(out,
                   X509_get_extended_key_usage(certificate) &
                           (usage == NID_server_auth ? XKU_SSL_SERVER : XKU_SSL_CLIENT)
                       ? "has a keyUsage or nsCertType that rules out %s"
                       : "lacks %s in its extendedKeyUsage",
                   OBJ_nid2sn(usage));
        return true;
    case X509_V_ERR_EE_KEY_TOO_SMALL:
    case X509_V_ERR_CA_KEY_TOO_SMALL:
        write_start(out, "key is too weak for OpenSSL's security level", certificate, is_leaf);
        buf_printf(out, "has a key of %d bits", EVP_PKEY_get_bits(X509_get0_pubkey(certificate)));
        return true;
    case X509_V_ERR_CA_MD_TOO_WEAK:
        write_start(out, "insecure or unsupported signature algorithm", certificate, is_leaf);
        buf_printf(out, "is signed with %s", OBJ_nid2ln(X509_get_signature_nid(certificate)));
        return true;
    case X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION:
        write_start(out, "unhandled critical extension", certificate, is_leaf);
        write_unhandled_extension(out, certificate);
        return true;
    default: return false;
    }
}

static void write_openssl_rule(buf_t *out, const STACK_OF(X509) * path, int depth, int error)
{
    const X509 *certificate = sk_X509_value(path, depth);
    switch (error) {
    case X509_V_ERR_PERMITTED_VIOLATION:
    case X509_V_ERR_EXCLUDED_VIOLATION:
    case X509_V_ERR_SUBTREE_MINMAX:
    case X509_V_ERR_UNSUPPORTED_CONSTRAINT_TYPE:
    case X509_V_ERR_UNSUPPORTED_CONSTRAINT_SYNTAX:
    case X509_V_ERR_UNSUPPORTED_NAME_SYNTAX:
        write_start(out,
                    "a root or intermediate certificate is not authorized to sign for this name",
                    certificate, depth == 0);
        write_violation(out, path, depth);
        break;
    case X509_V_ERR_ERROR_IN_CERT_NOT_BEFORE_FIELD:
    case X509_V_ERR_ERROR_IN_CERT_NOT_AFTER_FIELD:
        write_start(out, "malformed certificate", certificate, depth == 0);
        buf_text(out, "has a validity period that is not in UTC with seconds");
        break;
    default:
        write_start(out, "invalid certificate", certificate, depth == 0);
        buf_text(out, "is refused by OpenSSL");
    }
    buf_printf(out, " (%s)", X509_verify_cert_error_string(error));
}

/* The codes are chosen so that the other side gets an alert about its certificate, and not "decrypt error". */
tls_verdict_t tls_verdict_of_path(const STACK_OF(X509) * path, int depth, int error, int usage)
{
    tls_verdict_t self = {.code = X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY};
    buf_t text = {0};
    int last = sk_X509_num(path) - 1;
    depth = depth < last ? depth : last; /* the checks of RFC 3779 can point past the end */
    switch (error) {
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
    case X509_V_ERR_CERT_CHAIN_TOO_LONG:
    case X509_V_ERR_CERT_REJECTED: /* the system's store lists the CA in order to distrust it */
        self.cause = TLS_CAUSE_NO_ISSUER;
        buf_text(&text, UNKNOWN_AUTHORITY);
        break;
    case X509_V_ERR_CERT_SIGNATURE_FAILURE:
        self.cause = TLS_CAUSE_OTHER_ISSUER;
        buf_text(&text, UNKNOWN_AUTHORITY ": signed by a different CA with the same name, ");
        write_name(&text, sk_X509_value(path, depth < last ? depth + 1 : last));
        break;
    default:
        if (write_common_rule(&text, sk_X509_value(path, depth), depth == 0, error, usage)) {
            self = (tls_verdict_t){.code = error, .cause = TLS_CAUSE_COMMON_RULE};
        } else {
            self =
                (tls_verdict_t){.code = X509_V_ERR_CERT_REJECTED, .cause = TLS_CAUSE_OPENSSL_RULE};
            write_openssl_rule(&text, path, depth, error);
        }
    }
    self.text = buf_take_text(&text);
    return self;
}

/* Returns the name of the first extension that OpenSSL knows, but cannot parse or finds twice; or NULL. */
static const char *find_unreadable_extension(const X509 *certificate)
{
    for (int i = 0; i < X509_get_ext_count(certificate); i++) {
        X509_EXTENSION *extension = X509_get_ext(certificate, i);
        const X509V3_EXT_METHOD *method = X509V3_EXT_get(extension);
        if (!method || !method->it) {
            continue;
        }
        void *value = X509_get_ext_d2i(certificate, method->ext_nid, NULL, NULL);
        if (!value) {
            return OBJ_nid2sn(method->ext_nid);
        }
        ASN1_item_free(value, ASN1_ITEM_ptr(method->it));
    }
    return NULL;
}

tls_verdict_t tls_verdict_of_malformed(const X509 *certificate, bool is_leaf)
{
    const char *extension = find_unreadable_extension(certificate);
    buf_t text = {0};
    write_start(&text, "malformed certificate", certificate, is_leaf);
    if (extension) {
        buf_printf(&text, "has an invalid %s extension", extension);
    } else {
        buf_text(&text, "has an invalid extension, such as an empty keyUsage");
    }
    return (tls_verdict_t){.code = X509_V_ERR_CERT_REJECTED,
                           .text = buf_take_text(&text),
                           .cause = TLS_CAUSE_OPENSSL_RULE};
}

tls_verdict_t tls_verdict_of_long_search(void)
{
    return (tls_verdict_t){
        .code = X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY,
        .text = xstrdup("x509: signature check attempts limit reached while verifying certificate "
                        "chain"),
        .cause = TLS_CAUSE_LONG_SEARCH};
}
