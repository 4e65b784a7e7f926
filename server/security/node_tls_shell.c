#include "server/security/node_tls_shell.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "net/tls/tls_issue.h"
#include "server/security/node_secret_shell.h"

static void warn_with(log_t *log, const char *text, const char *name, const char *value)
{
    log_write(log, LEVEL_WARN, LOG_HERE, text, LOG_FIELDS(log_text(name, value)));
}

static void warn_of(log_t *log, const char *text, const char *path)
{
    warn_with(log, text, "path", path);
}

/* ---- self-signed certificates ---- */

/* The client or the peer endpoint, for which a certificate may be generated. */
typedef struct {
    const tls_options_t *tls;
    const char *flag;      /* the flag that enables generation */
    const char *fixtures;  /* the subdirectory of fixtures/ that holds the files */
    const char *others;    /* "clients" or "other members", for messages */
    const urls_t *urls[2]; /* the server's URLs, whose hosts the certificate names */
} tls_endpoint_t;

static char *file_error(const tls_endpoint_t *endpoint, const char *what, const char *path)
{
    return xasprintf("--%s: cannot %s %s: %s", endpoint->flag, what, path, strerror(errno));
}

static char *make_dir(const tls_endpoint_t *endpoint, const char *path)
{
    return mkdir(path, S_IRWXU) < 0 && errno != EEXIST ? file_error(endpoint, "make", path) : NULL;
}

/* Writes the file atomically, because a partial key would make every later start fail. */
static char *write_file(const tls_endpoint_t *endpoint, const char *path, slice_t text, mode_t mode)
{
    char *temporary = xasprintf("%s.new", path);
    int fd = open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, mode);
    bool is_written = fd >= 0 && write(fd, text.data, text.len) == (ssize_t)text.len;
    is_written = is_written && fsync(fd) == 0 && rename(temporary, path) == 0;
    char *error = is_written ? NULL : file_error(endpoint, "write", path);
    if (fd >= 0) {
        close(fd);
    }
    free(temporary);
    return error;
}

static char *list_hosts(const tls_endpoint_t *endpoint)
{
    buf_t hosts = {0};
    for (size_t i = 0; i < 2 && endpoint->urls[i]; i++) {
        for (size_t k = 0; k < endpoint->urls[i]->count; k++) {
            const url_t *url = &endpoint->urls[i]->items[k];
            if (!url_is_unix(url) && *url->host) {
                buf_printf(&hosts, "%s%s", hosts.len ? "," : "", url->host);
            }
        }
    }
    return buf_take_text(&hosts);
}

static char *make_pair(const tls_endpoint_t *endpoint, log_t *log, const char *certificate_path,
                       const char *key_path)
{
    buf_t certificate = {0};
    buf_t key = {0};
    char *hosts = list_hosts(endpoint);
    tls_self_signed(hosts, (unsigned)endpoint->tls->validity_years, &certificate, &key);
    char *error = write_file(endpoint, key_path, buf_slice(&key), S_IRUSR | S_IWUSR);
    if (!error) {
        error = write_file(endpoint, certificate_path, buf_slice(&certificate),
                           S_IRUSR | S_IWUSR | S_IRGRP | S_IROTH);
    }
    if (!error) {
        char *text = xasprintf("generated a self-signed certificate, which %s cannot verify",
                               endpoint->others);
        warn_of(log, text, certificate_path);
        free(text);
    }
    buf_wipe(&key);
    buf_deinit(&certificate);
    free(hosts);
    return error;
}

/* Returns the paths of the certificate and key, and generates both if one is missing. The paths are etcd's, so a data
 * directory that was migrated from etcd keeps its certificates. */
static char *find_pair(const tls_endpoint_t *endpoint, const char *data_dir, log_t *log,
                       char **certificate_p, char **key_p)
{
    char *fixtures = xasprintf("%s/fixtures", data_dir);
    char *dir = xasprintf("%s/%s", fixtures, endpoint->fixtures);
    *certificate_p = xasprintf("%s/cert.pem", dir);
    *key_p = xasprintf("%s/key.pem", dir);
    char *error = make_dir(endpoint, fixtures);
    error = error ? error : make_dir(endpoint, dir);
    if (!error && (access(*certificate_p, F_OK) < 0 || access(*key_p, F_OK) < 0)) {
        error = make_pair(endpoint, log, *certificate_p, *key_p);
    }
    free(dir);
    free(fixtures);
    return error;
}

/* ---- loading ---- */

static void warn_of_mode(log_t *log, const char *path)
{
    struct stat info;
    if (stat(path, &info) == 0 && (info.st_mode & S_IROTH)) {
        warn_of(log, "a secret key file is readable by all users on this machine", path);
    }
}

