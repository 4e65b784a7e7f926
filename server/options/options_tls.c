/* Checks the TLS flags for clients, with etcd's error texts where etcd has the same check. The files are read later, at
 * startup (server/security/node_tls_shell.h). */
#include <stdlib.h>
#include <string.h>

#include "base/text/go_quote.h"
#include "base/xalloc.h"
#include "server/options/options_steps.h"

enum { VALIDITY_YEARS_MAX = 1000 };

/* The names that Go accepts, and etcd's two shorter aliases. */
static const char *const suites[] = {
    "TLS_AES_128_GCM_SHA256",
    "TLS_AES_256_GCM_SHA384",
    "TLS_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_RSA_WITH_RC4_128_SHA",
};

static bool is_suite(slice_t name)
{
    for (size_t i = 0; i < sizeof suites / sizeof *suites; i++) {
        if (slice_equal(name, slice_str(suites[i]))) {
            return true;
        }
    }
    return false;
}

static char *check_suites(const char *list)
{
    while (*list) {
        size_t len = strcspn(list, ",");
        if (!is_suite(slice(list, len))) {
            char *name = xstrndup(list, len);
            char *quoted = quoted_as_typed(name);
            char *error = xasprintf("--cipher-suites: unexpected TLS cipher suite %s", quoted);
            free(quoted);
            free(name);
            return error;
        }
        list += len + (list[len] == ',');
    }
    return NULL;
}

/* Sets *version to 12 or 13, or to 0 if the flag is empty. */
static char *take_version(const flag_set_t *flags, flag_t flag, int *version)
{
    const char *text = flags->values[flag].text;
    *version = strcmp(text, "TLS1.2") == 0 ? 12 : strcmp(text, "TLS1.3") == 0 ? 13 : 0;
    if (*version != 0 || *text == '\0') {
        return NULL;
    }
    char *quoted = quoted_as_typed(text);
    char *error = xasprintf("--%s: unexpected TLS version %s (must be one of: TLS1.2, TLS1.3)",
                            flag_info(flag)->name, quoted);
    free(quoted);
    return error;
}

/* ---- versions and cipher suites ---- */

static char *check_versions_and_suites(const flag_set_t *flags, tls_options_t *self)
{
    const char *list = flags->values[FLAG_CIPHER_SUITES].text;
    int min = 0;
    int max = 0;
    char *error = take_version(flags, FLAG_TLS_MIN, &min);
    if (!error) {
        error = take_version(flags, FLAG_TLS_MAX, &max);
    }
    if (!error && max != 0 && min > max) {
        error = xasprintf("min version (%s) is greater than max version (%s) (--tls-min-version, "
                          "--tls-max-version)",
                          flags->values[FLAG_TLS_MIN].text, flags->values[FLAG_TLS_MAX].text);
    }
    if (!error && min == 13 && *list) {
        error = xstrdup("cipher suites cannot be configured when only TLS1.3 is enabled "
                        "(--cipher-suites, --tls-min-version)");
    }
    self->version_min = min;
    self->version_max = max;
    self->cipher_suites = xstrdup(list);
    return error ? error : check_suites(list);
}

/* ---- URLs ---- */

typedef struct {
    const flag_set_t *flags;
    options_t *options;
    bool has_files; /* --cert-file or --key-file is set */
} tls_check_t;

static const char *text_of(const tls_check_t *self, flag_t flag)
{
    return self->flags->values[flag].text;
}

static void warn_of_url(const tls_check_t *self, const url_t *url, const char *text)
{
    options_note(self->options, LEVEL_WARN, text, LOG_FIELDS(log_text("client-url", url->text)));
}

static char *check_urls(const tls_check_t *self, const urls_t *urls, bool is_for_metrics)
{
    tls_options_t *tls = &self->options->client_tls;
    bool uses_files = false;
    for (size_t i = 0; i < urls->count; i++) {
        uses_files |= url_is_encrypted(&urls->items[i]);
    }
    for (size_t i = 0; i < urls->count; i++) {
        const url_t *url = &urls->items[i];
        bool is_encrypted = url_is_encrypted(url);
        tls->is_on |= is_encrypted;
        if (is_encrypted && !self->has_files && !tls->is_auto && !self->options->secret_path) {
            return is_for_metrics
                       ? xstrdup("client TLS key/cert (--cert-file, --key-file) must be provided "
                                 "for metrics secure url")
                       : xasprintf("TLS key/cert (--cert-file, --key-file) must be provided for "
                                   "client url %s with HTTPS scheme",
                                   url->text);
        }
        if (!uses_files && !is_for_metrics && self->has_files) {
            warn_of_url(self, url,
                        "scheme is http or unix while key and cert files are present; ignoring key "
                        "and cert files");
        }
        if (!is_encrypted && !is_for_metrics && self->flags->values[FLAG_CLIENT_CERT_AUTH].yes) {
            warn_of_url(self, url,
                        "scheme is http or unix while --client-cert-auth is enabled; ignoring "
                        "client cert auth for this URL");
        }
    }
    return NULL;
}

/* ---- client authentication ---- */

