/* snapshot status: summarises a snapshot. `snapshot restore` is in cmd_restore.c. */
#include <stdlib.h>

#include "base/xalloc.h"
#include "cli/utl/utl.h"
#include "store/etcd/description.h"
#include "store/etcd/file_status.h"

/* Only etcd's own database needs no checksum. It keeps the description of a Quoral snapshot that it was restored from,
 * but the restore modifies it. */
static bool needs_hash(const snapshot_file_t *file, const bolt_t *bolt)
{
    return file->mapped.len % bolt->page_bytes != 0 ||
           (!bolt->is_modified && description_read(bolt, &(description_t){0}));
}

static char *check_hash(const snapshot_file_t *file, const bolt_t *bolt, const char *path)
{
    char *error = NULL;
    if (file->hash.len == 0) {
        return needs_hash(file, bolt)
                   ? xasprintf("%s does not end with a checksum, so it cannot be restored: it is "
                               "truncated or was modified; copy or save the snapshot again",
                               path)
                   : NULL;
    }
    if (snapshot_file_check_hash(file, &error) != SNAPSHOT_FILE_REFUSED) {
        return error;
    }
    free(error);
    return xasprintf("%s does not match its checksum, so it cannot be restored: it is damaged, "
                     "or was modified, for example by \"etcdutl hashkv\"",
                     path);
}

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
    error = error ? error : check_hash(&file, &bolt, args->items[0]);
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
