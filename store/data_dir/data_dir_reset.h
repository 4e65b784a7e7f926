/* data_dir_reset: moves a stopped member's data aside, and optionally puts a restored member in its place. Not pure;
 * the caller has locked the directory (data_dir_lock).
 *
 *   <data>/member/restoring/   the restored member while it is built; the old data is still in place
 *   <data>/member/RESETTING    files are being moved; it holds NAME until the old ones are all aside
 *   <data>/NAME/member/        the old data
 *   <wal>/NAME/                its write-ahead log, if that is in --wal-dir or on another mount
 *
 * The functions return NULL, or a message that the caller frees. */
#pragma once

#include "store/data_dir/data_dir.h"
#include "store/data_dir/restore.h"

#define DATA_DIR_ASIDE_PREFIX "before" /* of each NAME */

typedef struct {
    const char *name;             /* NAME; gets a suffix if it is taken */
    const restore_cfg_t *restore; /* its directories are ignored; NULL leaves the member empty */
    slice_t backup;               /* identifies the backup, which is refused the second time */
    const bool *has_auth;         /* read after the store has been filled */
} data_dir_reset_cfg_t;

/* Sets *aside_p to <data>/NAME, which the caller frees, or to NULL if there was no data. Can be repeated after a
 * failure or a crash. */
char *data_dir_reset(const data_dir_t *self, const data_dir_reset_cfg_t *cfg, char **aside_p)
    __attribute__((warn_unused_result));
/* Calls `visit` for all data that has been set aside, oldest first, and then for the member's. These directories are
 * not locked, and serve only for reading. While data_dir_reset fills the restored store, none of them is half moved. */
void data_dir_each_previous(const data_dir_t *self,
                            void (*visit)(void *context, const data_dir_t *dir), void *context);
/* `backup` is as in data_dir_reset_cfg_t. */
bool data_dir_was_restored_from(const data_dir_t *self, slice_t backup);
/* Fails if data_dir_reset was interrupted, so that no member starts empty or with a part of its files. */
char *data_dir_check_reset(const data_dir_t *self) __attribute__((warn_unused_result));