/* Rejects a CRL or allow list that would never be consulted, because it would give a false sense of security. */
static char *check_clients(const tls_check_t *self)
{
    static const flag_t lists[] = {FLAG_CLIENT_CRL_FILE, FLAG_CLIENT_HOSTNAME,
                                   FLAG_CLIENT_ALLOWED_CN};
    tls_options_t *tls = &self->options->client_tls;
    tls->verifies = self->options->secret_path || self->flags->values[FLAG_CLIENT_CERT_AUTH].yes ||
                    *text_of(self, FLAG_TRUSTED_CA_FILE);
    for (size_t i = 0; i < sizeof lists / sizeof *lists && !tls->verifies; i++) {
        if (*text_of(self, lists[i])) {
            return xasprintf("--%s needs --trusted-ca-file or --client-cert-auth: otherwise "
                             "clients are not asked for a certificate",
                             flag_info(lists[i])->name);
        }
    }
    return NULL;
}

char *options_check_validity(const tls_options_t *self)
{
    if (self->validity_years == 0) {
        return xstrdup("selfSignedCertValidity is invalid,it should be greater than 0 "
                       "(--self-signed-cert-validity)");
    }
    return NULL;
}

static char *check_files(const tls_check_t *self)
{
    const tls_options_t *tls = &self->options->client_tls;
    const char *client_key = text_of(self, FLAG_CLIENT_KEY_FILE);
    const char *client_certificate = text_of(self, FLAG_CLIENT_CERT_FILE);
    if (!tls->is_auto && !self->options->secret_path && (!*tls->certificate || !*tls->key)) {
        return xasprintf("KeyFile and CertFile must both be present[key: %s, cert: %s] "
                         "(--key-file, --cert-file)",
                         tls->key, tls->certificate);
    }
    if (!*client_key != !*client_certificate) {
        return xasprintf("ClientKeyFile and ClientCertFile must both be present or both absent: "
                         "key: %s, cert: %s] (--client-key-file, --client-cert-file)",
                         client_key, client_certificate);
    }
    return tls->is_auto ? options_check_validity(tls) : NULL;
}

static void warn_of_unused_flags(const tls_check_t *self)
{
    static const flag_t tuning[] = {
        FLAG_TRUSTED_CA_FILE,   FLAG_CLIENT_CRL_FILE, FLAG_CLIENT_HOSTNAME,
        FLAG_CLIENT_ALLOWED_CN, FLAG_AUTO_TLS,        FLAG_CERT_VALIDITY,
        FLAG_CIPHER_SUITES,     FLAG_TLS_MIN,         FLAG_TLS_MAX};
    enum { CLIENT_ONLY_FLAGS = 5 }; /* the remaining flags also apply to peers */
    size_t count =
        self->options->peer_tls.is_on ? CLIENT_ONLY_FLAGS : sizeof tuning / sizeof *tuning;
    for (size_t i = 0; i < count; i++) {
        bool is_meant = tuning[i] != FLAG_AUTO_TLS || self->flags->values[FLAG_AUTO_TLS].yes;
        if (self->flags->values[tuning[i]].is_set && is_meant) {
            char *text = xasprintf("--%s has no effect: TLS is off", flag_info(tuning[i])->name);
            options_note(self->options, LEVEL_WARN, text, NULL);
            free(text);
        }
    }
}

char *options_check_tls(const flag_set_t *flags, options_t *options)
{
    tls_options_t *tls = &options->client_tls;
    tls_check_t self = {.flags = flags, .options = options};
    tls->certificate = xstrdup(text_of(&self, FLAG_CERT_FILE));
    tls->key = xstrdup(text_of(&self, FLAG_KEY_FILE));
    tls->ca = xstrdup(text_of(&self, FLAG_TRUSTED_CA_FILE));
    tls->revoked = xstrdup(text_of(&self, FLAG_CLIENT_CRL_FILE));
    tls->allowed_names = xstrdup(text_of(&self, FLAG_CLIENT_HOSTNAME));
    tls->allowed_cns = xstrdup(text_of(&self, FLAG_CLIENT_ALLOWED_CN));
    tls->validity_years = options_at_most(flags, FLAG_CERT_VALIDITY, VALIDITY_YEARS_MAX, options);
    if (tls->validity_years == 0 && options->file) {
        tls->validity_years = 1; /* in etcd's file, 0 means the default */
    }
    self.has_files = *tls->certificate || *tls->key;
    tls->is_auto = flags->values[FLAG_AUTO_TLS].yes && !self.has_files;
    if (flags->values[FLAG_AUTO_TLS].yes && self.has_files) {
        options_note(options, LEVEL_WARN, "ignoring client auto TLS since certs given", NULL);
    }
    char *error = check_versions_and_suites(flags, tls);
    error = error ? error : options_check_peer_tls(flags, options);
    error = error ? error : check_urls(&self, &options->listen_client, false);
    error = error ? error : check_urls(&self, &options->listen_client_http, false);
    error = error ? error : check_urls(&self, &options->listen_metrics, true);
    if (!error && !tls->is_on) {
        warn_of_unused_flags(&self);
        return NULL;
    }
    error = error ? error : check_files(&self);
    return error ? error : check_clients(&self);
}

void options_deinit_tls(tls_options_t *self)
{
    free(self->certificate);
    free(self->key);
    free(self->ca);
    free(self->revoked);
    free(self->allowed_names);
    free(self->client_certificate);
    free(self->client_key);
    free(self->allowed_cns);
    free(self->cipher_suites);
}