static tls_cfg_t cfg_of(const tls_options_t *tls, bool is_server)
{
    return (tls_cfg_t){.is_server = is_server,
                       .verifies = is_server ? tls->verifies : !tls->is_auto,
                       .allowed_names = tls->allowed_names,
                       .allowed_cns = tls->allowed_cns,
                       .version_min = tls->version_min,
                       .version_max = tls->version_max,
                       .cipher_suites = tls->cipher_suites};
}

static const tls_paths_t client_flags = {.certificate_flag = "cert-file",
                                         .key_flag = "key-file",
                                         .ca_flag = "trusted-ca-file",
                                         .revoked_flag = "client-crl-file"};
static const tls_paths_t peer_flags = {.certificate_flag = "peer-cert-file",
                                       .key_flag = "peer-key-file",
                                       .ca_flag = "peer-trusted-ca-file",
                                       .revoked_flag = "peer-crl-file"};

/* `certificate` and `key` are the files that the server has generated, or NULL. */
static tls_paths_t paths_of(const tls_options_t *tls, const tls_paths_t *flags,
                            const char *certificate, const char *key)
{
    tls_paths_t paths = *flags;
    paths.certificate = certificate ? certificate : tls->certificate;
    paths.key = key ? key : tls->key;
    paths.ca = tls->ca;
    paths.revoked = tls->revoked;
    if (certificate) {
        paths.certificate_flag = paths.key_flag = NULL;
    }
    return paths;
}

/* Logs damaged PEM blocks, unless `reported` has the same damage. Both sets of files may be NULL. */
static void warn_of_damage(log_t *log, const tls_files_t *files, const tls_files_t *reported)
{
    char *damage = files ? tls_files_damage(files) : NULL;
    char *known = reported ? tls_files_damage(reported) : NULL;
    if (damage && (!known || strcmp(damage, known) != 0)) {
        warn_with(log, "skipped damaged PEM data in a TLS file", "error", damage);
    }
    free(known);
    free(damage);
}

/* A member that the others refuse would only log failed handshakes, after it has upgraded its data. */
static char *check_own_chain(const tls_files_t *files, const tls_paths_t *paths)
{
    char *reason =
        paths->certificate_flag ? tls_context_check_own_chain(tls_files_context(files)) : NULL;
    char *error = reason ? xasprintf("--%s=%s: members and quoralctl would refuse this certificate "
                                     "chain, so reissue it: %s",
                                     paths->certificate_flag, paths->certificate, reason)
                         : NULL;
    free(reason);
    return error;
}

static char *open_server(const tls_options_t *tls, tls_paths_t paths, log_t *log,
                         tls_files_t **files_p)
{
    char *error = NULL;
    tls_cfg_t cfg = cfg_of(tls, true);
    *files_p = tls_files_new(&paths, &cfg, &error);
    warn_of_mode(log, paths.key);
    warn_of_damage(log, *files_p, NULL);
    return error ? error : check_own_chain(*files_p, &paths);
}

char *node_tls_open(const options_t *options, log_t *log, tls_files_t **files_p)
{
    const tls_options_t *tls = &options->client_tls;
    const tls_endpoint_t endpoint = {
        .tls = tls,
        .flag = "auto-tls",
        .fixtures = "client",
        .others = "clients",
        .urls = {&options->listen_client, &options->listen_client_http}};
    char *certificate = NULL;
    char *key = NULL;
    if (!tls->is_on || options->secret_path) {
        return NULL;
    }
    char *error =
        tls->is_auto ? find_pair(&endpoint, options->data_dir, log, &certificate, &key) : NULL;
    error = error ? error
                  : open_server(tls, paths_of(tls, &client_flags, certificate, key), log, files_p);
    free(certificate);
    free(key);
    return error;
}

/* ---- certificates from the cluster secret ---- */

static char *issue(const options_t *options, const tls_ca_t *ca, tls_cfg_t cfg, const char *hosts,
                   tls_files_t **files_p)
{
    char *error = NULL;
    cfg.ca = (tls_file_t){.bytes = slice_str(options->secret.ca), .path = options->secret_path};
    cfg.is_strict = true;
    *files_p = tls_files_new(&(tls_paths_t){.issuer = ca, .hosts = hosts}, &cfg, &error);
    return error;
}

