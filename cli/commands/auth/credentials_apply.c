/* credentials apply: makes users, permissions and credentials files match a list of programs. The list, the files and
 * the users are checked before the first change. Those errors exit with EXIT_BAD_ARGS, so that docker/credentials can
 * tell them from errors that a retry may resolve. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "cli/atomic_file.h"
#include "cli/commands/auth/managed_users.h"
#include "cli/input.h"
#include "cli/pki_files.h"
#include "net/credentials_file_shell.h"

/* Renewal starts in the last third of the lifetime, before members warn about it in the last fifth. */
enum { RENEWAL_FRACTION = 3 };

static const flag_def_t apply_flags[] = {
    {"dry-run", 0, FLAG_BOOL, "false", "print the changes without making them"},
    {"dir", 0, FLAG_STRING, ".",
     "directory with a subdirectory for each program that has no --output"},
    {"world-readable", 0, FLAG_BOOL, "false",
     "let every user ID read the files; only for directories that are private to each program"},
    {"name", 0, FLAG_STRING, "default", "name of the list; each list on a cluster needs its own"},
    {"advertise-endpoints", 0, FLAG_STRING, "",
     "client addresses to store in the files, instead of those that the members advertise"},
    {"advertise-native-endpoints", 0, FLAG_STRING, "",
     "ZeroMQ addresses to store in the files, instead of those that the members advertise"},
    {0},
};

typedef struct {
    char *path;
    char *identity; /* equal for two paths to one file, as when a volume is mounted twice */
    bool exists;
    mode_t mode;
    credentials_file_t old; /* empty if the file is missing or damaged */
    permissions_t *granted; /* to its program, before this run; NULL for a new one */
} program_file_t;

typedef struct {
    cli_t *cli;
    program_list_t list;
    program_file_t *files; /* one for each program */
    managed_users_t users;
    strings_t skipped;            /* the listed users that are cut off */
    credentials_file_t endpoints; /* has no other fields */
} apply_job_t;

/* ---- checks ---- */

static char *read_list(apply_job_t *self, const char *path)
{
    buf_t content = {0};
    const char *problem = input_read_file(self->cli, path, PROGRAM_LIST_BYTES_MAX, &content);
    char *error = problem ? xasprintf("%s: %s", path, problem)
                          : program_list_parse(buf_slice(&content), &self->list);
    buf_deinit(&content);
    return error;
}

/* A missing directory is not created, because in a container it means that the program's volume is not mounted. */
static char *locate_file(program_file_t *file, const char *user)
{
    struct stat info = {0};
    /* A program that can write to its directory must not redirect this command, which often runs as root. */
    if (lstat(file->path, &info) == 0 && S_ISLNK(info.st_mode)) {
        return xasprintf("%s is a symbolic link: remove it, or name its target with --output",
                         file->path);
    }
    atomic_file_t target;
    char *error = atomic_file_init(&target, file->path);
    const char *slash = strrchr(target.path, '/');
    const char *name = slash ? slash + 1 : target.path;
    char *parent = xasprintf("%.*s.", (int)(name - target.path), target.path);
    if (stat(parent, &info) != 0 && errno == ENOENT) {
        free(error);
        error = xasprintf(
            "the directory of %s does not exist: create it, or mount the volume of \"%s\" there",
            file->path, user);
    }
    file->identity = xasprintf("%ju/%ju/%s", (uintmax_t)info.st_dev, (uintmax_t)info.st_ino, name);
    free(parent);
    atomic_file_deinit(&target);
    return error;
}

static char *read_file(program_file_t *file, const program_entry_t *program)
{
    struct stat info;
    file->exists = lstat(file->path, &info) == 0;
    if (!file->exists) {
        return NULL;
    }
    file->mode = info.st_mode & ALLPERMS;
    char *error = credentials_file_read(file->path, &file->old);
    /* A mistyped --output must not destroy an unrelated file. */
    if (error && ((program->output && info.st_size > 0) || access(file->path, R_OK) != 0)) {
        return error;
    }
    free(error);
    return file->old.cluster.ca_key
               ? xasprintf("%s is a cluster secret, which is never overwritten", file->path)
               : NULL;
}

