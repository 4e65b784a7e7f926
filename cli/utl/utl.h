/* utl: quoralutl, the offline tool for snapshots, etcd databases and the data directories of stopped members. It never
 * contacts a member. Its commands, flags and output match etcdutl's, and it is also installed under that name. */
#pragma once

#include "cli/cli.h"
#include "store/etcd/backup_catalog.h"
#include "store/etcd/snapshot_file.h"

/* Sleeps briefly before another attempt at a locked file. Returns false once --timeout has passed since `begin_us`. */
bool utl_wait(const cli_t *cli, uint64_t begin_us);
/* Returns the path of the database in an etcd data directory, or NULL if `path` is not a directory. The caller frees
 * it. */
char *utl_database_in(const char *path);
/* Opens a snapshot file, or the database in an etcd data directory, for reading. Waits up to --timeout while etcd has
 * it open. Returns 0, or prints the error and returns an exit code. */
int utl_open(cli_t *cli, const char *path, snapshot_file_t *file)
    __attribute__((warn_unused_result));
/* For commands that need a data directory. If `path` is a regular file, returns an error that includes any defect it
 * has as a backup, and that the caller frees. Otherwise returns NULL. */
char *utl_refuse_backup(const char *path);
/* Verifies the files that a restore of the moment needs, and prints its revision. Returns NULL, or an error that the
 * caller frees. */
char *utl_check_backup(const cli_t *cli, const char *path, moment_t at);
/* Deletes a directory recursively, if it exists, without following links. Returns NULL, or an error that the caller
 * frees. */
char *utl_remove_tree(const char *path);

extern const command_t command_defrag_dir;
extern const command_t command_snapshot_file;
extern const command_t command_backup_files;
extern const command_t command_backup_fetch;
extern const command_t command_backup_rehearse;
extern const command_t command_restore_dir; /* snapshot restore */
extern const command_t command_hashkv;
extern const command_t command_verify;
extern const command_t command_salvage;
extern const command_t command_clear_conflict;
extern const command_t command_init;
extern const command_t command_certificates;

extern const program_t program_quoralutl;
/* Runs quoralutl and returns its exit code. */
int utl_run(char *const *argv, size_t argc, char *const *env, FILE *out, FILE *err);
