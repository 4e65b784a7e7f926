/* init: creates the cluster secret and the first credentials of root (docs/internals/design.md#security). */
#include <inttypes.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/text/go_quote.h"
#include "base/text/host_port.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "cli/pki_files.h"
#include "cli/utl/utl.h"
#include "messages/limits.h"
#include "net/credentials_file_shell.h"
#include "net/hosts.h"
#include "net/tls/tls_issue.h"

enum {
    SECRET_DAYS =
        36500, /* replacing the secret needs a restart, so it must not expire in practice */
    ROOT_DAYS = 3650,
    CLIENT_PORT = 2379,
    PEER_PORT = 2380,
    NATIVE_PORT_OFFSET = 2,
};

static const flag_def_t init_flags[] = {
    {"dir", 0, FLAG_STRING, ".", "output directory"},
    {0},
};

/* ---- endpoints ---- */

typedef struct {
    buf_t grpc, native;
    size_t count;
} init_endpoints_t;

static void append_endpoint(buf_t *list, const char *scheme, const char *host, unsigned port)
{
    buf_printf(list, "%s%s://", list->len ? "," : "", scheme);
    host_port_append(list, slice_str(host), port);
}

/* Returns NULL, or what is wrong with the entry. */
static const char *add_host(init_endpoints_t *self, const char *entry)
{
    host_port_t parts;
    if (hosts_is_valid(entry) || !*entry || entry[strlen(entry) - 1] == ']' ||
        !host_port_split(slice_str(entry), &parts)) {
        parts =
            (host_port_t){.host = slice_trim(slice_str(entry), "[]"), .port_number = CLIENT_PORT};
    }
    char *host = xstrndup(parts.host.data, parts.host.len);
    unsigned port = parts.port_number;
    const char *flaw = !hosts_is_valid(host) || port == 0 || port > UINT16_MAX - NATIVE_PORT_OFFSET
                           ? "expected a member's DNS name or IP address, with an optional :PORT"
                       : port == PEER_PORT ? "2380 is the peer port; give the client port, or none"
                       : ++self->count > LIMIT_MEMBERS ? "there are too many hosts"
                                                       : NULL;
    append_endpoint(&self->grpc, "https", host, port);
    append_endpoint(&self->native, "tcp", host, port + NATIVE_PORT_OFFSET);
    free(host);
    return flaw;
}

static char *read_hosts(const strings_t *args, credentials_file_t *secret, size_t *count_p)
{
    init_endpoints_t endpoints = {0};
    char *error = NULL;
    for (size_t i = 0; i < args->n && !error; i++) {
        char *copy = xstrdup(args->items[i]);
        for (char *rest = copy; rest && !error;) {
            const char *entry = strsep(&rest, ",");
            const char *flaw = add_host(&endpoints, entry);
            char *quoted = quoted_as_typed(entry);
            error = flaw ? xasprintf("invalid host %s: %s", quoted, flaw) : NULL;
            free(quoted);
        }
        free(copy);
    }
    *count_p = endpoints.count;
    secret->endpoints = buf_take_text(&endpoints.grpc);
    secret->native_endpoints = buf_take_text(&endpoints.native);
    return error;
}

/* ---- keys ---- */

static char *generate_cluster(credentials_file_t *secret, tls_ca_t **ca_p)
{
    buf_t certificate = {0};
    buf_t key = {0};
    /* Clients find a CA by its name, and may trust several clusters. */
    char *name = xasprintf("Quoral cluster %016" PRIx64, clock_random_seed());
    tls_ca_generate(name, SECRET_DAYS, &certificate, &key);
    free(name);
    char *error = tls_ca_new(buf_slice(&certificate), buf_slice(&key), ca_p);
    secret->ca = buf_take_text(&certificate);
    secret->cluster.ca_key = buf_take_text(&key);
    return error ? error
                 : pki_curve_keypair(&secret->curve_server_key, &secret->cluster.curve_secret_key);
}