static char *read_files(apply_job_t *self)
{
    char *error = NULL;
    self->files = xcalloc(self->list.count, sizeof *self->files);
    for (size_t i = 0; i < self->list.count && !error; i++) {
        const program_entry_t *program = &self->list.items[i];
        program_file_t *file = &self->files[i];
        /* In a container, such a file would be written outside the program's volume. */
        if (program->output && program->output[0] != '/' &&
            flags_changed(&self->cli->flags, "dir")) {
            return xasprintf("--output %s would not be relative to %s: remove the flag, or use an "
                             "absolute path",
                             program->output, flags_string(&self->cli->flags, "dir"));
        }
        file->path = program->output
                         ? xstrdup(program->output)
                         : xasprintf("%s/%s/quoral.creds", flags_string(&self->cli->flags, "dir"),
                                     program->user);
        error = locate_file(file, program->user);
        error = error ? error : read_file(file, program);
        for (size_t k = 0; k < i && !error; k++) {
            if (strcmp(self->files[k].identity, file->identity) == 0) {
                error = xasprintf("\"%s\" and \"%s\" would share the file %s",
                                  self->list.items[k].user, program->user, file->path);
            }
        }
    }
    return error;
}

static char *read_arguments(apply_job_t *self, const strings_t *args)
{
    const char *name = flags_string(&self->cli->flags, "name");
    if (args->n != 1) {
        return xstrdup("credentials apply takes one file, or - for standard input");
    }
    if (!name[0] || strchr(name, '/')) {
        return xstrdup("--name must not be empty or contain a slash");
    }
    if (!flags_string(&self->cli->flags, "dir")[0]) {
        return xstrdup("--dir must not be empty");
    }
    char *error = read_list(self, args->items[0]);
    return error ? error : read_files(self);
}

/* Runs only when needed, because it waits for members that have not joined. */
static int find_endpoints(apply_job_t *self)
{
    return self->endpoints.endpoints ? EXIT_DONE
                                     : credentials_find_endpoints(self->cli, &self->endpoints);
}

static int read_cluster(apply_job_t *self)
{
    cli_t *cli = self->cli;
    if (cli->printer.ops != &printer_simple) {
        return cli_fail(cli, EXIT_BAD_FEATURE, "credentials apply supports only -w simple");
    }
    if (!cli->credentials.user) {
        return cli_fail(
            cli, EXIT_BAD_ARGS,
            "credentials apply needs a cluster that runs with --secret, and its root.creds or "
            "cluster.secret in --credentials or QUORAL_CREDENTIALS");
    }
    int code = managed_users_init(&self->users, cli, flags_string(&cli->flags, "name"),
                                  flags_bool(&cli->flags, "dry-run"));
    bool must_compare = flags_changed(&cli->flags, "advertise-endpoints") ||
                        flags_changed(&cli->flags, "advertise-native-endpoints");
    return code || !must_compare ? code : find_endpoints(self);
}

static int check_ownership(apply_job_t *self, const char *user, const program_file_t *file)
{
    ownership_t ownership = OWNERSHIP_FOREIGN;
    int code = managed_users_find_ownership(&self->users, user, &ownership);
    if (!code && ownership == OWNERSHIP_CUT_OFF) {
        (void)fprintf(
            self->cli->err,
            "Warning: skipping the user \"%s\", because it lacks the role %s%s. To let the "
            "program back in, grant that role with `user grant-role`\n",
            user, self->users.role_prefix, user);
        strings_add(&self->skipped, user);
        return EXIT_DONE;
    }
    if (!code && ownership == OWNERSHIP_FOREIGN) {
        return cli_fail(
            self->cli, EXIT_BAD_ARGS,
            "the user \"%s\" exists, but this list did not create it: choose another name, "
            "or remove the user with `user delete`",
            user);
    }
    if (!code && file->old.user && strcmp(file->old.user, user) != 0) {
        code = managed_users_find_ownership(&self->users, file->old.user, &ownership);
    }
    return code || ownership == OWNERSHIP_MANAGED
               ? code
               : cli_fail(self->cli, EXIT_BAD_ARGS,
                          "%s belongs to a user that this list does not manage: "
                          "move it, or choose another file",
                          file->path);
}