char *node_tls_issue(const options_t *options, const tls_ca_t *ca, log_t *log,
                     tls_files_t **files_p)
{
    char *hosts = node_secret_hosts(options);
    tls_cfg_t cfg = cfg_of(&options->client_tls, true);
    /* Each request checks the credential's expiry, and fails with a clear error. After a failed handshake, clientv3
     * would retry in silence. */
    cfg.accepts_expired = true;
    cfg.allows_anonymous = options->allows_passwords;
    char *error = issue(options, ca, cfg, hosts, files_p);
    if (!error) {
        log_write(log, LEVEL_INFO, LOG_HERE, "issued this member's certificate",
                  LOG_FIELDS(log_text("names", hosts)));
    }
    warn_of_mode(log, options->secret_path);
    free(hosts);
    return error;
}

/* The CA also signs the certificates of clients, but those have no host names. */
static char *issue_for_peers(const options_t *options, const tls_ca_t *ca, bool is_server,
                             tls_files_t **files_p)
{
    tls_cfg_t cfg = cfg_of(&options->peer_tls, is_server);
    cfg.allowed_names = TLS_MEMBER_HOST;
    return issue(options, ca, cfg, TLS_MEMBER_HOST, files_p);
}

/* ---- peers ---- */

/* Loads the files for outgoing peer connections: the client certificate, and the CA that verifies the other member. */
static char *open_client(const tls_options_t *tls, tls_paths_t paths, tls_files_t **files_p)
{
    char *error = NULL;
    tls_cfg_t cfg = cfg_of(tls, false);
    if (*tls->client_certificate) {
        paths.certificate = tls->client_certificate;
        paths.key = tls->client_key;
        paths.certificate_flag = "peer-client-cert-file";
        paths.key_flag = "peer-client-key-file";
    }
    *files_p = tls_files_new(&paths, &cfg, &error);
    return error || !tls->is_on ? error : check_own_chain(*files_p, &paths);
}

static void write_log(void *context, bool is_warning, const char *text, const log_field_t *fields)
{
    log_write(context, is_warning ? LEVEL_WARN : LEVEL_INFO, "peer", text, fields);
}

static void count(void *context, bool is_accepted)
{
    metrics_add(context, is_accepted ? METRIC_PEER_TLS_ACCEPTED : METRIC_PEER_TLS_REFUSED, 1);
}

char *node_tls_open_relay(const options_t *options, const tls_ca_t *ca, log_t *log,
                          metrics_t *metrics, tls_relay_t **relay_p)
{
    const tls_options_t *tls = &options->peer_tls;
    const tls_endpoint_t endpoint = {.tls = tls,
                                     .flag = "peer-auto-tls",
                                     .fixtures = "peer",
                                     .others = "other members",
                                     .urls = {&options->listen_peer}};
    tls_relay_cfg_t cfg = {.client_defaults = cfg_of(tls, false),
                           .checks_origin = tls->checks_origin,
                           .has_secret = ca != NULL,
                           .log = write_log,
                           .log_context = log,
                           .count = count,
                           .count_context = metrics};
    bool has_files = *tls->certificate || *tls->client_certificate || *tls->ca || tls->is_auto;
    char *certificate = NULL;
    char *key = NULL;
    char *error =
        tls->is_auto ? find_pair(&endpoint, options->data_dir, log, &certificate, &key) : NULL;
    const tls_paths_t paths = paths_of(tls, &peer_flags, certificate, key);
    if (!error && ca) {
        error = issue_for_peers(options, ca, true, &cfg.server);
        error = error ? error : issue_for_peers(options, ca, false, &cfg.client);
    } else if (!error && tls->is_on) {
        error = open_server(tls, paths, log, &cfg.server);
    }
    if (!error && has_files) {
        error = open_client(tls, paths, &cfg.client);
        warn_of_damage(log, cfg.client, cfg.server);
    }
    *relay_p = tls_relay_new(&cfg);
    free(certificate);
    free(key);
    return error;
}

/* ---- expiry ---- */

/* Returns the path of the generated or configured certificate, or NULL if there is none. The caller frees it. */
static char *certificate_of(const tls_options_t *tls, const char *data_dir, const char *fixtures)
{
    return tls->is_auto        ? xasprintf("%s/fixtures/%s/cert.pem", data_dir, fixtures)
           : *tls->certificate ? xstrdup(tls->certificate)
                               : NULL;
}

certificate_watch_t *node_tls_watch(const options_t *options, log_t *log, metrics_t *metrics)
{
    const char *client_certificate = options->peer_tls.client_certificate;
    char *client = certificate_of(&options->client_tls, options->data_dir, "client");
    char *peer = certificate_of(&options->peer_tls, options->data_dir, "peer");
    certificate_watch_t *watch = certificate_watch_new(
        options->client_tls.is_on ? client : NULL,
        (const char *const[]){options->peer_tls.is_on ? peer : NULL,
                              *client_certificate ? client_certificate : NULL},
        log, metrics);
    free(client);
    free(peer);
    return watch;
}
