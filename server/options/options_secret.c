/* The flag --secret, the flags that need it, and the defaults that a secret changes. */
#include <errno.h>
#include <stdlib.h>

#include "base/text/go_quote.h"
#include "base/text/host_port.h"
#include "base/xalloc.h"
#include "net/hosts.h"
#include "server/options/founders.h"
#include "server/options/options_steps.h"

/* Keeps the certificate below the 64 KiB that Go's clients accept in a handshake. */
enum { EXTRA_NAMES_MAX = 64 };

static char *read_secret(const char *path, options_read_t read_file, credentials_file_t *secret)
{
    buf_t content = {0};
    char *why = read_file(path, &content);
    why = why ? why : credentials_file_parse(buf_slice(&content), secret);
    buf_wipe(&content);
    if (!why && !secret->cluster.ca_key) {
        why = xstrdup("the file has a client's credentials, but a member needs the cluster.secret "
                      "that `quoralutl init` created");
    }
    const char *remedy =
        why && strstr(why, strerror(EACCES))
            ? "; give the file to the server's user, in the container image with `chown 2379`"
            : "";
    char *error = why ? xasprintf("--secret: %s: %s%s", path, why, remedy) : NULL;
    free(why);
    return error;
}

static char *read_extra_names(const char *list, options_t *self)
{
    buf_t names = {0};
    char *error = NULL;
    for (size_t count = 0; *list && !error; count++) {
        size_t len = strcspn(list, ",");
        slice_t trimmed = slice_trim(slice(list, len), " \t\r\n");
        char *name = xstrndup(trimmed.data, trimmed.len);
        if (count == EXTRA_NAMES_MAX) {
            error = xasprintf("--extra-names has more than %d names", EXTRA_NAMES_MAX);
        } else if (!hosts_is_valid(strncmp(name, "*.", 2) == 0 ? name + 2 : name)) {
            char *quoted = quoted_as_typed(name);
            error = xasprintf("--extra-names: %s is neither a DNS name nor an IP address", quoted);
            free(quoted);
        }
        buf_printf(&names, "%s%s", count ? "," : "", name);
        free(name);
        list += len + (list[len] == ',');
    }
    self->extra_names = buf_take_text(&names);
    return error;
}

/* Names all conflicting flags at once, because a cluster that has had certificates has about ten. */
static char *check_conflicts(const flag_set_t *flags)
{
    static const flag_t replaced[] = {FLAG_CERT_FILE,
                                      FLAG_KEY_FILE,
                                      FLAG_TRUSTED_CA_FILE,
                                      FLAG_CLIENT_CRL_FILE,
                                      FLAG_CLIENT_HOSTNAME,
                                      FLAG_CLIENT_ALLOWED_CN,
                                      FLAG_AUTO_TLS,
                                      FLAG_PEER_CERT_FILE,
                                      FLAG_PEER_KEY_FILE,
                                      FLAG_PEER_CLIENT_CERT,
                                      FLAG_PEER_CLIENT_KEY,
                                      FLAG_PEER_CA_FILE,
                                      FLAG_PEER_CRL_FILE,
                                      FLAG_PEER_ALLOWED_CN,
                                      FLAG_PEER_HOSTNAME,
                                      FLAG_PEER_AUTO_TLS,
                                      FLAG_PEER_CURVE_SECRET,
                                      FLAG_PEER_CURVE_ALLOWED,
                                      FLAG_NATIVE_CURVE_SECRET,
                                      FLAG_NATIVE_CURVE_ALLOWED};
    buf_t text = {0};
    for (size_t i = 0; i < sizeof replaced / sizeof *replaced; i++) {
        if (options_is_on(flags, replaced[i])) {
            buf_printf(&text, "%s --%s",
                       text.len ? "," : "--secret provides all certificates and keys: remove",
                       flag_info(replaced[i])->name);
        }
    }
    return text.len ? buf_take_text(&text) : NULL;
}

/* ---- URLs ---- */

/* Clients act on the scheme, so a URL that promises them a plain connection is an error. */
static char *check_client_urls(const flag_set_t *flags, flag_t flag)
{
    const urls_t *urls = &flags->values[flag].urls;
    for (size_t i = 0; i < urls->count; i++) {
        if (!url_is_encrypted(&urls->items[i])) {
            return xasprintf("--secret requires TLS, but --%s has %s: change the scheme to %s",
                             flag_info(flag)->name, urls->items[i].text,
                             url_is_unix(&urls->items[i]) ? "unixs" : "https");
        }
    }
    return NULL;
}

static char *check_peer_urls(const flag_set_t *flags, flag_t flag)
{
    const urls_t *urls = &flags->values[flag].urls;
    for (size_t i = 0; i < urls->count; i++) {
        if (url_is_unix(&urls->items[i])) {
            return xasprintf("--secret requires TCP between members, but --%s has %s",
                             flag_info(flag)->name, urls->items[i].text);
        }
    }
    return NULL;
}

char *options_with_https(const char *urls)
{
    buf_t text = {0};
    for (const char *at; (at = strcasestr(urls, "http://")) != NULL;
         urls = at + strlen("http://")) {
        buf_printf(&text, "%.*shttps://", (int)(at - urls), urls);
    }
    buf_text(&text, urls);
    return buf_take_text(&text);
}

