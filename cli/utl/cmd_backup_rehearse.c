/* backup rehearse: restores a backup into a temporary directory, reads the restored store, and deletes it. */
#include <errno.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/text/go_value.h"
#include "base/time/clock_shell.h"
#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "cli/exec.h"
#include "cli/temporary.h"
#include "cli/utl/child.h"
#include "cli/utl/utl.h"
#include "net/bootstrap.h"
#include "store/data_dir/generations.h"
#include "store/data_dir/restore.h"
#include "store/etcd/backup_reader.h"
#include "store/etcd/file_status.h"
#include "store/etcd/import.h"
#include "store/mvcc/maintenance/mvcc_audit.h"

/* The restored member needs an address, but is never started. */
#define PEER_URL "http://127.0.0.1:2380"

/* Scheduled and continuous backups take a snapshot daily by default, and one may be late. */
#define DIRECTORY_AGE_MAX_NS ((int64_t)48 * 3600 * NS_PER_S)

/* ---- the backup ---- */

#define SCHEDULED_SUFFIX "-????????T??????Z.db"

/* Returns the path of the directory's newest scheduled backup, whichever member has written it, or NULL. */
static char *find_scheduled(const char *dir)
{
    char **names = NULL;
    size_t count = 0;
    const char *newest = NULL;
    (void)io_list(io_posix(), dir, &names, &count); /* the reader reports a failure */
    for (size_t i = 0; i < count; i++) {
        if (fnmatch("*" SCHEDULED_SUFFIX, names[i], FNM_PERIOD) == 0 &&
            (!newest || strcmp(strrchr(names[i], '-'), strrchr(newest, '-')) > 0)) {
            newest = names[i];
        }
    }
    char *path = newest ? xasprintf("%s/%s", dir, newest) : NULL;
    io_names_free(&names, count);
    return path;
}

/* A cron job cannot know the name of the newest scheduled backup, or of the follower's current history. Returns NULL
 * for a directory that has neither. */
static char *choose_backup(const char *path, moment_t at)
{
    catalog_t catalog;
    char *error = catalog_read(&catalog, path);
    bool has_no_chain = !error && catalog.count == 0 && backup_is_directory(path);
    free(error); /* the reader reports it */
    char *newest = catalog.count == 0          ? find_scheduled(path)
                   : at.revision || at.time_ms ? NULL
                                               : xstrdup(catalog.chains[catalog.count - 1].history);
    catalog_deinit(&catalog);
    return newest || has_no_chain ? newest : xstrdup(path);
}

/* Returns the time in a scheduled backup's name, which begins with a member ID, or else 0. */
static uint64_t scheduled_time_ms(const char *path)
{
    const char *slash = strrchr(path, '/');
    const char *name = slash ? slash + 1 : path;
    const char *end = name + strspn(name, "0123456789abcdef");
    moment_t named = {0};
    if (fnmatch(SCHEDULED_SUFFIX, end, 0) == 0) {
        char *text =
            xasprintf("%.4s-%.2s-%.5s:%.2s:%.3s", end + 1, end + 5, end + 7, end + 12, end + 14);
        char *error = moment_parse(text, &named);
        named.time_ms = error ? 0 : named.time_ms;
        free(error);
        free(text);
    }
    return named.time_ms;
}

/* Returns the time up to which the backup has every write, or 0 if that is unknown. A snapshot records only the time of
 * its last change, so an idle cluster's scheduled backup needs its name to count as current. */
static uint64_t backup_time_ms(const backup_reader_t *backup, const char *path)
{
    /* etcd records no time, but keeps the description of a snapshot that it was restored from. */
    const description_t *about = &backup->chain.last;
    if (about->revision < backup->revision) {
        return 0;
    }
    uint64_t named_ms = scheduled_time_ms(path);
    return named_ms > about->time_ms ? named_ms : about->time_ms;
}

/* ---- the rehearsal ---- */

typedef struct {
    backup_reader_t backup;
    import_cfg_t import;
    imported_t imported;
    mvcc_audit_t audit;
    int64_t max_age_ns; /* 0 = no limit */
} rehearsal_t;

static char *fill(void *context, kv_t *kv)
{
    rehearsal_t *self = context;
    return import_chain(&self->backup.chain, &self->import, kv, &self->imported);
}

