/* certificates: an authority of one's own, and what it signs for members and clients: a directory for each, which is
 * copied to where it is needed. With --quorald-yaml also the members' configuration. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/utf8.h"
#include "base/xalloc.h"
#include "cli/render/place_shell.h"
#include "cli/utl/members_yaml.h"
#include "cli/utl/utl.h"
#include "net/tls_issue.h"

enum {
    AUTHORITY_DAYS = 3650,
    DAYS_MAX = 36500,
    PEM_BYTES_MAX = 65536,
    KEY_OF_OWNER = 0600,
    KEY_OF_GROUP = 0640, /* in /etc/quoral the group is the server's */
    FOR_ALL = 0644,
};

static const flag_def_t certificates_flags[] = {
    {"dir", 0, FLAG_STRING, "certificates", "where the authority is, or is to be"},
    {"clients", 0, FLAG_STRINGS, "",
     "clients that get certificates; with --client-cert-auth these are the names of users"},
    {"days", 0, FLAG_INT, "365", "how long the certificates are valid; an authority is for 3650"},
    {"quorald-yaml", 0, FLAG_BOOL, "false",
     "writes quorald.yaml as well: of a new cluster of these members, installed from Debian's "
     "packages"},
    {0},
};

typedef struct {
    cli_t *cli;
    const char *dir;
    slice_t authority_pem;
    const tls_authority_t *authority;
    unsigned days;
} job_t;

/* ---- files ---- */

static char *read_pem(const char *path, buf_t *content)
{
    FILE *file = fopen(path, "re");
    if (!file) {
        return xasprintf("%s: %s", path, strerror(errno));
    }
    size_t got = fread(buf_reserve(content, PEM_BYTES_MAX), 1, PEM_BYTES_MAX, file);
    char *error = ferror(file)           ? xasprintf("%s: %s", path, strerror(errno))
                  : got == PEM_BYTES_MAX ? xasprintf("%s: it is too large", path)
                                         : NULL;
    buf_advance(content, got);
    fclose(file);
    return error;
}

static char *write_file(const char *dir, const char *name, mode_t mode, slice_t content)
{
    char *path = xasprintf("%s/%s", dir, name);
    place_t place = {0};
    char *error = place_init(&place, path);
    place.mode = mode;
    error = error ? error : place_draft(&place, content);
    error = error ? error : place_take(&place);
    place_deinit(&place);
    free(path);
    return error;
}

static char *make_dir(const char *path)
{
    return mkdir(path, S_IRWXU) != 0 && errno != EEXIST ? xasprintf("%s: %s", path, strerror(errno))
                                                        : NULL;
}

static void wipe(buf_t *secret)
{
    if (secret->len > 0) { /* else there may be no data at all */
        explicit_bzero(secret->data, secret->len);
    }
    buf_deinit(secret);
}

/* ---- what is signed ---- */

/* `kind` is the name of the files: member or client. */
static char *sign(const job_t *self, const char *kind, const char *name, const char *hosts)
{
    const tls_subject_t subject = {.common_name = name, .hosts = hosts, .days = self->days};
    buf_t certificate = {0};
    buf_t key = {0};
    char *dir = xasprintf("%s/%s", self->dir, name);
    char *certificate_name = xasprintf("%s.crt", kind);
    char *key_name = xasprintf("%s.key", kind);
    tls_authority_sign(self->authority, &subject, &certificate, &key);
    char *error = make_dir(dir);
    error = error ? error : write_file(dir, "ca.crt", FOR_ALL, self->authority_pem);
    error = error
                ? error
                : write_file(dir, key_name, *hosts ? KEY_OF_GROUP : KEY_OF_OWNER, buf_slice(&key));
    error = error ? error : write_file(dir, certificate_name, FOR_ALL, buf_slice(&certificate));
    if (!error) {
        fprintf(self->cli->out, "%s: ca.crt, %s, %s\n", dir, certificate_name, key_name);
    }
    free(certificate_name);
    free(key_name);
    free(dir);
    buf_deinit(&certificate);
    wipe(&key);
    return error;
}

static char *sign_members(const job_t *self, const members_yaml_t *members)
{
    char *error = NULL;
    for (size_t i = 0; i < members->count && !error; i++) {
        /* Programs on the member's machine reach it as they always do. */
        char *hosts =
            xasprintf("%s,localhost,127.0.0.1,::1," MEMBERS_YAML_HOST, members->items[i].hosts);
        error = sign(self, "member", members->items[i].name, hosts);
        free(hosts);
    }
    for (size_t i = 0;
         i < members->count && !error && flags_bool(&self->cli->flags, "quorald-yaml"); i++) {
        buf_t text = {0};
        char *dir = xasprintf("%s/%s", self->dir, members->items[i].name);
        members_yaml_print(members, i, &text);
        error = write_file(dir, "quorald.yaml", FOR_ALL, buf_slice(&text));
        if (!error) {
            fprintf(self->cli->out, "%s: quorald.yaml\n", dir);
        }
        free(dir);
        buf_deinit(&text);
    }
    return error;
}

/* ---- the authority ---- */

