/* credentials create: generates a client's keys, registers their public halves, and writes the credentials file. */
#include <errno.h>
#include <stdlib.h>

#include "base/text/go_quote.h"
#include "base/text/go_value.h"
#include "base/xalloc.h"
#include "cli/atomic_file.h"
#include "cli/commands/auth/credentials.h"
#include "cli/pki_files.h"
#include "cli/service/service.h"
#include "net/credentials_file_shell.h"
#include "net/tls/tls_issue.h"
#include "base/time/time_units.h"

static const flag_def_t create_flags[] = {
    {"read", 0, FLAG_REPEATED, "", "allow reading the keys under this prefix; repeatable"},
    {"readwrite", 0, FLAG_REPEATED, "",
     "allow reading and writing the keys under this prefix; repeatable"},
    {"read-all", 0, FLAG_BOOL, "false", "allow reading all keys"},
    {"readwrite-all", 0, FLAG_BOOL, "false", "allow reading and writing all keys"},
    {"serve", 0, FLAG_STRINGS, "", "allow registering as a worker of these services"},
    {"call", 0, FLAG_STRINGS, "", "allow discovering and calling these services"},
    {"expires", 0, FLAG_STRING, "3650d", "lifetime of the credential, such as 90d or 12h"},
    {"output", 'o', FLAG_STRING, "",
     "file to create, or - for standard output (default <user>.creds)"},
    {"replace", 0, FLAG_BOOL, "false",
     "atomically replace the user's existing file, and keep its owner, mode, lifetime and custom "
     "endpoints"},
    {"advertise-endpoints", 0, FLAG_STRING, "",
     "client addresses to store in the file, instead of those that the members advertise"},
    {"advertise-native-endpoints", 0, FLAG_STRING, "",
     "ZeroMQ addresses to store in the file, instead of those that the members advertise"},
    {0},
};

typedef struct {
    char *path;             /* NULL for standard output */
    credentials_file_t old; /* the file that is replaced; empty if there is none */
    uint64_t lifetime_s;
    credentials_grants_t grants;
    credentials_file_t file;
    Quoral__CredentialCreateResponse *response;
} credentials_job_t;

/* ---- arguments ---- */

/* The file records the lifetime, because the certificate is valid from 1970, and the cluster forgets a credential when
 * it is revoked or the secret is replaced. */
static char *read_lifetime(const cli_t *cli, credentials_job_t *self)
{
    static const char rule[] = "must be a duration of at least a second, such as 90d or 12h";
    bool is_inherited = self->old.user && !flags_changed(&cli->flags, "expires");
    bool is_kept = is_inherited && self->old.lifetime;
    const char *text = is_kept ? self->old.lifetime : flags_string(&cli->flags, "expires");
    int64_t ns = 0;
    if (!go_parse_duration(text, &ns, NULL) || ns < (int64_t)NS_PER_S) {
        return is_kept ? xasprintf("%s: the field \"lifetime\" %s", self->path, rule)
                       : xasprintf("--expires %s", rule);
    }
    if (is_inherited && !is_kept) {
        (void)fprintf(cli->err,
                      "Warning: %s does not record its lifetime, so the new credential gets the "
                      "default, %s; choose another with --expires\n",
                      self->path, text);
    }
    self->lifetime_s = (uint64_t)ns / NS_PER_S;
    self->file.lifetime = xstrdup(text);
    return NULL;
}

/* A mistyped path must not destroy the cluster secret, or give a running program another user's rights. */
static char *read_old(credentials_job_t *self)
{
    char *error = credentials_file_read(self->path, &self->old);
    if (!error && self->old.cluster.ca_key) {
        return xasprintf("%s is a cluster secret, which --replace never overwrites", self->path);
    }
    if (!error && strcmp(self->old.user, self->file.user) != 0) {
        return xasprintf("%s belongs to the user \"%s\": choose another file with --output",
                         self->path, self->old.user);
    }
    return error;
}

static char *check_output(credentials_job_t *self, bool replaces)
{
    const char *path = self->path;
    struct stat info;
    bool exists = lstat(path, &info) == 0;
    if (!exists && errno != ENOENT) {
        return xasprintf("%s: %s", path, strerror(errno));
    }
    if (exists && !replaces) {
        return xasprintf(
            "%s already exists. To add permissions, run `quoralctl role grant-permission %s "
            "read|readwrite PREFIX --prefix`, with '' for all keys. To issue another credential, "
            "use --replace or --output",
            path, self->file.user);
    }
    char *error = exists ? read_old(self) : NULL;
    if (error) {
        return error;
    }
    atomic_file_t target;
    error = atomic_file_init(&target, path);
    atomic_file_deinit(&target);
    return error;
}