/* Changes the value without changing whether the flag counts as given. Takes the text. */
static char *replace_value(flag_set_t *flags, flag_t flag, char *text)
{
    bool is_set = flags->values[flag].is_set;
    char *error = flag_set_put(flags, flag, text);
    flags->values[flag].is_set = is_set;
    free(text);
    return error;
}

static char *upgrade(flag_set_t *flags, flag_t flag)
{
    return replace_value(flags, flag, options_with_https(flags->values[flag].text));
}

/* A wildcard listener is advertised with the host of the peer URL, or else with the only host in the secret. With
 * --join, own_address replaces the result. */
static char *default_advertised(flag_set_t *flags, const options_t *self)
{
    const urls_t *peer = &flags->values[FLAG_ADVERTISE_PEER].urls;
    const urls_t *listeners = &flags->values[FLAG_LISTEN_CLIENT].urls;
    urls_t known = {0};
    buf_t list = {0};
    free(self->secret.endpoints ? urls_parse(&known, self->secret.endpoints) : NULL);
    const char *host = peer->count && strcmp(peer->items[0].host, "localhost") != 0
                           ? peer->items[0].host
                       : known.count == 1 ? known.items[0].host
                                          : "localhost";
    for (size_t i = 0; i < listeners->count; i++) {
        const url_t *url = &listeners->items[i];
        char *text = !url_is_unix(url) && url_host_is_any(url->host)
                         ? host_port_join(url->scheme, host, url->port)
                         : xstrdup(url->text);
        buf_printf(&list, "%s%s", i ? "," : "", text);
        free(text);
    }
    urls_deinit(&known);
    return replace_value(flags, FLAG_ADVERTISE_CLIENT, buf_take_text(&list));
}

/* Members use TLS whatever the scheme of a peer URL. Without --join, the advertised peer URLs stay as they are, because
 * the member and cluster IDs are derived from their text. */
static char *prepare_urls(flag_set_t *flags, const options_t *self)
{
    options_set_default(flags, FLAG_LISTEN_CLIENT, "https://0.0.0.0:2379");
    char *error = check_client_urls(flags, FLAG_LISTEN_CLIENT);
    error = error ? error : check_client_urls(flags, FLAG_LISTEN_CLIENT_HTTP);
    error = error ? error : check_peer_urls(flags, FLAG_LISTEN_PEER);
    error = error ? error : check_peer_urls(flags, FLAG_ADVERTISE_PEER);
    error = error ? error : upgrade(flags, FLAG_LISTEN_PEER);
    if (!error && options_is_on(flags, FLAG_JOIN)) {
        error = upgrade(flags, FLAG_ADVERTISE_PEER);
    }
    if (!error && !options_has_advertised_client(flags, self)) {
        flag_set_reset(flags, FLAG_ADVERTISE_CLIENT);
        error = default_advertised(flags, self);
    }
    return error ? error : check_client_urls(flags, FLAG_ADVERTISE_CLIENT);
}

/* Each host would found its own cluster, and root.creds would write to any of them without an error. */
static void refuse_to_found_alone(const flag_set_t *flags, options_t *self)
{
    const char *endpoints = self->secret.endpoints;
    if (endpoints && strchr(endpoints, ',') && !options_is_on(flags, FLAG_JOIN) &&
        !options_is_on(flags, FLAG_DISCOVERY_SRV) &&
        !(flags->values[FLAG_INITIAL_CLUSTER].is_set &&
          *flags->values[FLAG_INITIAL_CLUSTER].text)) {
        options_refuse_new(
            self, xstrdup("the secret was created for several hosts, but this member would "
                          "form a cluster of its own: list the founders in --join, "
                          "even if it is the only one"));
    }
}

char *options_prepare_secret(flag_set_t *flags, options_read_t read_file, options_t *self)
{
    const flag_value_t *path = &flags->values[FLAG_SECRET];
    self->allows_passwords = options_is_on(flags, FLAG_PASSWORD_LOGIN);
    if (!path->is_set && self->allows_passwords) {
        return xstrdup("--allow-password-login requires --secret");
    }
    if (!path->is_set) {
        return options_is_on(flags, FLAG_EXTRA_NAMES) ? xstrdup("--extra-names requires --secret")
                                                      : NULL;
    }
    if (!*path->text) { /* an unset shell variable must not start an open member */
        return xstrdup("--secret is empty: give the path of the cluster secret");
    }
    self->secret_path = xstrdup(path->text);
    if (options_is_on(flags, FLAG_OPEN_JOIN)) {
        options_warn(self, FLAG_OPEN_JOIN, "has no effect with --secret; remove it");
        flag_set_reset(flags, FLAG_OPEN_JOIN);
    }
    if (!flag_has_value(flags, FLAG_CERT_VALIDITY, flag_info(FLAG_CERT_VALIDITY)->initial)) {
        options_warn(self, FLAG_CERT_VALIDITY, "has no effect with --secret; remove it");
    }
    char *error = check_conflicts(flags);
    error = error ? error : read_secret(path->text, read_file, &self->secret);
    error = error ? error : read_extra_names(flags->values[FLAG_EXTRA_NAMES].text, self);
    refuse_to_found_alone(flags, self);
    return error ? error : prepare_urls(flags, self);
}
