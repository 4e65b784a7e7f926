/* backup list: verifies a directory of `quoralctl backup follow`, and shows what it can restore.
 * backup select: chooses the files to download from a copy of that directory. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "cli/utl/bucket.h"
#include "cli/utl/utl.h"
#include "store/etcd/backup_choice.h"
#include "store/etcd/backup_reader.h"

/* *copied_p is the last usable revision of the history's earlier chains. Returns whether the chain is intact. */
static bool list_chain(const cli_t *cli, const catalog_chain_t *listed, int64_t *copied_p)
{
    backup_chain_t chain = {.progress = cli->err};
    description_t first = {0};
    char *error = backup_load_chain(&chain, listed, (moment_t){0});
    if (chain.last.revision && description_read(&chain.bolt, &first)) {
        if (*copied_p && first.compacted > *copied_p + 1) {
            (void)fprintf(cli->out, "  gap: revisions %" PRId64 " to %" PRId64 "\n", *copied_p + 1,
                          first.compacted - 1);
        }
        uint64_t began_ms = catalog_chain_began_ms(listed);
        began_ms = began_ms > first.revision_ms ? began_ms : first.revision_ms;
        (void)fprintf(cli->out, "  %s to %s, revisions %" PRId64 " to %" PRId64 ", files: %zu\n",
                      moment_time(began_ms).text, moment_time(chain.last.time_ms).text,
                      first.revision, chain.last.revision, chain.count + 1);
        *copied_p = chain.last.revision > *copied_p ? chain.last.revision : *copied_p;
    }
    bool is_intact = error == NULL;
    if (error) {
        (void)fprintf(cli->out, "  unusable: %s\n", error);
    }
    free(error);
    backup_chain_close(&chain);
    return is_intact;
}

static char *list_all(const cli_t *cli, const char *path)
{
    catalog_t catalog;
    int64_t copied = 0;
    bool is_intact = true;
    char *error = catalog_read(&catalog, path);
    for (size_t i = 0; !error && i < catalog.count; i++) {
        if (i == 0 || !catalog_successor(&catalog, i - 1)) {
            (void)fprintf(cli->out, "%s\n", catalog.chains[i].history);
            copied = 0;
        }
        if (catalog_is_expired(&catalog, i)) {
            (void)fprintf(cli->out, "  expired: %s has no full snapshot\n", catalog.chains[i].path);
        } else {
            is_intact &= list_chain(cli, &catalog.chains[i], &copied);
        }
    }
    if (!error && (catalog.count == 0 || !is_intact)) {
        error = xasprintf("%s %s", path,
                          is_intact
                              ? "has no files of `quoralctl backup follow`"
                              : "has missing or damaged files; --at can restore only listed times");
    }
    catalog_deinit(&catalog);
    return error;
}

static char *check_moment(const cli_t *cli, const char *path, const char *text)
{
    moment_t at = {0};
    char *error = moment_parse(text, &at);
    return error ? error : utl_check_backup(cli, path, at);
}

static int run_list(cli_t *cli, const strings_t *args)
{
    if (args->n != 1 || strcmp(flags_string(&cli->flags, "write-out"), "simple") != 0) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "backup list takes one directory, and has only the simple format");
    }
    char *error = flags_changed(&cli->flags, "at")
                      ? check_moment(cli, args->items[0], flags_string(&cli->flags, "at"))
                      : list_all(cli, args->items[0]);
    (void)fflush(cli->out);
    return cli_report(cli, EXIT_ERROR, error);
}

static const flag_def_t list_flags[] = {
    {"at", 0, FLAG_STRING, "",
     "verify only what a restore needs for this time, revision or \"latest\""},
    {0},
};

static const command_t command_list = {
    .name = "list",
    .arguments = "<directory>",
    .summary = "Verifies a continuous backup, and lists its usable times",
    .text =
        "Verifies the files of \"quoralctl backup follow\", and lists the usable times of each\n"
        "history. It exits with 1 if a file is missing or damaged.",
    .flags = list_flags,
    .run = run_list,
};

static int run_select(cli_t *cli, const strings_t *args)
{
    if (args->n || strcmp(flags_string(&cli->flags, "write-out"), "simple") != 0) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "backup select reads file names from the standard input, and has only the "
                        "simple format");
    }
    catalog_t catalog = {0};
    moment_t at = {0};
    char *error = moment_parse(flags_string(&cli->flags, "at"), &at);
    error = error ? error : bucket_read_listing(stdin, "", &catalog);
    error = error ? error : backup_check_one_history(&catalog, "the listing");
    if (!error) {
        choice_download(&catalog, at);
    }
    for (size_t i = 0; !error && i < catalog.count; i++) {
        for (size_t j = 0; j < catalog.chains[i].count; j++) {
            char *path = catalog_file_path(catalog.chains[i].path, &catalog.chains[i].files[j]);
            (void)fprintf(cli->out, "%s\n", path);
            free(path);
        }
    }
    catalog_deinit(&catalog);
    /* A restore cannot detect that the last files are missing. */
    if (!error && (fflush(cli->out) || ferror(cli->out))) {
        error = xstrdup("cannot write the selected names");
    }
    return cli_report(cli, EXIT_ERROR, error);
}

static const flag_def_t select_flags[] = {
    {"at", 0, FLAG_STRING, "latest", "the time or revision to restore"},
    {0},
};

static const command_t command_select = {
    .name = "select",
    .summary = "Chooses the files of a continuous backup that a restore needs",
    .text =
        "Reads the names of the uploaded files from the standard input, one per line, and prints\n"
        "those that a restore with the same --at needs. The names start with \"history-\" or "
        "\"chain-\".\n"
        "Use it for a destination that \"backup fetch\" cannot reach through rclone.",
    .flags = select_flags,
    .run = run_select,
};

static const command_t *const children[] = {&command_backup_fetch, &command_backup_rehearse,
                                            &command_list, &command_select, NULL};

const command_t command_backup_files = {
    .name = "backup",
    .summary = "Downloads, tests and inspects backups",
    .group = GROUP_FILES,
    .children = children,
};
