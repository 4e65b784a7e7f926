/* Checks the --peer-* TLS flags, as options_tls.c does for clients. */
#include <stdlib.h>
#include <string.h>

#include "base/text/go_quote.h"
#include "base/xalloc.h"
#include "server/options/options_steps.h"

typedef struct {
    const flag_set_t *flags;
    options_t *options;
} peer_check_t;

static const char *text_of(const peer_check_t *self, flag_t flag)
{
    return self->flags->values[flag].text;
}

static bool is_yes(const peer_check_t *self, flag_t flag)
{
    return self->flags->values[flag].yes;
}

/* ---- URLs ---- */

bool options_peers_use_tls(const flag_set_t *flags)
{
    return strcasestr(flags->values[FLAG_LISTEN_PEER].text, "https://") ||
           strcasestr(flags->values[FLAG_ADVERTISE_PEER].text, "https://") ||
           strcasestr(flags->values[FLAG_INITIAL_CLUSTER].text, "https://");
}

static void warn_of_url(const peer_check_t *self, const url_t *url, const char *text)
{
    options_note(self->options, LEVEL_WARN, text, LOG_FIELDS(log_text("peer-url", url->text)));
}

static char *check_urls(const peer_check_t *self)
{
    options_t *options = self->options;
    tls_options_t *tls = &options->peer_tls;
    const urls_t *urls = &options->listen_peer;
    bool has_files = *tls->certificate || *tls->key || tls->is_auto || options->secret_path;
    for (size_t i = 0; i < urls->count; i++) {
        tls->is_on |= url_is_encrypted(&urls->items[i]);
    }
    for (size_t i = 0; i < urls->count; i++) {
        const url_t *url = &urls->items[i];
        bool is_encrypted = url_is_encrypted(url);
        if (is_encrypted && url_is_unix(url)) {
            return xasprintf("--listen-peer-urls: %s: TLS between members requires an https:// URL",
                             url->text);
        }
        if (is_encrypted && options->peer_curve_secret_key) {
            return xasprintf("--peer-curve-secret-key requires http:// peer URLs, but %s uses TLS: "
                             "choose either CURVE or TLS",
                             url->text);
        }
        if (is_encrypted && !has_files) {
            return xasprintf("cannot listen on TLS for %s:%s: KeyFile and CertFile are not "
                             "presented (--peer-key-file, --peer-cert-file)",
                             url->host, url->port);
        }
        if (!tls->is_on && has_files) {
            warn_of_url(self, url,
                        "scheme is HTTP while key and cert files are present; ignoring key and "
                        "cert files");
        }
        if (!is_encrypted && is_yes(self, FLAG_PEER_CERT_AUTH)) {
            warn_of_url(self, url,
                        "scheme is HTTP while --peer-client-cert-auth is enabled; ignoring client "
                        "cert auth for this URL");
        }
    }
    return NULL;
}

/* ---- peer authentication ---- */

static char *refuse_both(const tls_options_t *tls)
{
    buf_t text = {0};
    buf_text(&text, "AllowedCNs and AllowedHostnames are mutually exclusive (cns=");
    buf_go_quoted_list(&text, tls->allowed_cns);
    buf_text(&text, ", hostnames=");
    buf_go_quoted_list(&text, tls->allowed_names);
    buf_text(&text, ") (--peer-cert-allowed-cn, --peer-cert-allowed-hostname)");
    return buf_take_text(&text);
}

