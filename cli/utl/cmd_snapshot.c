/* snapshot status: summarises a snapshot. `snapshot restore` is in cmd_restore.c. */
#include <stdlib.h>

#include "base/xalloc.h"
#include "cli/utl/utl.h"
#include "store/etcd/backup_reader.h"
#include "store/etcd/file_status.h"

static int run_status(cli_t *cli, const strings_t *args)
{
    snapshot_file_t file;
    file_status_t status;
    bolt_t bolt;
    char *error = NULL;
    if (args->n != 1) {
        return cli_fail(cli, EXIT_BAD_ARGS, "snapshot status requires exactly one argument");
    }
    int code = cli_choose_printer(cli, false);
    code = code ? code : utl_open(cli, args->items[0], &file);
    if (code) {
        return code;
    }
    if (snapshot_file_database(&file, &bolt, &error) == 0) {
        error = file_status(&bolt, &status);
    }
    bool has_hash = file.hash.len || snapshot_file_has_partial_hash(&file);
    if (!error && has_hash && snapshot_file_check_hash(&file, &error) == SNAPSHOT_FILE_REFUSED) {
        free(error);
        error =
            xasprintf("%s does not match its checksum, so it cannot be restored: it is damaged, "
                      "or was modified, for example by \"etcdutl hashkv\"",
                      args->items[0]);
    }
    /* etcd's own database has no checksum, but every snapshot that Quoral writes has one. */
    if (!error && !has_hash && !backup_is_directory(args->items[0]) &&
        description_read(&bolt, &(description_t){0})) {
        (void)fprintf(cli->err,
                      "Warning: %s has no checksum, so it was not verified, and a restore refuses "
                      "it; copy or save the snapshot again\n",
                      args->items[0]);
    }
    snapshot_file_close(&file);
    return error ? cli_report(cli, EXIT_ERROR, error)
                 : PRINT(&cli->printer, file_summary,
                         &(file_summary_t){.hash = status.hash,
                                           .revision = status.revision,
                                           .keys = status.keys,
                                           .bytes = status.bytes,
                                           .version = status.version});
}

static const command_t command_status = {
    .name = "status",
    .arguments = "<snapshot file or etcd data directory>",
    .summary = "Shows the hash, revision, key count, size and version of a snapshot file",
    .text =
        "Checks that a snapshot file is intact, and shows its hash, revision, key count, size "
        "and\n"
        "storage version. It also accepts the data directory of a stopped etcd. The input is not\n"
        "modified.",
    .run = run_status,
};

static const command_t *const children[] = {&command_restore_dir, &command_status, NULL};

const command_t command_snapshot_file = {
    .name = "snapshot",
    .summary = "Inspects and restores snapshot files (backups in etcd's format)",
    .group = GROUP_FILES,
    .children = children,
};
