#include "server/storage/restore_shell.h"

#include <errno.h>
#include <grp.h>
#include <inttypes.h>
#include <libgen.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/big_endian.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "messages/version.h"
#include "server/joining/own_address_shell.h"
#include "server/security/node_secret_shell.h"
#include "server/storage/previous_data_shell.h"
#include "server/storage/restore_report.h"
#include "store/data_dir/data_dir_reset.h"
#include "store/etcd/backup_reader.h"
#include "store/etcd/file_status.h"
#include "store/etcd/import.h"
#include "store/io/dir.h"

/* The new revision must exceed all that clients have seen, including those after an earlier restore of the same backup.
 * Only the clock can tell, because every disk may be new. It counts 100,000 revisions a second since 2025, which for
 * decades fits into the 14 digits that Lua prints exactly. */
#define REVISION_EPOCH_US INT64_C(1735689600000000)
enum { US_PER_REVISION = 10 };

typedef struct {
    const options_t *options;
    backup_reader_t backup;
    uint8_t identity[BACKUP_HASH_BYTES]; /* equal when the same command is repeated */
    import_cfg_t import;
    imported_t imported;
    node_secret_t secret;
    data_dir_t *dir;
    revocations_t revoked;
    buf_t credentials; /* the report on them */
} restore_command_t;

int64_t restore_shell_clock_revision(void)
{
    int64_t revision = ((int64_t)clock_unix_us() - REVISION_EPOCH_US) / US_PER_REVISION;
    return revision > 1 ? revision : 1;
}

char *restore_shell_dated_name(const char *prefix)
{
    char date[sizeof "20260101T000000Z"] = "";
    time_t now = time(NULL);
    struct tm utc;
    (void)strftime(date, sizeof date, "%Y%m%dT%H%M%SZ", gmtime_r(&now, &utc));
    return xasprintf("%s-%s", prefix, date);
}

/* ---- checks that come before any change ---- */

char *restore_shell_check_alone(const options_t *options)
{
    bootstrap_t bootstrap = {0};
    free(options_bootstrap(options, NULL, &bootstrap)); /* only the number of members matters */
    bool is_alone = bootstrap.count == 1 && !options->join_existing && !*options->discovery_srv;
    bootstrap_deinit(&bootstrap);
    return is_alone ? NULL
                    : xstrdup("restoring a cluster on one member requires --join: use it instead "
                              "of --initial-cluster, or run `quoralutl snapshot restore` on every "
                              "member");
}

static char *check_member(const options_t *options)
{
    if (options->force_new_cluster) {
        return xstrdup("a restore already creates a new cluster: remove --force-new-cluster");
    }
    if (options->refuses_new) {
        return options_explain_refusal(options);
    }
    if (options->max_level && options->max_level < FEATURE_LEVEL) {
        return xstrdup("a restored cluster has this version's feature level: remove "
                       "--max-feature-level, or restore with the older version's quoralutl");
    }
    if (options->join.founders.count > 0) {
        return own_address_may_be_founder(options)
                   ? NULL
                   : xstrdup("this member is not one of the founders in --join: restore on a "
                             "founder, or set --initial-advertise-peer-urls if this is one");
    }
    return restore_shell_check_alone(options);
}

static char *read_backup(restore_command_t *self)
{
    const options_t *options = self->options;
    moment_t at = {0};
    char *error = options->restore_at ? moment_parse(options->restore_at, &at) : NULL;
    error = error ? error : backup_reader_open(&self->backup, options->restore_file, at);
    if (error) {
        char *text = xasprintf("nothing was changed: %s", error);
        free(error);
        return text;
    }
    self->import.revision = self->backup.revision;
    self->import.newest = self->backup.newest;
    self->import.keeps_checkpoints = options->keeps_checkpoints;
    memcpy(self->identity, self->backup.chain.hash.data, sizeof self->identity);
    if (options->restore_at) {
        write_be(self->identity, at.time_ms | (uint64_t)at.revision, sizeof(uint64_t));
    }
    self->import.clock_revision = options->keeps_revision ? 0 : restore_shell_clock_revision();
    return file_check(&self->backup.chain.bolt);
}

/* ---- the data directory ---- */

/* Root becomes the owner of the member's directory, or of its nearest parent that exists. Unlike a chown afterwards,
 * this leaves no file of root's after a crash, and follows no link with root's rights. */
char *restore_shell_become_owner(const char *data_dir)
{
    char *member = xasprintf("%s/member", data_dir);
    struct stat info = {0};
    char *path = member;
    while (lstat(path, &info) != 0 && strcmp(path, ".") != 0 && strcmp(path, "/") != 0) {
        path = dirname(path);
    }
    if (info.st_uid == 0) {
        (void)stat(path, &info); /* root may have linked the directory to another disk */
    }
    char *error = NULL;
    if (geteuid() == 0 && info.st_uid != 0) {
        struct passwd entry;
        struct passwd *user = NULL; /* a user in a container may have no entry */
        char strings[4096];
        (void)getpwuid_r(info.st_uid, &entry, strings, sizeof strings, &user);
        gid_t group = user ? user->pw_gid : info.st_gid;
        if ((user ? initgroups(user->pw_name, group) : setgroups(0, NULL)) != 0 ||
            setgid(group) != 0 || setuid(info.st_uid) != 0) {
            error = xasprintf("cannot become the owner of %s: %s; run this command as user %u",
                              path, strerror(errno), (unsigned)info.st_uid);
        }
    }
    free(member);
    return error;
}

