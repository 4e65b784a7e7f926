#include "cli/utl/utl.h"

#include <errno.h>
#include <ftw.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>

#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "cli/hints.h"
#include "base/time/time_units.h"
#include "store/etcd/backup_reader.h"

enum { POLL_NS = 50000000, OPEN_DIRECTORIES_MAX = 16 };

static const flag_def_t global_flags[] = {
    {"timeout", 0, FLAG_DURATION, "10s",
     "how long to wait while another process has the file open for writing; 0 waits indefinitely"},
    {"write-out", 'w', FLAG_STRING, "simple", "output format: fields, json, simple or table"},
    {0},
};

static const command_t command_completion = COMMAND_COMPLETION("quoralutl");

/* In etcdutl's order, which determines the order of suggestions. */
static const command_t *const commands[] = {
    &command_defrag_dir,     &command_snapshot_file,
    &command_hashkv,         &command_backup_files,
    &command_verify,         &command_salvage,
    &command_clear_conflict, &command_init,
    &command_certificates,   &command_version,
    &command_completion,     &command_options,
    &command_help,           NULL,
};

static const command_t root = {
    .name = "quoralutl",
    .summary = "The offline tool for Quoral and etcd data files; it also creates certificates.",
    .text =
        "The offline tool for Quoral and etcd data files. It restores and inspects backups, "
        "checks\n"
        "and salvages data directories, and creates certificates. It never connects to a member;\n"
        "use quoralctl for a running cluster.",
    .children = commands,
};

bool utl_wait(const cli_t *cli, uint64_t begin_us)
{
    const struct timespec pause = {.tv_nsec = POLL_NS};
    int64_t timeout_us = flags_duration_ns(&cli->flags, "timeout") / NS_PER_US;
    if (timeout_us != 0 && (int64_t)(clock_monotonic_us() - begin_us) >= timeout_us) {
        return false;
    }
    nanosleep(&pause, NULL);
    return true;
}

char *utl_database_in(const char *path)
{
    char **names = NULL;
    size_t count = 0;
    bool is_dir = io_list(io_posix(), path, &names, &count) == 0;
    io_names_free(&names, count);
    return is_dir ? xasprintf("%s/member/snap/db", path) : NULL;
}

char *utl_refuse_backup(const char *path)
{
    struct stat info;
    if (stat(path, &info) < 0 || !S_ISREG(info.st_mode)) {
        return NULL;
    }
    snapshot_file_t file;
    char *flaw = NULL;
    if (snapshot_file_open(&file, io_posix(), path, &flaw) == 0) {
        snapshot_file_close(&file);
    }
    char *error = xasprintf(
        "%s is a file, not a data directory; `quoralutl snapshot status` checks a backup%s%s", path,
        flaw ? ": " : "", flaw ? flaw : "");
    free(flaw);
    return error;
}

int utl_open(cli_t *cli, const char *path, snapshot_file_t *file)
{
    uint64_t begin_us = clock_monotonic_us();
    char *inside = utl_database_in(path);
    char *error = NULL;
    path = inside ? inside : path;
    int rc = snapshot_file_open(file, io_posix(), path, &error);
    while (rc == SNAPSHOT_FILE_LOCKED && utl_wait(cli, begin_us)) {
        free(error);
        error = NULL;
        rc = snapshot_file_open(file, io_posix(), path, &error);
    }
    if (rc == 0 && snapshot_file_has_partial_hash(file)) {
        hint_partial_hash(cli->err, path);
    }
    free(inside);
    return rc ? cli_report(cli, EXIT_ERROR, error) : EXIT_DONE;
}

char *utl_check_backup(const cli_t *cli, const char *path, moment_t at)
{
    backup_reader_t backup = {.needs_hash = true, .chain.progress = cli->out};
    char *error = backup_reader_open(&backup, path, at);
    backup_chain_close(&backup.chain);
    return error;
}

static int remove_entry(const char *path, const struct stat *info, int kind, struct FTW *place)
{
    (void)info;
    (void)kind;
    (void)place;
    return remove(path);
}

char *utl_remove_tree(const char *path)
{
    return nftw(path, remove_entry, OPEN_DIRECTORIES_MAX, FTW_DEPTH | FTW_PHYS) && errno != ENOENT
               ? xasprintf("cannot delete %s: %s", path, strerror(errno))
               : NULL;
}

const program_t program_quoralutl = {
    .root = &root,
    .alias = "etcdutl",
    .globals = global_flags,
    .globals_text = "These flags apply to every command.",
};

int utl_run(char *const *argv, size_t argc, char *const *env, FILE *out, FILE *err)
{
    cli_t self = {.program = &program_quoralutl,
                  .out = out,
                  .err = err,
                  .argv = argv,
                  .argc = argc,
                  .env = env};
    int code = program_run(&self);
    flags_deinit(&self.flags);
    return code;
}
