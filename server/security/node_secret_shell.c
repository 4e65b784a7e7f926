#include "server/security/node_secret_shell.h"

#include <ifaddrs.h>
#include <netdb.h>
#include <stdlib.h>
#include <time.h>
#include <zmq.h>

#include "base/text/utf8.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "net/hosts.h"
#include "net/pem/pem.h"
#include "net/tls/tls_key_hash.h"
#include "net/zmtp/curve_certificate.h"
#include "store/data_dir/data_dir_join.h"

/* A Kubernetes node can have an address for each service in its cluster. */
enum { INTERFACE_ADDRESSES_MAX = 32 };

static bool is_curve_pair(const char *public_key, const char *secret_key)
{
    char derived[CURVE_KEY_TEXT + 1] = "";
    return zmq_curve_public(derived, secret_key) == 0 && strcmp(derived, public_key) == 0;
}

static bool describe(slice_t certificate, credential_t *out)
{
    int64_t from_s = 0;
    int64_t until_s = 0;
    bool is_read = pem_read_validity(certificate, &from_s, &until_s);
    out->expires_s = (uint64_t)until_s;
    return is_read && tls_key_hash_of_pem(certificate, out->tls_key);
}

static char *sign(void *ca, slice_t user, slice_t request, uint64_t lifetime_s, buf_t *certificate,
                  credential_t *out)
{
    /* The key identifies the user. The name is only for people, so one that X.509 cannot hold is replaced. */
    bool fits = user.len > 0 && user.len <= TLS_COMMON_NAME_MAX && utf8_is_valid(user) &&
                !memchr(user.data, '\0', user.len);
    char *name = fits ? xstrndup(user.data, user.len) : xstrdup("Quoral client");
    int64_t until_s = time(NULL) + (int64_t)(lifetime_s < UINT32_MAX ? lifetime_s : UINT32_MAX);
    size_t start = certificate->len;
    const char *error = tls_ca_sign_request(ca, request, name, until_s, certificate);
    free(name);
    if (!error && !describe(slice_skip(buf_slice(certificate), start), out)) {
        error = "the signing request has an unusable key";
    }
    return error ? xstrdup(error) : NULL;
}

static bool load_credential(const tls_ca_t *ca, const char *certificate, const char *curve_key,
                            credential_t *out)
{
    return tls_ca_has_signed(ca, slice_str(certificate)) && describe(slice_str(certificate), out) &&
           curve_key_decode(slice_str(curve_key), out->curve_key);
}

/* Without these checks, a damaged built-in credential would replace all credentials in the cluster. */
static bool load_keys(node_secret_t *self, const credentials_file_t *file)
{
    cluster_secret_t *shared = self->shared = xmalloc(sizeof *shared);
    *shared = (cluster_secret_t){
        .built_in.is_built_in = true, .context = self->ca, .sign = sign, .unix_us = clock_unix_us};
    return load_credential(self->ca, file->certificate, file->curve_public_key,
                           &shared->built_in) &&
           load_credential(self->ca, file->cluster.root_certificate, file->cluster.root_curve_key,
                           &shared->first_root) &&
           is_curve_pair(file->curve_public_key, file->curve_secret_key) &&
           is_curve_pair(file->curve_server_key, file->cluster.curve_secret_key) &&
           curve_key_decode(slice_str(file->cluster.curve_secret_key), shared->curve_secret_key);
}

char *node_secret_init(node_secret_t *self, const options_t *options)
{
    const credentials_file_t *file = &options->secret;
    if (!options->secret_path) {
        return NULL;
    }
    if (!zmq_has("curve")) {
        return xstrdup("--secret requires a libzmq that was built with CURVE support");
    }
    char *why = tls_ca_new(slice_str(file->ca), slice_str(file->cluster.ca_key), &self->ca);
    if (!why && !load_keys(self, file)) {
        why = xstrdup("its keys do not belong together");
    }
    char *error =
        why ? xasprintf("--secret: %s is damaged; copy it again: %s", options->secret_path, why)
            : NULL;
    free(why);
    return error;
}

void node_secret_deinit(node_secret_t *self)
{
    if (self->shared) {
        explicit_bzero(self->shared, sizeof *self->shared);
    }
    free(self->shared);
    self->shared = NULL;
    tls_ca_destroy(&self->ca);
}

/* ---- the data directory ---- */

