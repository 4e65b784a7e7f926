/* certificates: creates a private CA, and signs certificates for members and clients. Each gets a directory to copy to
 * its machine. The directories also get CURVE keys (curve_keys.h), and with --quorald-yaml the members'
 * configuration. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "cli/utl/curve_keys.h"
#include "cli/utl/members_yaml.h"
#include "cli/pki_files.h"
#include "cli/utl/utl.h"
#include "net/tls/tls_issue.h"

enum {
    AUTHORITY_DAYS = 3650,
    DAYS_MAX = 36500,
    PEM_BYTES_MAX = 65536,
};

static const flag_def_t certificates_flags[] = {
    {"dir", 0, FLAG_STRING, "certificates",
     "output directory; a CA that is already there is reused"},
    {"clients", 0, FLAG_STRINGS, "",
     "names of the clients; each gets a certificate and a CURVE key pair that authenticate the "
     "user of that name"},
    {"days", 0, FLAG_INT, "365",
     "validity of the certificates in days; a new CA is valid for 3650 days"},
    {"quorald-yaml", 0, FLAG_BOOL, "false",
     "also write each member's quorald.yaml, for a new cluster installed from the Debian packages"},
    {0},
};

typedef struct {
    cli_t *cli;
    const char *dir;
    slice_t authority_pem;
    const tls_ca_t *authority;
    unsigned days;
} certificates_job_t;

/* ---- the record of issued certificates ---- */

/* Stores the certificate under the first free number, unless `dir` already has it. */
static char *store_once(const char *dir, slice_t certificate)
{
    char *error = NULL;
    bool is_stored = false;
    for (unsigned number = 1; !is_stored && !error; number++) {
        char *name = xasprintf("%u.crt", number);
        char *path = xasprintf("%s/%s", dir, name);
        buf_t stored = {0};
        if (pki_exists(dir, name)) {
            error = pki_read(path, PEM_BYTES_MAX, &stored);
            is_stored = slice_equal(buf_slice(&stored), certificate);
        } else {
            error = pki_write(dir, name, PKI_MODE_PUBLIC, certificate);
            is_stored = true;
        }
        buf_deinit(&stored);
        free(path);
        free(name);
    }
    return error;
}

/* A replaced certificate stays valid, and revoking it requires a copy. The copies are outside the owner's directory,
 * which may be moved or deleted. No member or client has a name that starts with a dot. */
static char *record(const certificates_job_t *self, const char *name, slice_t certificate)
{
    char *parent = xasprintf("%s/.issued", self->dir);
    char *dir = xasprintf("%s/%s", parent, name);
    char *error = pki_make_dir(parent);
    error = error ? error : pki_make_dir(dir);
    error = error ? error : store_once(dir, certificate);
    free(dir);
    free(parent);
    return error;
}

/* The certificate that is about to be replaced may come from a release that kept no record. */
static char *record_previous(const certificates_job_t *self, const char *name, const char *file)
{
    char *path = xasprintf("%s/%s/%s", self->dir, name, file);
    buf_t previous = {0};
    char *error = access(path, F_OK) == 0 ? pki_read(path, PEM_BYTES_MAX, &previous) : NULL;
    if (!error && previous.len > 0) {
        error = record(self, name, buf_slice(&previous));
    }
    buf_deinit(&previous);
    free(path);
    return error;
}

/* ---- signing ---- */

/* `kind` is the base name of the files: "member" or "client". */
static char *sign(const certificates_job_t *self, const char *kind, const char *name,
                  const char *hosts)
{
    const tls_subject_t subject = {.common_name = name, .hosts = hosts, .days = self->days};
    buf_t certificate = {0};
    buf_t key = {0};
    char *dir = xasprintf("%s/%s", self->dir, name);
    char *certificate_name = xasprintf("%s.crt", kind);
    char *key_name = xasprintf("%s.key", kind);
    tls_ca_sign(self->authority, &subject, &certificate, &key);
    char *error = pki_make_dir(dir);
    error = error ? error : record_previous(self, name, certificate_name);
    error = error ? error : record(self, name, buf_slice(&certificate));
    error = error ? error : pki_write(dir, "ca.crt", PKI_MODE_PUBLIC, self->authority_pem);
    error =
        error ? error
              : pki_write(dir, key_name, *hosts ? PKI_MODE_GROUP : PKI_MODE_OWNER, buf_slice(&key));
    error =
        error ? error : pki_write(dir, certificate_name, PKI_MODE_PUBLIC, buf_slice(&certificate));
    if (!error) {
        fprintf(self->cli->out, "%s: ca.crt, %s, %s\n", dir, certificate_name, key_name);
    }
    free(certificate_name);
    free(key_name);
    free(dir);
    buf_deinit(&certificate);
    buf_wipe(&key);
    return error;
}