/* Rejects a CRL or allow list that would never be consulted, because it would give a false sense of security. */
static char *check_members(const peer_check_t *self)
{
    static const flag_t checks[] = {FLAG_PEER_CA_FILE, FLAG_PEER_CERT_AUTH, FLAG_PEER_CRL_FILE,
                                    FLAG_PEER_ALLOWED_CN, FLAG_PEER_HOSTNAME};
    enum { LISTS = 2 }; /* the index of the first flag that needs verification */
    const tls_options_t *tls = &self->options->peer_tls;
    bool uses_tls = options_peers_use_tls(self->flags);
    for (size_t i = 0; i < sizeof checks / sizeof *checks; i++) {
        const char *name = flag_info(checks[i])->name;
        bool is_given = checks[i] == FLAG_PEER_CERT_AUTH ? is_yes(self, checks[i])
                                                         : *text_of(self, checks[i]) != '\0';
        if (is_given && !uses_tls) {
            options_warn(self->options, checks[i], "has no effect while all peer URLs are http");
            continue;
        }
        if (is_given && tls->is_auto) {
            return xasprintf("--%s and --peer-auto-tls are mutually exclusive: self-signed "
                             "certificates cannot be verified",
                             name);
        }
        if (is_given && i >= LISTS && !tls->verifies) {
            return xasprintf("--%s needs --peer-trusted-ca-file or --peer-client-cert-auth: "
                             "otherwise connecting members are not asked for a certificate",
                             name);
        }
    }
    return uses_tls && *tls->allowed_cns && *tls->allowed_names ? refuse_both(tls) : NULL;
}

static char *check_files(const peer_check_t *self)
{
    const tls_options_t *tls = &self->options->peer_tls;
    if (!*tls->certificate != !*tls->key) {
        return xasprintf("KeyFile and CertFile must both be present[key: %s, cert: %s] "
                         "(--peer-key-file, --peer-cert-file)",
                         tls->key, tls->certificate);
    }
    if (!*tls->client_certificate != !*tls->client_key) {
        return xasprintf("ClientKeyFile and ClientCertFile must both be present or both absent: "
                         "key: %s, cert: %s] (--peer-client-key-file, --peer-client-cert-file)",
                         tls->client_key, tls->client_certificate);
    }
    return tls->is_auto ? options_check_validity(tls) : NULL;
}

char *options_check_peer_tls(const flag_set_t *flags, options_t *options)
{
    tls_options_t *tls = &options->peer_tls;
    peer_check_t self = {.flags = flags, .options = options};
    bool has_files = *text_of(&self, FLAG_PEER_CERT_FILE) || *text_of(&self, FLAG_PEER_KEY_FILE);
    *tls = (tls_options_t){.certificate = xstrdup(text_of(&self, FLAG_PEER_CERT_FILE)),
                           .key = xstrdup(text_of(&self, FLAG_PEER_KEY_FILE)),
                           .client_certificate = xstrdup(text_of(&self, FLAG_PEER_CLIENT_CERT)),
                           .client_key = xstrdup(text_of(&self, FLAG_PEER_CLIENT_KEY)),
                           .ca = xstrdup(text_of(&self, FLAG_PEER_CA_FILE)),
                           .revoked = xstrdup(text_of(&self, FLAG_PEER_CRL_FILE)),
                           .allowed_names = xstrdup(text_of(&self, FLAG_PEER_HOSTNAME)),
                           .allowed_cns = xstrdup(text_of(&self, FLAG_PEER_ALLOWED_CN)),
                           .is_auto = is_yes(&self, FLAG_PEER_AUTO_TLS) && !has_files,
                           .verifies = options->secret_path || is_yes(&self, FLAG_PEER_CERT_AUTH) ||
                                       *text_of(&self, FLAG_PEER_CA_FILE),
                           .checks_origin =
                               !options->secret_path && !is_yes(&self, FLAG_PEER_SKIP_SAN),
                           .validity_years = options->client_tls.validity_years,
                           .version_min = options->client_tls.version_min,
                           .version_max = options->client_tls.version_max,
                           .cipher_suites = xstrdup(options->client_tls.cipher_suites)};
    if (is_yes(&self, FLAG_PEER_AUTO_TLS) && has_files) {
        options_note(options, LEVEL_WARN, "ignoring peer auto TLS since certs given", NULL);
    }
    char *error = check_files(&self);
    error = error ? error : check_urls(&self);
    return error ? error : check_members(&self);
}
