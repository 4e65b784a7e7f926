/* defrag: reclaims the disk space of deleted data in a stopped member's data directory. It is the offline form of
 * `quoralctl defrag`. */
#include <stdlib.h>
#include <time.h>

#include "base/time/clock_shell.h"
#include "base/text/go_value.h"
#include "base/xalloc.h"
#include "cli/utl/member_dirs.h"
#include "cli/utl/utl.h"
#include "messages/damage.h"
#include "messages/version.h"
#include "store/data_dir/data_dir.h"
#include "store/kv/kv_read_only.h"
#include "store/mvcc/mvcc_read.h"
#include "base/time/time_units.h"

enum { POLL_NS = 20000000 };

static const flag_def_t defrag_flags[] = {
    {"data-dir", 0, FLAG_STRING, "", "data directory of a stopped member"},
    {0},
};

static bool has_file(const char *data_dir, const char *name)
{
    char *path = xasprintf("%s/member/%s", data_dir, name);
    io_file_t *file = NULL;
    bool yes = io_open(io_posix(), path, 0, &file) == 0;
    if (yes) {
        (void)io_close(io_posix(), &file); /* nothing was written */
    }
    free(path);
    return yes;
}

/* Checks that this is a Quoral data directory, because opening one creates missing files. Returns NULL or an error. */
static char *check_member(const char *data_dir)
{
    if (has_file(data_dir, "store/CURRENT")) {
        return NULL;
    }
    return has_file(data_dir, "snap/db")
               ? xstrdup("this is an etcd data directory: use etcd's etcdutl to defragment it")
               : xasprintf(
                     "%s/member/store/CURRENT is missing: this is not a Quoral data directory",
                     data_dir);
}

/* Opens the directory, waiting up to --timeout for a running member to stop. */
static int open_dir(const cli_t *cli, const char *path, data_dir_t **dir_p, char **error)
{
    const data_dir_cfg_t cfg = {.path = path};
    uint64_t begin_us = clock_monotonic_us();
    int rc = data_dir_open(dir_p, io_posix(), &cfg, error);
    while (rc == DATA_DIR_LOCKED && utl_wait(cli, begin_us)) {
        free(*error);
        *error = NULL;
        rc = data_dir_open(dir_p, io_posix(), &cfg, error);
    }
    return rc;
}

/* Opens the store for writing only after it has passed the checks that need no WAL. Returns NULL or an error. The
 * caller closes *kv_p in either case. It stays NULL if the directory holds no database yet. */
static char *open_verified(const data_dir_t *dir, kv_t **kv_p)
{
    const kv_leveldb_cfg_t cfg = {.path = data_dir_store(dir)};
    const kv_read_only_cfg_t read_only = {.scratch = data_dir_scratch(dir)};
    char *error = NULL;
    mvcc_head_t head;
    if (kv_leveldb_open_read_only(kv_p, &cfg, &read_only, &error) != 0) {
        return error;
    }
    int rc = mvcc_head(kv_latest(*kv_p), &head);
    if (rc != 0) {
        return xstrdup(kv_error_or(*kv_p, DAMAGE_MALFORMED));
    }
    if (head.level > FEATURE_LEVEL) {
        return xstrdup("the data was written by a newer version: use that version's quoralutl");
    }
    return kv_leveldb_make_writable(*kv_p, &error) ? error : NULL;
}

static char *defragment(const data_dir_t *dir)
{
    const struct timespec pause = {.tv_nsec = POLL_NS};
    kv_t *kv = NULL;
    char *error = NULL;
    bool is_migrated = false;
    int rc = migration_dir_is_migrated(data_dir_migration(dir), &is_migrated, &error);
    if (rc || !is_migrated) {
        return error ? error
                     : xstrdup("the data was written by an old version: start the member once to "
                               "migrate it");
    }
    error = open_verified(dir, &kv);
    if (error || !kv) {
        kv_close(&kv);
        return error;
    }
    kv_defragment(kv);
    while ((rc = kv_defragmented(kv)) == KV_LATER) {
        nanosleep(&pause, NULL);
    }
    if (rc == KV_NO_SPACE) {
        error = xstrdup("part of the store could not be defragmented: not enough disk space or "
                        "file descriptors");
    } else if (rc) {
        error = xstrdup(kv_error(kv));
    }
    kv_close(&kv);
    return error;
}

static int defragment_path(cli_t *cli, const char *path)
{
    data_dir_t *dir = NULL;
    uint64_t begin_us = clock_monotonic_us();
    char *error = utl_refuse_backup(path);
    error = error ? error : check_member(path);
    if (!error && open_dir(cli, path, &dir, &error) == 0) {
        error = defragment(dir);
        data_dir_close(&dir);
    }
    if (error) {
        int code =
            cli_fail(cli, EXIT_ERROR, "Failed to defragment etcd data[%s] (%s)", path, error);
        free(error);
        return code;
    }
    char took[GO_DURATION_BYTES];
    go_format_duration((int64_t)(clock_monotonic_us() - begin_us) * NS_PER_US, took);
    fprintf(cli->err, "Finished defragmenting %s. took %s\n", path, took);
    return EXIT_DONE;
}

static int run_defrag(cli_t *cli, const strings_t *args)
{
    const char *path = flags_string(&cli->flags, "data-dir");
    if (args->n > 0) {
        return cli_fail(cli, EXIT_BAD_ARGS, "defrag takes no arguments");
    }
    /* An empty value is a script's unset variable, which must not select the default. */
    bool is_empty = !path[0] && flags_changed(&cli->flags, "data-dir");
    member_dirs_t dirs = {0};
    char *error = is_empty ? NULL : member_dirs_choose(&dirs, cli, path[0] ? path : NULL);
    if (!dirs.data) { /* scripts match etcdutl's error */
        free(error);
        error = xstrdup("required flag(s) \"data-dir\" not set");
    }
    int code = error ? cli_report(cli, EXIT_ERROR, error) : defragment_path(cli, dirs.data);
    member_dirs_deinit(&dirs);
    return code;
}

const command_t command_defrag_dir = {
    .name = "defrag",
    .summary = "Reclaims disk space in the data directory of a stopped member",
    .text =
        "Reclaims the disk space of compacted history in the data directory of a stopped member.\n"
        "For a running member, use \"quoralctl defrag\".\n\n" MEMBER_DIRS_HELP,
    .group = GROUP_FILES,
    .flags = defrag_flags,
    .run = run_defrag,
};