static char *sign_members(const certificates_job_t *self, const members_yaml_t *members)
{
    char *error = NULL;
    for (size_t i = 0; i < members->count && !error; i++) {
        /* Include localhost, for programs on the member's own machine. */
        char *hosts =
            xasprintf("%s,localhost,127.0.0.1,::1," TLS_MEMBER_HOST, members->items[i].hosts);
        error = sign(self, "member", members->items[i].name, hosts);
        free(hosts);
    }
    for (size_t i = 0;
         i < members->count && !error && flags_bool(&self->cli->flags, "quorald-yaml"); i++) {
        buf_t text = {0};
        char *dir = xasprintf("%s/%s", self->dir, members->items[i].name);
        members_yaml_print(members, i, &text);
        error = pki_write(dir, "quorald.yaml", PKI_MODE_PUBLIC, buf_slice(&text));
        if (!error) {
            fprintf(self->cli->out, "%s: quorald.yaml\n", dir);
        }
        free(dir);
        buf_deinit(&text);
    }
    return error;
}

/* ---- the CA ---- */

static char *make_authority(const certificates_job_t *self)
{
    buf_t certificate = {0};
    buf_t key = {0};
    tls_ca_generate("Quoral authority", AUTHORITY_DAYS, &certificate, &key);
    char *error = pki_write(self->dir, "ca.key", PKI_MODE_OWNER, buf_slice(&key));
    error =
        error ? error : pki_write(self->dir, "ca.crt", PKI_MODE_PUBLIC, buf_slice(&certificate));
    if (!error) {
        fprintf(self->cli->out, "%s: created a new CA: ca.crt, ca.key (keep ca.key secret)\n",
                self->dir);
    }
    buf_deinit(&certificate);
    buf_wipe(&key);
    return error;
}

/* Creates a CA, but never overwrites an existing key, which may be the only copy for a certificate stored elsewhere. */
static char *start_authority(const certificates_job_t *self, const char *certificate_path,
                             const char *key_path)
{
    return access(key_path, F_OK) == 0
               ? xasprintf("%s exists, but its certificate %s does not: restore the certificate, "
                           "or remove the key if it has never signed anything",
                           key_path, certificate_path)
               : make_authority(self);
}

static char *find_authority(const certificates_job_t *self, buf_t *certificate,
                            tls_ca_t **authority_p)
{
    char *certificate_path = xasprintf("%s/ca.crt", self->dir);
    char *key_path = xasprintf("%s/ca.key", self->dir);
    buf_t key = {0};
    char *error = pki_make_dir(self->dir);
    if (!error && access(certificate_path, F_OK) != 0 && errno == ENOENT) {
        error = start_authority(self, certificate_path, key_path);
    }
    error = error ? error : pki_read(certificate_path, PEM_BYTES_MAX, certificate);
    error = error ? error : pki_read(key_path, PEM_BYTES_MAX, &key);
    if (!error) {
        char *why = tls_ca_new(buf_slice(certificate), buf_slice(&key), authority_p);
        error = why ? xasprintf("cannot sign with %s and ca.key: %s", certificate_path, why) : NULL;
        free(why);
    }
    buf_wipe(&key);
    free(certificate_path);
    free(key_path);
    return error;
}

/* ---- arguments ---- */

/* A directory that served both a member and a client would give the members' secret key to the client. */
static char *check_directory(const cli_t *cli, const char *name, const char *other_kind)
{
    const char *dir = flags_string(&cli->flags, "dir");
    char *path = xasprintf("%s/%s/%s.crt", dir, name, other_kind);
    bool is_taken = access(path, F_OK) == 0;
    free(path);
    return is_taken ? xasprintf("%s/%s already belongs to a %s", dir, name, other_kind) : NULL;
}