static char *restore(rehearsal_t *self, const char *data_dir)
{
    urls_t urls = {0};
    bootstrap_t bootstrap = {0};
    const bootstrap_cfg_t alone = {.name = "rehearsal",
                                   .cluster = "rehearsal=" PEER_URL,
                                   .token = "rehearsal",
                                   .peer_urls = &urls};
    char *error = urls_parse(&urls, PEER_URL);
    error = error ? error : bootstrap_read(&alone, &bootstrap);
    if (!error) {
        bytes_t *configuration = bootstrap_configuration(&bootstrap);
        self->import = (import_cfg_t){.revision = self->backup.revision,
                                      .members = bytes_slice(configuration)};
        const restore_cfg_t cfg = {
            .data_dir = data_dir,
            .identity = {.cluster_id = bootstrap.cluster_id, .member_id = bootstrap.own->id},
            .configuration = configuration,
            .fill = fill,
            .context = self};
        error = restore_member(io_posix(), &cfg);
        bytes_unref(&configuration);
    }
    bootstrap_deinit(&bootstrap);
    urls_deinit(&urls);
    return error;
}

/* Opens the store as a starting member does, and reads every key. */
static char *read_store(rehearsal_t *self, const char *data_dir)
{
    static const kv_damage_t no_damage;
    data_dir_t *dir = NULL;
    char *error = NULL;
    if (data_dir_open(&dir, io_posix(), &(data_dir_cfg_t){.path = data_dir}, &error)) {
        return error;
    }
    const generations_leveldb_cfg_t cfg = {.dir = dir};
    generations_t *generations = generations_leveldb_new(&cfg);
    shared_t *store = NULL;
    if (generations_open(generations, 0, &store, &error) == 0) {
        mvcc_audit_t *audit = &self->audit;
        *audit = (mvcc_audit_t){.reader = kv_latest(shared_object(store)), .damage = &no_damage};
        if (mvcc_head(audit->reader, &audit->head) || mvcc_audit_run(audit) || audit->losses ||
            audit->keys != self->imported.keys) {
            error = xstrdup("the backup was restored, but some of its keys cannot be read back");
        }
        shared_unref(&store);
    }
    generations_destroy(&generations);
    data_dir_close(&dir);
    return error;
}

/* Prints the result, or returns an error if the backup is outside the limits in the flags. */
static char *report(const cli_t *cli, const rehearsal_t *self, const char *path, moment_t at)
{
    int64_t max_age_ns = self->max_age_ns;
    uint64_t time_ms = at.time_ms ? at.time_ms : backup_time_ms(&self->backup, path);
    char age[GO_DURATION_BYTES] = "unknown";
    int64_t age_ns = 0;
    if (time_ms) {
        age_ns = (int64_t)(clock_unix_us() * NS_PER_US - time_ms * NS_PER_MS);
        go_format_duration(age_ns - age_ns % NS_PER_S, age);
    } else if (max_age_ns) {
        return xasprintf("%s does not record its time, so its age is unknown; rehearse a scheduled "
                         "or continuous backup, or name this file and omit --max-age",
                         path);
    }
    if (max_age_ns && age_ns > max_age_ns) {
        return xasprintf("%s is older than --max-age (age: %s); check that backups are still taken "
                         "and copied here, or raise that limit",
                         path, age);
    }
    /* A clock that was far ahead would otherwise hide that the backups have stopped. */
    if (max_age_ns && age_ns < -max_age_ns) {
        return xasprintf(
            "%s is dated in the future (age: %s); check the clocks of this machine and the members",
            path, age);
    }
    if (self->audit.keys < (uint64_t)flags_int(&cli->flags, "min-keys")) {
        return xasprintf("%s has fewer keys than --min-keys (keys: %" PRIu64
                         "); check that the cluster has its data, and keep the earlier backups. If "
                         "it had no keys yet, pass --min-keys 0",
                         path, self->audit.keys);
    }
    (void)fprintf(cli->out,
                  "%s can be restored (revision: %" PRId64 ", age: %s, keys: %" PRIu64 ").\n", path,
                  self->audit.head.revision, age, self->audit.keys);
    return NULL;
}

/* A directory stands for its newest backup, which must be recent. A file or a moment may be old on purpose. */
static int64_t max_age_ns_of(const cli_t *cli, const char *given, moment_t at)
{
    if (flags_changed(&cli->flags, "max-age")) {
        return flags_duration_ns(&cli->flags, "max-age");
    }
    return backup_is_directory(given) && !at.revision && !at.time_ms ? DIRECTORY_AGE_MAX_NS : 0;
}