static char *read_arguments(const cli_t *cli, const strings_t *args, credentials_job_t *self)
{
    if (args->n != 1) {
        return xstrdup("credentials create takes one user name");
    }
    const char *output = flags_string(&cli->flags, "output");
    self->file.user = xstrdup(args->items[0]);
    if (strcmp(output, "-") != 0) {
        self->path = flags_changed(&cli->flags, "output") ? xstrdup(output)
                                                          : xasprintf("%s.creds", self->file.user);
    }
    char *error = pki_check_client_name(self->file.user);
    bool replaces = flags_bool(&cli->flags, "replace");
    if (!error && replaces && !self->path) {
        return xstrdup("--replace needs a file, not standard output");
    }
    error = error || !self->path ? error : check_output(self, replaces);
    return error ? error : read_lifetime(cli, self);
}

/* ---- the credential ---- */

/* Listing has the same requirements as creating, so a command that must fail does so before it changes anything. */
static int check_cluster(cli_t *cli, const char *user, bool *has_credentials_p)
{
    if (!cli->credentials.user) {
        return cli_fail(
            cli, EXIT_BAD_ARGS,
            "credentials create needs a cluster that runs with --secret, and its root.creds or "
            "cluster.secret in --credentials or QUORAL_CREDENTIALS");
    }
    Quoral__CredentialListResponse *all = NULL;
    int code = credentials_fetch(cli, &all);
    for (size_t i = 0; !code && i < all->n_credentials; i++) {
        *has_credentials_p |= strcmp(all->credentials[i]->user, user) == 0;
    }
    quoral__credential_list_response__free_unpacked(all, NULL);
    return code;
}

static char *issue(cli_t *cli, credentials_job_t *self)
{
    credentials_file_t *file = &self->file;
    uint8_t curve_key[CURVE_KEY_BYTES];
    char *error = pki_curve_keypair(&file->curve_public_key, &file->curve_secret_key);
    if (error) {
        return error;
    }
    (void)curve_key_decode(slice_str(file->curve_public_key), curve_key);
    buf_t signing_request = {0};
    buf_t key = {0};
    tls_request_generate(&signing_request, &key);
    file->key = xstrndup(key.data, key.len);
    buf_wipe(&key);
    file->ca = xstrdup(cli->credentials.ca);
    file->curve_server_key = xstrdup(cli->credentials.curve_server_key);

    Quoral__CredentialCreateRequest request = QUORAL__CREDENTIAL_CREATE_REQUEST__INIT;
    ProtobufCMessage *response = NULL;
    request.user = file->user;
    request.signing_request = buf_take_text(&signing_request);
    request.curve_key = (ProtobufCBinaryData){sizeof curve_key, curve_key};
    request.lifetime_s = self->lifetime_s;
    if (cli_call(cli, cli->client, "/quoral.Native/CredentialCreate", &request.base,
                 &quoral__credential_create_response__descriptor, cli_command_timeout_ms(cli),
                 RETRY_NEVER, &response, &error) == 0) {
        self->response = (Quoral__CredentialCreateResponse *)response;
        file->certificate = xstrdup(self->response->certificate);
        error = self->response->credential ? NULL : xstrdup("the server returned no credential");
    }
    free(request.signing_request);
    return error;
}

static char *write_to(FILE *out, const credentials_file_t *file)
{
    buf_t text = {0};
    credentials_file_print(file, &text);
    bool is_written = fwrite(text.data, 1, text.len, out) == text.len && fflush(out) == 0;
    char *error = is_written ? NULL : xasprintf("standard output: %s", strerror(errno));
    buf_wipe(&text);
    return error;
}

/* Running programs read the file at any time, so they must see either the old content or the new. */
static char *replace_file(const cli_t *cli, const char *path, const credentials_file_t *file,
                          mode_t mode, bool follows_link)
{
    buf_t text = {0};
    atomic_file_t target;
    credentials_file_print(file, &text);
    char *error = atomic_file_init(&target, path);
    if (!error && !follows_link && strcmp(target.path, path) != 0) {
        error = xasprintf("%s is a symbolic link", path);
    }
    target.mode = mode;
    error = error ? error : atomic_file_write(&target, buf_slice(&text));
    error = error ? error : atomic_file_commit(&target);
    if (error &&
        atomic_file_equals(&target, buf_slice(&text))) { /* it is in use, and must not be revoked */
        (void)fprintf(cli->err, "Warning: the file was replaced, but not synced: %s\n", error);
        free(error);
        error = NULL;
    }
    atomic_file_deinit(&target);
    buf_wipe(&text);
    return error;
}