static char *make_authority(const job_t *self)
{
    buf_t certificate = {0};
    buf_t key = {0};
    tls_authority_make("Quoral authority", AUTHORITY_DAYS, &certificate, &key);
    char *error = write_file(self->dir, "ca.key", KEY_OF_OWNER, buf_slice(&key));
    error = error ? error : write_file(self->dir, "ca.crt", FOR_ALL, buf_slice(&certificate));
    if (!error) {
        fprintf(self->cli->out,
                "%s: a new authority: ca.crt, and ca.key, which signs: keep it safe\n", self->dir);
    }
    buf_deinit(&certificate);
    wipe(&key);
    return error;
}

/* A key that lies there alone may be that of an authority whose certificate is elsewhere, and there may be no other
 * copy. */
static char *start_authority(const job_t *self, const char *certificate_path, const char *key_path)
{
    return access(key_path, F_OK) == 0
               ? xasprintf("%s is there, but not %s, the certificate that belongs to it: put it "
                           "there, or remove the key if it has signed nothing",
                           key_path, certificate_path)
               : make_authority(self);
}

static char *find_authority(const job_t *self, buf_t *certificate, tls_authority_t **authority_p)
{
    char *certificate_path = xasprintf("%s/ca.crt", self->dir);
    char *key_path = xasprintf("%s/ca.key", self->dir);
    buf_t key = {0};
    char *error = make_dir(self->dir);
    if (!error && access(certificate_path, F_OK) != 0 && errno == ENOENT) {
        error = start_authority(self, certificate_path, key_path);
    }
    error = error ? error : read_pem(certificate_path, certificate);
    error = error ? error : read_pem(key_path, &key);
    if (!error) {
        char *why = tls_authority_new(buf_slice(certificate), buf_slice(&key), authority_p);
        error = why ? xasprintf("%s and ca.key cannot sign: %s", certificate_path, why) : NULL;
        free(why);
    }
    wipe(&key);
    free(certificate_path);
    free(key_path);
    return error;
}

/* ---- arguments ---- */

/* It becomes the name of a directory as well. */
static char *check_client(const char *name)
{
    slice_t text = slice_str(name);
    bool is_fine = text.len > 0 && *name != '.' && !strchr(name, '/') && utf8_is_valid(text) &&
                   strlen(name) <= TLS_COMMON_NAME_MAX;
    for (size_t i = 0; i < text.len; i++) {
        is_fine = is_fine && (uint8_t)name[i] >= ' ' && name[i] != 0x7f;
    }
    return is_fine
               ? NULL
               : xasprintf("\"%s\" cannot name a client here: up to %d bytes, without \"/\", and "
                           "no dot first",
                           name, TLS_COMMON_NAME_MAX);
}

static char *check(const cli_t *cli, const members_yaml_t *members)
{
    const strings_t *clients = flags_strings(&cli->flags, "clients");
    int64_t days = flags_int(&cli->flags, "days");
    char *error = NULL;
    if (days < 1 || days > DAYS_MAX) {
        return xasprintf("--days is from 1 to %d", DAYS_MAX);
    }
    if (members->count + clients->n == 0) {
        return xstrdup(
            "whom for? Members are arguments, such as m1=10.0.0.1, and --clients names clients");
    }
    error = flags_bool(&cli->flags, "quorald-yaml") ? members_yaml_check(members) : NULL;
    for (size_t i = 0; i < clients->n && !error; i++) {
        error = check_client(clients->items[i]);
        for (size_t k = 0; k < members->count && !error; k++) {
            if (strcmp(clients->items[i], members->items[k].name) == 0) {
                error = xasprintf("%s is a member and a client", clients->items[i]);
            }
        }
    }
    return error;
}

static char *sign_all(cli_t *cli, const members_yaml_t *members)
{
    const strings_t *clients = flags_strings(&cli->flags, "clients");
    buf_t certificate = {0};
    tls_authority_t *authority = NULL;
    job_t self = {.cli = cli,
                  .dir = flags_string(&cli->flags, "dir"),
                  .days = (unsigned)flags_int(&cli->flags, "days")};
    char *error = find_authority(&self, &certificate, &authority);
    self.authority_pem = buf_slice(&certificate);
    self.authority = authority;
    error = error ? error : sign_members(&self, members);
    for (size_t i = 0; i < clients->n && !error; i++) {
        error = sign(&self, "client", clients->items[i], "");
    }
    tls_authority_destroy(&authority);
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
    if (!error) {
        return EXIT_DONE;
    }
    code = cli_fail(cli, code, "%s", error);
    free(error);
    return code;
}

const command_t command_certificates = {
    .name = "certificates",
    .arguments = "[<member>=<address>[,<address>...]...]",
    .summary = "Makes certificates for members and clients, and an authority that signs them",
    .text = "Makes an authority in --dir, or takes the one that is there, and has it sign a "
            "certificate for\n"
            "each member and client. Each finds its files in a directory of its name: ca.crt, and "
            "member.crt\n"
            "and member.key, or client.crt and client.key. What was there is replaced: so "
            "certificates are renewed.\n\n"
            "Addresses are names and IP addresses by which others reach the member. Without any, "
            "its name is one.",
    .group = GROUP_FILES,
    .is_own = true,
    .flags = certificates_flags,
    .run = run_certificates,
};