static char *check(const cli_t *cli, const members_yaml_t *members)
{
    const strings_t *clients = flags_strings(&cli->flags, "clients");
    int64_t days = flags_int(&cli->flags, "days");
    char *error = NULL;
    if (days < 1 || days > DAYS_MAX) {
        return xasprintf("--days must be between 1 and %d", DAYS_MAX);
    }
    if (members->count + clients->n == 0) {
        return xstrdup("no members or clients given: pass members as arguments, such as "
                       "m1=10.0.0.1, or clients with --clients");
    }
    error = flags_bool(&cli->flags, "quorald-yaml") ? members_yaml_check(members) : NULL;
    for (size_t i = 0; i < members->count && !error; i++) {
        error = check_directory(cli, members->items[i].name, "client");
    }
    for (size_t i = 0; i < clients->n && !error; i++) {
        error = pki_check_client_name(clients->items[i]);
        error = error ? error : check_directory(cli, clients->items[i], "member");
        for (size_t k = 0; k < members->count && !error; k++) {
            if (strcmp(clients->items[i], members->items[k].name) == 0) {
                error = xasprintf("%s cannot be both a member and a client", clients->items[i]);
            }
        }
    }
    return error;
}

static char *sign_all(cli_t *cli, const members_yaml_t *members)
{
    const strings_t *clients = flags_strings(&cli->flags, "clients");
    buf_t certificate = {0};
    tls_ca_t *authority = NULL;
    certificates_job_t self = {.cli = cli,
                               .dir = flags_string(&cli->flags, "dir"),
                               .days = (unsigned)flags_int(&cli->flags, "days")};
    char *error = find_authority(&self, &certificate, &authority);
    self.authority_pem = buf_slice(&certificate);
    self.authority = authority;
    error = error ? error : sign_members(&self, members);
    for (size_t i = 0; i < clients->n && !error; i++) {
        error = sign(&self, "client", clients->items[i], "");
    }
    error = error ? error : curve_keys_update(self.dir, clients, cli->out, cli->err);
    tls_ca_destroy(&authority);
    buf_deinit(&certificate);
    return error;
}

static int run_certificates(cli_t *cli, const strings_t *args)
{
    members_yaml_t members = {0};
    char *error = members_yaml_read(&members, args->items, args->n);
    error = error ? error : check(cli, &members);
    int code = error ? EXIT_BAD_ARGS : EXIT_ERROR;
    error = error ? error : sign_all(cli, &members);
    members_yaml_deinit(&members);
    return cli_report(cli, code, error);
}

const command_t command_certificates = {
    .name = "certificates",
    .arguments = "[<member>=<address>[,<address>...]...]",
    .summary = "Creates a CA, TLS certificates and CURVE keys for members and clients",
    .text =
        "Creates a certificate authority (CA) in --dir, or reuses the one that is there, and "
        "signs\n"
        "a certificate for each member and client. Each gets a directory with its name, "
        "containing\n"
        "ca.crt and either member.crt and member.key, or client.crt and client.key. Existing\n"
        "certificates are replaced, so run the command again to renew them. A replaced\n"
        "certificate stays valid, so .issued/NAME keeps a copy of each one for revocation.\n\n"
        "The directories also get CURVE keys for the ZeroMQ ports. Existing keys are kept,\n"
        "but a client whose key was deleted from native-clients.keys gets a new pair. A\n"
        "client needs only its directory: pass it with --credentials or QUORAL_CREDENTIALS. After\n"
        "adding a client, copy native-clients.keys to every member.\n\n"
        "A member's addresses are the host names and IP addresses at which others reach it. If "
        "you\n"
        "give none, its name is used as the host name.\n\n"
        "  certificates m1=10.0.0.1 m2=10.0.0.2 m3=10.0.0.3 --clients alice",
    .group = GROUP_FILES,
    .is_own = true,
    .flags = certificates_flags,
    .run = run_certificates,
};