static bool is_skipped(const apply_job_t *self, const char *user)
{
    return strings_contain(self->skipped.items, self->skipped.n, user);
}

/* ---- files ---- */

static const Quoral__Credential *find_credential(const apply_job_t *self, const char *user,
                                                 const credentials_file_t *file)
{
    uint8_t key[CURVE_KEY_BYTES];
    (void)curve_key_decode(slice_str(file->curve_public_key), key);
    for (size_t i = 0; i < self->users.credentials->n_credentials; i++) {
        const Quoral__Credential *credential = self->users.credentials->credentials[i];
        if (strcmp(credential->user, user) == 0 &&
            slice_equal(slice(credential->curve_key.data, credential->curve_key.len),
                        slice(key, sizeof key))) {
            return credential;
        }
    }
    return NULL;
}

static bool differs(const char *a, const char *b)
{
    return strcmp(a ? a : "", b ? b : "") != 0;
}

/* Returns how to announce the writing of the file, or NULL if the file can stay. */
static const char *choose_action(const apply_job_t *self, const program_entry_t *program,
                                 const program_file_t *file)
{
    const credentials_file_t *old = &file->old;
    const flags_t *flags = &self->cli->flags;
    if (!old->user) {
        return file->exists ? "replace the damaged file" : "create the file";
    }
    const Quoral__Credential *credential = find_credential(self, program->user, old);
    if (!credential || differs(old->ca, self->cli->credentials.ca)) {
        return "replace the invalid file";
    }
    if (differs(old->lifetime, program->lifetime) ||
        (flags_changed(flags, "advertise-endpoints") &&
         differs(old->endpoints, self->endpoints.endpoints)) ||
        (flags_changed(flags, "advertise-native-endpoints") &&
         differs(old->native_endpoints, self->endpoints.native_endpoints))) {
        return "replace the outdated file";
    }
    bool is_due =
        credential->expires_s <= (uint64_t)time(NULL) + program->lifetime_s / RENEWAL_FRACTION;
    return is_due ? "renew the file" : NULL;
}

static int update_file(apply_job_t *self, const program_entry_t *program,
                       const program_file_t *file)
{
    const mode_t shared = flags_bool(&self->cli->flags, "world-readable") ? S_IRGRP | S_IROTH : 0;
    const char *action = choose_action(self, program, file);
    int code = action ? find_endpoints(self) : EXIT_DONE;
    if (!code && action &&
        managed_users_announce(&self->users, program->user, action, file->path)) {
        code = credentials_issue_file(self->cli, program, &self->endpoints, file->path,
                                      S_IRUSR | S_IWUSR | shared);
    }
    if (!code && file->exists && (file->mode & shared) != shared &&
        managed_users_announce(&self->users, program->user, "let all users read", file->path) &&
        fchmodat(AT_FDCWD, file->path, file->mode | shared, AT_SYMLINK_NOFOLLOW) != 0) {
        return cli_fail(self->cli, EXIT_ERROR, "%s: %s", file->path, strerror(errno));
    }
    return code;
}

/* A replaced credential may still be in use, so it stays until it expires. Removing it then keeps regular renewals from
 * reaching LIMIT_CREDENTIALS. */