static char *generate_root(const tls_ca_t *ca, unsigned days, credentials_file_t *file)
{
    buf_t certificate = {0};
    buf_t key = {0};
    file->user = xstrdup("root");
    tls_ca_sign(ca, &(tls_subject_t){.common_name = file->user, .hosts = "", .days = days},
                &certificate, &key);
    file->certificate = buf_take_text(&certificate);
    file->key = buf_take_text(&key);
    return pki_curve_keypair(&file->curve_public_key, &file->curve_secret_key);
}

static char *generate(credentials_file_t *secret, credentials_file_t *root)
{
    tls_ca_t *ca = NULL;
    char *error = generate_cluster(secret, &ca);
    error = error ? error : generate_root(ca, SECRET_DAYS, secret);
    error = error ? error : generate_root(ca, ROOT_DAYS, root);
    tls_ca_destroy(&ca);
    if (!error) {
        root->endpoints = xstrdup(secret->endpoints);
        root->native_endpoints = xstrdup(secret->native_endpoints);
        root->ca = xstrdup(secret->ca);
        root->curve_server_key = xstrdup(secret->curve_server_key);
        secret->cluster.root_certificate = xstrdup(root->certificate);
        secret->cluster.root_curve_key = xstrdup(root->curve_public_key);
    }
    return error;
}

/* ---- files ---- */

static char *check_absent(const char *path)
{
    struct stat info;
    return lstat(path, &info) != 0
               ? NULL
               : xasprintf(
                     "%s already exists, and a cluster may depend on it; to create a new secret, "
                     "choose another directory with --dir",
                     path);
}

static char *write_files(const cli_t *cli, const credentials_file_t *secret,
                         const credentials_file_t *root)
{
    const char *dir = flags_string(&cli->flags, "dir");
    char *secret_path = xasprintf("%s/cluster.secret", dir);
    char *root_path = xasprintf("%s/root.creds", dir);
    char *error = pki_make_dir(dir);
    error = error ? error : check_absent(secret_path);
    error = error ? error : check_absent(root_path);
    error = error ? error : credentials_file_create(secret_path, secret);
    if (!error && (error = credentials_file_create(root_path, root))) {
        unlink(secret_path); /* so that the command can be repeated */
    }
    if (!error) {
        fprintf(
            cli->out,
            "%s: for every member (quorald --secret). It gives full access, so keep it private.\n"
            "%s: for the administrator (QUORAL_CREDENTIALS)\n",
            secret_path, root_path);
    }
    free(secret_path);
    free(root_path);
    return error;
}

static int run_init(cli_t *cli, const strings_t *args)
{
    credentials_file_t secret = {0};
    credentials_file_t root = {0};
    size_t hosts = 0;
    char *error = read_hosts(args, &secret, &hosts);
    int code = error ? EXIT_BAD_ARGS : EXIT_ERROR;
    error = error ? error : generate(&secret, &root);
    error = error ? error : write_files(cli, &secret, &root);
    if (!error && hosts == 2) {
        fputs("Warning: a cluster of two founders survives no failure, because a quorum needs "
              "both; use three\n",
              cli->err);
    }
    credentials_file_deinit(&secret);
    credentials_file_deinit(&root);
    return cli_report(cli, code, error);
}

const command_t command_init = {
    .name = "init",
    .arguments = "[<host>[,<host>...]]",
    .summary = "Creates the cluster secret and root's credentials for a secured cluster",
    .text = "Writes cluster.secret, which every member needs for --secret, and root.creds, which\n"
            "authenticates the administrator. Existing files are never overwritten.\n\n"
            "The hosts are the members' DNS names or IP addresses, each with an optional client\n"
            "port. They become the default endpoints of clients that use these files.\n\n"
            "  init 10.0.0.1,10.0.0.2,10.0.0.3",
    .group = GROUP_FILES,
    .is_own = true,
    .flags = init_flags,
    .run = run_init,
};
