/* clear-conflict: makes a stopped member forget why it refuses to serve, to found a cluster or to force a new one. */
#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "cli/utl/member_dirs.h"
#include "cli/utl/utl.h"
#include "store/data_dir/data_dir_join.h"

static const struct {
    data_dir_note_t note;
    const char *report;
} notes[] = {
    {NOTE_EARLIER_CLUSTER,
     "Cleared the record of an earlier cluster: this member may found a new, empty cluster."},
    {NOTE_CONFLICT,
     "Cleared the conflict: this member serves its data again, unless the conflict recurs."},
    {NOTE_FORCED, "Cleared the record of --force-new-cluster: the flag takes effect again."},
};

/* Locking would create a mistyped directory, and would finish setting data aside without knowing the --wal-dir. */
static char *check_path(const char *path)
{
    char *member = xasprintf("%s/member", path);
    char *marker = xasprintf("%s/SETTING_ASIDE", member);
    char *error = NULL;
    if (access(member, F_OK) != 0) {
        error = xasprintf("cannot access %s: %s; pass the member's --data-dir", member,
                          strerror(errno));
    } else if (access(marker, F_OK) == 0) {
        error = xstrdup("the member was setting damaged data aside: start it, so that it finishes");
    }
    free(marker);
    free(member);
    return error;
}

static char *lock(const cli_t *cli, const char *path, data_dir_t **dir_p)
{
    const data_dir_cfg_t cfg = {.path = path};
    uint64_t begin_us = clock_monotonic_us();
    char *error = NULL;
    while (data_dir_lock(dir_p, io_posix(), &cfg, &error) == DATA_DIR_LOCKED) {
        free(error);
        if (!utl_wait(cli, begin_us)) {
            return xasprintf("%s is in use by another process: stop the member first", path);
        }
    }
    return error;
}

static char *clear_notes(const data_dir_t *dir, FILE *out)
{
    char *error = NULL;
    bool has_cleared = false;
    for (size_t i = 0; i < sizeof notes / sizeof *notes && !error; i++) {
        bytes_t *content = NULL;
        if (data_dir_read_note(dir, notes[i].note, &content, &error) == 0 && content &&
            data_dir_delete_note(dir, notes[i].note, &error) == 0) {
            fprintf(out, "%s\n", notes[i].report);
            has_cleared = true;
        }
        bytes_unref(&content);
    }
    if (!error && !has_cleared) {
        fputs("Nothing to clear.\n", out);
    }
    return error;
}

static int run_clear_conflict(cli_t *cli, const strings_t *args)
{
    if (args->n > 1 || (args->n == 1 && !args->items[0][0])) {
        return cli_fail(cli, EXIT_BAD_ARGS, "clear-conflict takes one data directory");
    }
    data_dir_t *dir = NULL;
    member_dirs_t dirs;
    char *error = member_dirs_choose(&dirs, cli, args->n ? args->items[0] : NULL);
    error = error ? error : check_path(dirs.data);
    error = error ? error : lock(cli, dirs.data, &dir);
    error = error ? error : clear_notes(dir, cli->out);
    data_dir_close(&dir);
    member_dirs_deinit(&dirs);
    return cli_report(cli, EXIT_ERROR, error);
}

const command_t command_clear_conflict = {
    .name = "clear-conflict",
    .arguments = "[<data directory>]",
    .summary = "Makes a stopped member forget a conflict or an earlier cluster",
    .text = "Makes a stopped member forget a conflict, an earlier cluster, and its last use of\n"
            "--force-new-cluster. Its data is not modified. These records prevent a second\n"
            "cluster, so first make sure that the other cluster is stopped for "
            "good.\n\n" MEMBER_DIRS_HELP,
    .group = GROUP_FILES,
    .run = run_clear_conflict,
};
