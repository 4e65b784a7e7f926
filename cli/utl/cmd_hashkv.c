/* hashkv: computes the hash of the key history in a snapshot or etcd data directory. */
#include "cli/utl/utl.h"
#include "store/etcd/file_status.h"

static const flag_def_t hashkv_flags[] = {
    {"rev", 0, FLAG_INT, "0", "hash the history up to this revision (0 means the latest)"},
    {0},
};

static int run_hashkv(cli_t *cli, const strings_t *args)
{
    snapshot_file_t file;
    file_hash_t hash;
    bolt_t bolt;
    char *error = NULL;
    int64_t revision = flags_int(&cli->flags, "rev");
    if (args->n != 1) {
        return cli_fail(cli, EXIT_ERROR, "accepts 1 arg(s), received %zu", args->n);
    }
    if (revision < 0) {
        return cli_fail(cli, EXIT_BAD_ARGS, "--rev must not be negative");
    }
    int code = cli_choose_printer(cli, false);
    code = code ? code : utl_open(cli, args->items[0], &file);
    if (code) {
        return code;
    }
    if (snapshot_file_database(&file, &bolt, &error) == 0) {
        error = file_hash(&bolt, revision, &hash);
    }
    snapshot_file_close(&file);
    return error ? cli_report(cli, EXIT_ERROR, error)
                 : PRINT(&cli->printer, file_hashkv,
                         &(file_hashkv_t){.hash = hash.hash,
                                          .revision = hash.revision,
                                          .compacted = hash.compacted});
}

const command_t command_hashkv = {
    .name = "hashkv",
    .arguments = "<snapshot file or etcd data directory>",
    .summary = "Prints a hash of the key history in a snapshot file",
    .text =
        "Prints a hash of the key history in a snapshot file, or in the data directory of a "
        "stopped\n"
        "etcd. It equals the output of \"quoralctl endpoint hashkv\" for a server with the same\n"
        "history. The input is not modified.",
    .group = GROUP_FILES,
    .flags = hashkv_flags,
    .run = run_hashkv,
};