static void revoke_undelivered(cli_t *cli, const credentials_job_t *self)
{
    Quoral__CredentialListResponse *revoked = NULL;
    (void)credentials_revoke(cli, self->file.user, self->response->credential->id, &revoked);
    quoral__credential_list_response__free_unpacked(revoked, NULL);
}

int credentials_issue_file(cli_t *cli, const program_entry_t *program,
                           const credentials_file_t *endpoints, const char *path, mode_t mode)
{
    credentials_job_t self = {.lifetime_s = program->lifetime_s};
    self.file.user = xstrdup(program->user);
    self.file.lifetime = xstrdup(program->lifetime);
    self.file.endpoints = endpoints->endpoints ? xstrdup(endpoints->endpoints) : NULL;
    self.file.native_endpoints =
        endpoints->native_endpoints ? xstrdup(endpoints->native_endpoints) : NULL;
    char *error = issue(cli, &self);
    if (!error && self.response && (error = replace_file(cli, path, &self.file, mode, false))) {
        revoke_undelivered(cli, &self);
    }
    quoral__credential_create_response__free_unpacked(self.response, NULL);
    credentials_file_deinit(&self.file);
    return cli_report(cli, EXIT_ERROR, error);
}

static int deliver(cli_t *cli, const credentials_job_t *self, slice_t permissions)
{
    const credentials_file_t *file = &self->file;
    char *error = self->old.user ? replace_file(cli, self->path, file, S_IRUSR | S_IWUSR, true)
                  : self->path   ? credentials_file_create(self->path, file)
                                 : write_to(cli->out, file);
    if (error) {
        revoke_undelivered(cli, self);
        return cli_report(cli, EXIT_ERROR, error);
    }
    FILE *out = self->path ? cli->out : cli->err;
    credentials_print(cli, out, "Created ", self->response->credential);
    if (cli->printer.ops != &printer_json) {
        (void)fprintf(out, "File: %s\nEndpoints: %s\nZeroMQ endpoints: %s\nPermissions:\n%.*s",
                      self->path ? self->path : "standard output",
                      file->endpoints ? file->endpoints : "none",
                      file->native_endpoints ? file->native_endpoints : "none",
                      (int)permissions.len, (const char *)permissions.data);
    }
    return printer_flush(&cli->printer);
}

static int run(cli_t *cli, const strings_t *args)
{
    credentials_job_t self = {0};
    buf_t permissions = {0};
    bool has_credentials = false;
    int code = cli_report(cli, EXIT_BAD_ARGS, read_arguments(cli, args, &self));
    code = code
               ? code
               : cli_report(cli, EXIT_BAD_ARGS, credentials_grants_read(&cli->flags, &self.grants));
    code = code ? code : cli_connect(cli);
    code = code ? code : service_check_format(cli);
    code = code ? code : check_cluster(cli, self.file.user, &has_credentials);
    code = code ? code : credentials_renew_endpoints(cli, &self.old, &self.file);
    code =
        code ? code : credentials_ensure_user(cli, self.file.user, &self.grants, has_credentials);
    code = code ? code : credentials_describe_user(cli, self.file.user, &permissions);
    code = code ? code : cli_report(cli, EXIT_ERROR, issue(cli, &self));
    if (!code && self.response) {
        code = deliver(cli, &self, buf_slice(&permissions));
    }
    buf_deinit(&permissions);
    quoral__credential_create_response__free_unpacked(self.response, NULL);
    credentials_file_deinit(&self.file);
    credentials_file_deinit(&self.old);
    credentials_grants_deinit(&self.grants);
    free(self.path);
    return code;
}

const command_t credentials_create = {
    .name = "create",
    .arguments = "<user>",
    .summary = "Creates a credentials file, and its user and role if they do not exist",
    .text =
        "Creates a credentials file, and its user if that does not exist. The flags grant\n"
        "permissions through a role with the user's name. For an existing user, omit them, or\n"
        "name exactly those that it has. The private keys are generated here and never sent.\n"
        "Each run issues a new credential, and overwrites a file only with --replace. Running\n"
        "programs then move to the new credential. The old one stays valid until you revoke it.\n"
        "To change permissions, use \"role grant-permission\", where the prefix '' means all "
        "keys.\n\n"
        "  credentials create app --readwrite /app/ --serve resize\n"
        "  credentials create app --replace",
    .flags = create_flags,
    .run = run,
};