static bool authenticates_peers(const options_t *options)
{
    bool has_tls = *options->peer_tls.ca && !options->peer_tls.is_auto;
    for (size_t i = 0; i < options->listen_peer.count; i++) {
        has_tls = has_tls && url_is_encrypted(&options->listen_peer.items[i]);
    }
    return has_tls || options->peer_curve_secret_key;
}

/* The store cannot decide this: it may be damaged, or come from an open cluster's backup. */
char *node_secret_guard_data(const options_t *options, const data_dir_t *dir)
{
    bytes_t *note = NULL;
    char *error = NULL;
    if (data_dir_read_note(dir, NOTE_SECURED, &note, &error) != 0) {
        return error;
    }
    bool is_marked = note != NULL;
    bytes_unref(&note);
    if (options->secret_path && !is_marked) {
        return data_dir_save_note(dir, NOTE_SECURED, slice_str(""), &error) != 0 ? error : NULL;
    }
    if (options->secret_path || !is_marked || authenticates_peers(options)) {
        return NULL;
    }
    return xasprintf("this member was secured with --secret, which is now missing, so anyone "
                     "could read and change its data through the peer port. Set --secret again, "
                     "or use peer TLS (--peer-trusted-ca-file and only https listen URLs) or peer "
                     "CURVE. To run it unprotected, delete %s/member/SECURED",
                     options->data_dir);
}

/* ---- names ---- */

/* In `list`, a comma precedes and follows each host. Names in certificates have no trailing dot. */
static void add_name(buf_t *list, slice_t name)
{
    name = slice_trim(name, ".");
    char *item = xasprintf(",%.*s,", (int)name.len, (const char *)name.data);
    if (!memmem(list->data, list->len, item, strlen(item))) {
        buf_text(list, item + 1);
    }
    free(item);
}

static void add_host(buf_t *list, const char *host)
{
    if (hosts_is_valid(host)) {
        add_name(list, slice_str(host));
    }
}

static void add_urls(buf_t *list, const urls_t *urls)
{
    for (size_t i = 0; i < urls->count; i++) {
        if (!url_is_unix(&urls->items[i])) {
            add_host(list, urls->items[i].host);
        }
    }
}

/* Adds nothing in a sandbox that forbids netlink. */
static void add_interfaces(buf_t *list)
{
    struct ifaddrs *interfaces = NULL;
    if (getifaddrs(&interfaces) != 0) {
        return;
    }
    size_t count = 0;
    for (const struct ifaddrs *item = interfaces; item && count < INTERFACE_ADDRESSES_MAX;
         item = item->ifa_next) {
        char host[NI_MAXHOST];
        int family = item->ifa_addr ? item->ifa_addr->sa_family : AF_UNSPEC;
        socklen_t len =
            family == AF_INET ? sizeof(struct sockaddr_in) : sizeof(struct sockaddr_in6);
        if ((family == AF_INET || family == AF_INET6) &&
            getnameinfo(item->ifa_addr, len, host, sizeof host, NULL, 0, NI_NUMERICHOST) == 0) {
            add_host(list, host);
            count++;
        }
    }
    freeifaddrs(interfaces);
}

char *node_secret_hosts(const options_t *options)
{
    buf_t list = {0};
    urls_t endpoints = {0};
    buf_text(&list, "," TLS_MEMBER_HOST ",localhost,127.0.0.1,::1,");
    add_host(&list, options->name);
    add_host(&list, options->host_name);
    free(options->secret.endpoints ? urls_parse(&endpoints, options->secret.endpoints) : NULL);
    const urls_t *const sources[] = {&options->advertise_client,
                                     &options->advertise_peer,
                                     &options->listen_client,
                                     &options->listen_client_http,
                                     &options->listen_metrics,
                                     &options->join.founders,
                                     &endpoints};
    for (size_t i = 0; i < sizeof sources / sizeof(const urls_t *); i++) {
        add_urls(&list, sources[i]);
    }
    urls_deinit(&endpoints);
    add_interfaces(&list);
    for (const char *rest = options->extra_names; *rest;) {
        size_t len = strcspn(rest, ",");
        add_name(&list, slice(rest, len));
        rest += len + (rest[len] == ',');
    }
    char *hosts = xstrndup(list.data + 1, list.len - 2);
    buf_deinit(&list);
    return hosts;
}