char *restore_shell_reset(const data_dir_t *dir, data_dir_reset_cfg_t cfg, char **aside_p)
{
    char *name = restore_shell_dated_name(DATA_DIR_ASIDE_PREFIX);
    cfg.name = name;
    char *error = data_dir_reset(dir, &cfg, aside_p);
    free(name);
    return error;
}

char *restore_shell_lock(const options_t *options, data_dir_t **dir_p)
{
    const data_dir_cfg_t paths = {.path = options->data_dir, .wal_path = options->wal_dir};
    char *error = NULL;
    if (data_dir_lock(dir_p, io_posix(), &paths, &error) == DATA_DIR_LOCKED) {
        char *text = xasprintf("%s; stop the member first", error);
        free(error);
        return text;
    }
    return error;
}

static char *replace_data(const options_t *options, const data_dir_t *dir, data_dir_reset_cfg_t cfg)
{
    char *aside = NULL;
    char *error = cfg.restore ? node_secret_guard_data(options, dir) : NULL;
    error = error ? error : restore_shell_reset(dir, cfg, &aside);
    if (!error && aside) {
        printf("Moved the previous data to %s", aside);
        if (options->wal_dir) {
            printf(" and %s%s", options->wal_dir, strrchr(aside, '/'));
        }
        printf(". Delete it after you have checked the cluster.\n");
    }
    free(aside);
    return error;
}

/* ---- the commands ---- */

static char *fill(void *context, kv_t *kv)
{
    restore_command_t *self = context;
    if (self->secret.shared) {
        previous_data_find_revocations(self->dir, &self->backup.chain,
                                       slice(self->identity, sizeof self->identity),
                                       &self->revoked);
    }
    self->import.omitted_credentials = &self->revoked.keys;
    char *error = import_chain(&self->backup.chain, &self->import, kv, &self->imported);
    if (!error && restore_report_credentials(kv_latest(kv), self->secret.shared, &self->revoked,
                                             (uint64_t)time(NULL), &self->credentials) != 0) {
        error = xstrdup("the users in the backup cannot be read; use another backup");
    }
    return error;
}

/* With --join, the member replaces this configuration at its first start, when it knows its addresses. */
static char *create_member(restore_command_t *self)
{
    const options_t *options = self->options;
    bootstrap_member_t own = {
        .id = clock_random_seed() | 1, .name = options->name, .urls = options->advertise_peer};
    bytes_t *configuration =
        bootstrap_configuration(&(bootstrap_t){.members = &own, .count = 1, .is_restoring = true});
    self->import.members = bytes_slice(configuration);
    const restore_cfg_t restore = {
        .identity = {.cluster_id = clock_random_seed() | 1, .member_id = own.id},
        .configuration = configuration,
        .backup_epoch = description_backup_epoch(&self->backup.chain.bolt),
        .fill = fill,
        .context = self};
    char *error =
        replace_data(options, self->dir,
                     (data_dir_reset_cfg_t){.restore = &restore,
                                            .backup = slice(self->identity, sizeof self->identity),
                                            .has_auth = &self->imported.has_auth});
    bytes_unref(&configuration);
    return error;
}

static void print_summary(const restore_command_t *self)
{
    const options_t *options = self->options;
    printf("Restored the backup into %s (keys: %" PRIu64 ", leases: %" PRIu64 ", revision: %" PRId64
           ").\n",
           options->data_dir, self->imported.keys, self->imported.leases, self->imported.revision);
    if (self->imported.lock_keys) {
        printf("Ended the backup's locks and elections, which may have changed hands since "
               "(holders and waiters: %" PRIu64 ").\n",
               self->imported.lock_keys);
    }
    if (self->imported.has_auth) {
        puts("Users, passwords and roles are those of the backup: repeat any later changes.");
    }
    if (self->credentials.len) {
        fwrite(self->credentials.data, 1, self->credentials.len, stdout);
    }
    puts(options->join.founders.count > 0
             ? "Run `quorald reset` on every other member that has data, then start all members."
             : "Start the member as usual.");
}

/* The backup is opened first, because it may be readable only by root. */
static char *run_restore(const options_t *options)
{
    restore_command_t self = {.options = options,
                              .backup = {.needs_hash = true, .chain.progress = stderr}};
    char *error = check_member(options);
    error = error ? error : read_backup(&self);
    error = error ? error : restore_shell_become_owner(options->data_dir);
    error = error ? error : node_secret_init(&self.secret, options);
    error = error ? error : restore_shell_lock(options, &self.dir);
    error = error ? error : create_member(&self);
    data_dir_close(&self.dir);
    if (!error) {
        print_summary(&self);
    }
    buf_deinit(&self.credentials);
    revocations_deinit(&self.revoked);
    node_secret_deinit(&self.secret);
    backup_chain_close(&self.backup.chain);
    return error;
}

static char *run_reset(const options_t *options)
{
    if (dir_is_missing(io_posix(), options->data_dir) &&
        (!options->wal_dir || dir_is_missing(io_posix(), options->wal_dir))) {
        printf("%s does not exist, so nothing was changed.\n", options->data_dir);
        return NULL;
    }
    data_dir_t *dir = NULL;
    char *error = restore_shell_become_owner(options->data_dir);
    error = error ? error : restore_shell_lock(options, &dir);
    error = error ? error : replace_data(options, dir, (data_dir_reset_cfg_t){0});
    data_dir_close(&dir);
    if (!error) {
        printf("The member in %s is empty.\n", options->data_dir);
    }
    return error;
}

int restore_shell_run(const options_t *options)
{
    char *error = options->action == OPTIONS_RESTORE ? run_restore(options) : run_reset(options);
    if (!error) {
        return 0;
    }
    fprintf(stderr, "Error: %s\n", error);
    free(error);
    return 1;
}
