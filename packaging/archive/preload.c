/* preload: adapts the archive's libraries to a system that they were not built for. The launcher preloads it. It sets
 * no environment variables, because child processes would inherit them. */
#include <nss.h>
#include <openssl/crypto.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <stdbool.h>
#include <stdlib.h>
#include <unistd.h>

/* nsswitch.conf and openssl.cnf name modules that were built for the system's own libraries, and loading them into
 * another version can crash. `files` and `dns` are built into glibc. */
__attribute__((constructor)) static void ignore_system_modules(void)
{
    (void)__nss_configure_lookup("hosts", "files dns");
    (void)__nss_configure_lookup("passwd", "files");
    (void)__nss_configure_lookup("group", "files");
    (void)__nss_configure_lookup("initgroups", "files");
    (void)__nss_configure_lookup("services", "files");
    if (!getenv("OPENSSL_CONF")) {
        (void)OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, NULL);
    }
}

static const char *find_system_cas(void)
{
    static const char *const bundles[] = {
        "/etc/ssl/certs/ca-certificates.crt",                /* Debian, Alpine, Arch */
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* Fedora, RHEL */
        "/etc/ssl/ca-bundle.pem",                            /* SUSE */
        "/etc/ssl/cert.pem",
    };
    for (size_t i = 0; i < sizeof bundles / sizeof *bundles; i++) {
        if (access(bundles[i], R_OK) == 0) {
            return bundles[i];
        }
    }
    return NULL;
}

/* Replaces OpenSSL's function, which looks only where Debian keeps its CAs. Like that one, it ignores a bad file. */
int SSL_CTX_set_default_verify_paths(SSL_CTX *ctx)
{
    bool has_default = getenv("SSL_CERT_FILE") || access(X509_get_default_cert_file(), F_OK) == 0;
    const char *bundle = has_default ? NULL : find_system_cas();
    if (bundle && SSL_CTX_load_verify_file(ctx, bundle) != 1) {
        ERR_clear_error();
    }
    return X509_STORE_set_default_paths(SSL_CTX_get_cert_store(ctx));
}