static int remove_expired(apply_job_t *self, uint64_t now_s)
{
    int code = EXIT_DONE;
    for (size_t i = 0; !code && i < self->users.credentials->n_credentials; i++) {
        const Quoral__Credential *old = self->users.credentials->credentials[i];
        Quoral__CredentialListResponse *revoked = NULL;
        if (old->expires_s <= now_s && program_list_has(&self->list, old->user) &&
            !is_skipped(self, old->user) &&
            managed_users_announce(&self->users, old->user, "remove the expired credential",
                                   old->id)) {
            code = credentials_revoke(self->cli, old->user, old->id, &revoked);
        }
        quoral__credential_list_response__free_unpacked(revoked, NULL);
    }
    return code;
}

/* ---- lists without a name ---- */

/* Returns whether the file's user has since been given another credential. The cluster lists them oldest first. A
 * credential that the cluster does not know, as after a restore, does not count as superseded. */
static bool is_superseded(const apply_job_t *self, const credentials_file_t *file)
{
    const Quoral__Credential *own = find_credential(self, file->user, file);
    const Quoral__Credential *newest = NULL;
    for (size_t i = 0; i < self->users.credentials->n_credentials; i++) {
        const Quoral__Credential *credential = self->users.credentials->credentials[i];
        newest = strcmp(credential->user, file->user) == 0 ? credential : newest;
    }
    return own && own != newest;
}

/* Returns whether an earlier run of this list may have written the file. The cluster need not know its credential,
 * which may have been revoked, or be newer than a restored backup. */
static bool is_from_list(const apply_job_t *self, const credentials_file_t *file)
{
    return file->user && managed_users_was_listed(&self->users, file->user) &&
           !differs(file->ca, self->cli->credentials.ca);
}

static bool has_valid_credential(const apply_job_t *self, const char *user)
{
    const uint64_t now_s = (uint64_t)time(NULL);
    bool has_valid = false;
    for (size_t i = 0; i < self->users.credentials->n_credentials; i++) {
        const Quoral__Credential *credential = self->users.credentials->credentials[i];
        has_valid |= strcmp(credential->user, user) == 0 && credential->expires_s > now_s;
    }
    return has_valid;
}

static int refuse_other_list(const apply_job_t *self, const char *action, const char *user)
{
    return cli_fail(self->cli, EXIT_BAD_ARGS,
                    "this %s that was applied with other files, such as \"%s\", so "
                    "nothing was changed. Give a second list, such as a copy for staging, its own "
                    "--name and its own program names. If this is an edit of the first list, pass "
                    "--name=default (--dry-run previews that)",
                    action, user);
}

/* Two lists without --name would delete each other's users. Both may have a "worker", and each a file for it, so a
 * list that also adds users must have some program's latest file. */
static int check_deletions(const apply_job_t *self)
{
    const managed_users_t *users = &self->users;
    bool adds_user = false;
    bool has_file = false;
    bool has_latest_file = false;
    for (size_t i = 0; i < self->list.count; i++) {
        const credentials_file_t *old = &self->files[i].old;
        adds_user |= !managed_users_was_listed(users, self->list.items[i].user);
        has_file |= is_from_list(self, old);
        has_latest_file |=
            old->user && managed_users_was_listed(users, old->user) && !is_superseded(self, old);
    }
    for (size_t i = 0; i < users->users->n_names; i++) {
        const char *user = users->users->names[i];
        if (managed_users_was_listed(users, user) && !program_list_has(&self->list, user) &&
            ((adds_user && !has_latest_file) || (!has_file && has_valid_credential(self, user)))) {
            return refuse_other_list(self, "would delete users of a list", user);
        }
    }
    return EXIT_DONE;
}

/* A copy of a list for another environment has the same programs, but other files and permissions. One file under --dir
 * vouches for the others there, so that a lost volume does not stop an edit. */