static int rehearse(cli_t *cli, const char *given, moment_t at, const char *data_dir)
{
    rehearsal_t self = {.backup.needs_hash = true, .max_age_ns = max_age_ns_of(cli, given, at)};
    char *path = choose_backup(given, at);
    if (!path) {
        return cli_fail(cli, EXIT_ERROR, "%s contains no scheduled or continuous backup", given);
    }
    char *error = backup_reader_open(&self.backup, path, at);
    error = error ? error : file_check(&self.backup.chain.bolt);
    error = error ? error : restore(&self, data_dir);
    error = error ? error : read_store(&self, data_dir);
    error = error ? error : report(cli, &self, path, at);
    backup_chain_close(&self.backup.chain);
    free(path);
    return cli_report(cli, EXIT_ERROR, error);
}

/* A child process does the work, so that the unencrypted copy is also deleted if that is interrupted, runs out of
 * memory, or gets SIGBUS from a failing disk. */
static int rehearse_in_child(cli_t *cli, const char *path, moment_t at, const char *dir,
                             const sigset_t *mask)
{
    (void)fflush(NULL);
    pid_t child = fork();
    if (child < 0) {
        return cli_fail(cli, EXIT_ERROR, "cannot start the rehearsal: %s", strerror(errno));
    }
    if (child == 0) {
        child_unblock_signals(mask);
        int code = rehearse(cli, path, at, dir);
        _exit(fflush(NULL) ? EXIT_ERROR : code);
    }
    int status = child_wait(child);
    return WIFEXITED(status) ? WEXITSTATUS(status)
                             : cli_report(cli, EXIT_ERROR, exec_status_text(status));
}

static int run_rehearse(cli_t *cli, const strings_t *args)
{
    if (args->n != 1 || strcmp(flags_string(&cli->flags, "write-out"), "simple") != 0) {
        return cli_fail(
            cli, EXIT_BAD_ARGS,
            "backup rehearse takes one file or directory, and has only the simple format");
    }
    if (flags_changed(&cli->flags, "max-age") && flags_duration_ns(&cli->flags, "max-age") <= 0) {
        return cli_fail(cli, EXIT_BAD_ARGS, "--max-age must be positive, such as 26h");
    }
    if (flags_int(&cli->flags, "min-keys") < 0) {
        return cli_fail(cli, EXIT_BAD_ARGS, "--min-keys must not be negative");
    }
    moment_t at = {0};
    char *error = moment_parse(flags_string(&cli->flags, "at"), &at);
    if (error) {
        return cli_report(cli, EXIT_ERROR, error);
    }
    const char *parent = temporary_directory(cli->env);
    char *dir = xasprintf("%s/quoral-rehearsal-XXXXXX", parent);
    int code = EXIT_DONE;
    sigset_t mask = child_block_signals();
    if (mkdtemp(dir)) {
        code = rehearse_in_child(cli, args->items[0], at, dir, &mask);
        error = utl_remove_tree(dir);
    } else {
        error = xasprintf("cannot create a directory in %s: %s; set TMPDIR to another", parent,
                          strerror(errno));
    }
    child_unblock_signals(&mask);
    free(dir);
    return error ? cli_report(cli, EXIT_ERROR, error) : code;
}

static const flag_def_t rehearse_flags[] = {
    {"at", 0, FLAG_STRING, "latest", "the time or revision to restore"},
    {"max-age", 0, FLAG_DURATION, "0s",
     "fail if the backup is older than this, or its age is unknown; 48h for a directory without "
     "--at"},
    {"min-keys", 0, FLAG_INT, "1", "fail if the backup has fewer keys than this"},
    {0},
};

const command_t command_backup_rehearse = {
    .name = "rehearse",
    .arguments = "<snapshot file or directory>",
    .summary = "Tests that a backup can be restored",
    .text =
        "Restores a backup into a private directory in TMPDIR (by default, the first writable\n"
        "one of /var/tmp, /tmp and the working directory), reads every key, and deletes the\n"
        "directory. It prints the revision, age and number of keys, or exits with 1. It uses no\n"
        "network, and does not affect a member on the same machine.\n\n"
        "In a directory, it uses the newest scheduled backup, or a continuous backup's newest "
        "history.\n"
        "It fails if that is more than two days old, and for any backup without keys.",
    .flags = rehearse_flags,
    .run = run_rehearse,
};
