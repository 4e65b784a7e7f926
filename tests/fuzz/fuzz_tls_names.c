/* The names in a certificate. The input is a pattern and a host separated by a newline, and also a certificate in DER.
 * Only a wildcard matches another name, and then just one label of it. A certificate on its own is accepted only if it
 * is trusted, and a refusal is one line. */
#include <assert.h>
#include <ctype.h>
#include <openssl/err.h>
#include <stdlib.h>

#include "net/tls/tls_certificate.h"
#include "net/tls/tls_chain.h"
#include "net/tls/tls_names.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

static void check_names(slice_t pattern, slice_t host)
{
    uint8_t address[16];
    (void)tls_name_parse_ip(host, address);
    if (!tls_name_matches_host(pattern, host)) {
        return;
    }
    if (slice_starts_with(pattern, slice_str("*."))) {
        pattern = slice_skip(pattern, 2);
        (void)slice_take_until(&host, '.');
    }
    assert(host.len == pattern.len ||
           (host.len == pattern.len + 1 && host.data[pattern.len] == '.'));
    for (size_t i = 0; i < pattern.len; i++) {
        assert(tolower(pattern.data[i]) == tolower(host.data[i]));
    }
}

static void check_chain(X509 *certificate, bool is_trusted)
{
    X509_STORE *trusted = X509_STORE_new();
    STACK_OF(X509) *sent = sk_X509_new_null();
    tls_chain_prepare(trusted);
    if (is_trusted) {
        (void)X509_STORE_add_cert(trusted, certificate);
    }
    sk_X509_push(sent, certificate);
    tls_verdict_t verdict = tls_chain_verify(
        trusted, sent, (tls_chain_cfg_t){.usage = NID_server_auth, .ignores_dates = true});
    assert(verdict.text ? verdict.code != X509_V_OK && !strchr(verdict.text, '\n') : is_trusted);
    free(verdict.text);
    sk_X509_free(sent);
    X509_STORE_free(trusted);
}

static void check_certificate(const uint8_t *der, size_t len)
{
    X509 *certificate = d2i_X509(NULL, &der, (long)len);
    if (certificate) {
        (void)tls_certificate_matches_host(certificate, "a.test");
        (void)tls_certificate_matches_host(certificate, "127.0.0.1");
        tls_certificate_add_signing_usage(certificate);
        check_chain(certificate, false);
        check_chain(certificate, true);
    }
    X509_free(certificate);
    ERR_clear_error();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    const uint8_t *newline = len ? memchr(data, '\n', len) : NULL;
    size_t first_len = newline ? (size_t)(newline - data) : len;
    check_names(slice(data, first_len),
                slice_skip(slice(data, len), first_len + (newline != NULL)));
    if (len > 0) {
        check_certificate(data, len);
    }
    return 0;
}
