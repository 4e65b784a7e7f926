/* stopped_member: opens the data directory of a stopped member for reading, however damaged it is, and prints each
 * damaged file that it finds. Nothing in the directory is changed or created. One owner; zeroed it is closed. */
#pragma once

#include "cli/utl/member_dirs.h"
#include "cli/utl/utl.h"
#include "store/kv/kv_rescue.h"
#include "store/mvcc/mvcc_read.h"
#include "store/wal/wal_recover.h"

/* The exit status of verify and salvage when they have found damage. */
enum { EXIT_DAMAGED = 2 };

typedef struct {
    FILE *out;
    member_dirs_t dirs;
    io_file_t *lock, *wal_lock; /* held so that no member starts meanwhile */
    size_t damaged_files;

    kv_rescue_t *store; /* NULL if there is none, or if its head, users or roles cannot be read */
    mvcc_head_t head;
    bool is_store_damaged; /* one of the store's files is damaged */
    bool needs_repair;     /* written by version 0.1.0; see store/migrate/ */

    char *wal_dir;
    wal_recovered_t log;
    bool has_log; /* `log` continues the store, or begins with the first entry if there is none */
    bool is_log_cut;     /* entries that the store has not applied may be missing */
    uint64_t last_index; /* last entry that the store and the log cover without a gap */
    uint64_t commit;     /* later entries are not known to be committed */
} stopped_member_t;

/* The flag --wal-dir, which stopped_member_open reads. */
extern const flag_def_t stopped_member_flags[];

/* Waits up to --timeout for a running member to stop. `data_dir` is as for member_dirs_choose, and `scratch` as in
 * kv_read_only_cfg_t. Returns NULL, or an error that the caller frees if the directory cannot be examined. Call
 * stopped_member_close in either case. */
char *stopped_member_open(stopped_member_t *self, const cli_t *cli, const char *data_dir,
                          const char *scratch) __attribute__((warn_unused_result));
void stopped_member_close(stopped_member_t *self);

/* True if the write-ahead log alone has all of the member's data. */
bool stopped_member_has_complete_log(const stopped_member_t *self);