static int check_changes(const apply_job_t *self)
{
    bool is_same_dir = false;
    for (size_t i = 0; i < self->list.count; i++) {
        is_same_dir |= !self->list.items[i].output && is_from_list(self, &self->files[i].old);
    }
    for (size_t i = 0; i < self->list.count; i++) {
        const program_entry_t *program = &self->list.items[i];
        const bool is_here =
            is_from_list(self, &self->files[i].old) || (is_same_dir && !program->output);
        permissions_t *wanted = permissions_new(&program->grants);
        const bool changes = !permissions_are_equivalent(self->files[i].granted, wanted);
        permissions_destroy(&wanted);
        if (changes && !is_here && !is_skipped(self, program->user) &&
            has_valid_credential(self, program->user)) {
            return refuse_other_list(self, "would change users of a list", program->user);
        }
    }
    return EXIT_DONE;
}

/* ---- the command ---- */

static int check_program(apply_job_t *self, const program_entry_t *program, program_file_t *file)
{
    int code = check_ownership(self, program->user, file);
    code = code ? code : managed_users_fetch(&self->users, program->user, &file->granted);
    char *error = code ? NULL : permissions_check_bare(file->granted, &program->grants);
    code = error ? cli_fail(self->cli, EXIT_BAD_ARGS, "%s: %s", program->user, error) : code;
    free(error);
    return code;
}

static int apply(apply_job_t *self)
{
    const uint64_t now_s = (uint64_t)time(NULL);
    const bool is_named = flags_changed(&self->cli->flags, "name");
    int code = is_named ? EXIT_DONE : check_deletions(self);
    for (size_t i = 0; !code && i < self->list.count; i++) {
        code = check_program(self, &self->list.items[i], &self->files[i]);
    }
    code = code || is_named ? code : check_changes(self);
    for (size_t i = 0; !code && i < self->list.count; i++) {
        const program_entry_t *program = &self->list.items[i];
        if (!is_skipped(self, program->user)) {
            code = managed_users_update(&self->users, program, self->files[i].granted);
            code = code ? code : update_file(self, program, &self->files[i]);
        }
    }
    code = code ? code : managed_users_prune(&self->users, &self->list);
    code = code ? code : remove_expired(self, now_s);
    if (code) {
        return code;
    }
    const size_t count = self->users.changes;
    if (count == 0) {
        (void)fputs("No changes\n", self->cli->out);
    } else {
        (void)fprintf(self->cli->out, "%s %zu change%s\n",
                      self->users.is_dry_run ? "Would make" : "Made", count, count == 1 ? "" : "s");
    }
    return printer_flush(&self->cli->printer);
}

static int run(cli_t *cli, const strings_t *args)
{
    apply_job_t self = {.cli = cli};
    int code = cli_report(cli, EXIT_BAD_ARGS, read_arguments(&self, args));
    code = code ? code : cli_connect(cli);
    code = code ? code : read_cluster(&self);
    if (!code && self.files && self.users.credentials) {
        code = apply(&self);
    }
    for (size_t i = 0; self.files && i < self.list.count; i++) {
        free(self.files[i].path);
        free(self.files[i].identity);
        credentials_file_deinit(&self.files[i].old);
        permissions_destroy(&self.files[i].granted);
    }
    free(self.files);
    strings_deinit(&self.skipped);
    credentials_file_deinit(&self.endpoints);
    managed_users_deinit(&self.users);
    program_list_deinit(&self.list);
    return code;
}

const command_t credentials_apply = {
    .name = "apply",
    .arguments = "<file>",
    .summary = "Makes users, permissions and credentials files match a list of programs",
    .text =
        "Makes users, permissions and credentials files match a list of programs. Each line of\n"
        "the file (- for standard input) has the arguments of one \"credentials create\":\n\n"
        "  worker --serve resize --read /config/\n"
        "  shop --call resize --expires 90d --output /etc/shop/quoral.creds\n\n"
        "A program's file defaults to NAME/quoral.creds, and its directory must exist. It is\n"
        "replaced if it is invalid or in the last third of its lifetime. Permissions and\n"
        "programs that are no longer listed are removed, but users that the list did not create\n"
        "are left alone. An empty or malformed list changes nothing.",
    .flags = apply_flags,
    .run = run,
};
