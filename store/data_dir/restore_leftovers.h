/* restore_leftovers: recognizes a restored member/ that was copied over an older one. Not pure: reads through the
 * directory's io, and changes nothing. The caller holds the directory.
 *
 * Both members use the same file names, and no file of a store records which store it belongs to. Nothing proves that
 * such a copy is complete, so the older files are reported instead of removed
 * (docs/internals/data_directory.md, "Restored directories"). */
#pragma once

#include "store/data_dir/data_dir.h"
#include "store/wal/wal_recover.h"

#define RESTORE_LEFTOVERS_REMEDY                                                                   \
    "Move everything out of the data directory and any --wal-dir, then restore again with this "   \
    "member's --data-dir and --wal-dir"

/* Returns true if no member has used the restored store in `data_dir`, or the restored segment that `log` begins with.
 * wal_read may have rejected `log`. */
bool restore_is_unstarted(io_t *io, const char *data_dir, const wal_recovered_t *log);

/* Call this after the startup checks, with the damage that they found, or NULL if they passed. Returns an error, which
 * the caller frees, if the member must be restored again. Otherwise returns NULL. */
char *restore_check_leftovers(const data_dir_t *dir, const wal_recovered_t *log,
                              const char *damage);
