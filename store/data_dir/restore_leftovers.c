#include "store/data_dir/restore_leftovers.h"

#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/damage.h"
#include "messages/limits.h"
#include "messages/remedies.h"
#include "store/data_dir/data_dir_private.h"
#include "store/kv/kv_leftovers.h"
#include "store/mvcc/write/mvcc_load.h"
#include "store/wal/wal_dir.h"

/* The first segment of any member that was not restored has the base index 0. */
static bool begins_with_restore(const wal_recovered_t *log)
{
    return log->segment_count > 0 && log->segments[0].sequence == 1 &&
           log->segments[0].base_index == LOAD_INDEX;
}

/* A member reopens its store before it runs. That remains visible even if its log has lost every write. */
static bool has_unopened_store(io_t *io, const char *data_dir)
{
    char *store = xasprintf("%s/member/store/1", data_dir);
    bool yes = kv_was_never_reopened(io, store);
    free(store);
    return yes;
}

bool restore_is_unstarted(io_t *io, const char *data_dir, const wal_recovered_t *log)
{
    /* A member records a new term before any vote or entry. */
    bool is_unused = begins_with_restore(log) && log->segment_count == 1 && log->term == LOAD_TERM;
    bool is_intact = !log->is_torn && (log->last_batch_bytes || log->damaged_sequence > 1);
    bool has_own_marker = log->recorded_end.sequence != 0 && log->damaged_sequence == 0;
    return is_unused && is_intact && !has_own_marker && has_unopened_store(io, data_dir);
}

static bool has_unstarted_log(const data_dir_t *dir, const char *path)
{
    const wal_read_cfg_t cfg = {.memory_bytes_max = LIMIT_WAL_START_BYTES};
    wal_recovered_t log = {0};
    char *error = NULL;
    bool yes = wal_read(dir->io, path, &cfg, &log, &error) >= 0 &&
               restore_is_unstarted(dir->io, dir->path, &log);
    wal_recovered_deinit(&log);
    free(error);
    return yes;
}

/* Configuration entries do not count, because --force-new-cluster appends one before the store is opened. */
static bool has_run(const wal_recovered_t *log)
{
    for (size_t i = 0; i < log->entries.count; i++) {
        if (log->entries.items[i].type != ENTRY_CONFIGURATION) {
            return true;
        }
    }
    return log->evicted.index > LOAD_INDEX;
}

/* Returns true if --wal-dir has a used log, while the restored store's own log is in member/wal. All restored stores
 * end at the same index and term, so the log of an earlier restore would be replayed onto a later one. */
static bool has_older_log(const data_dir_t *dir, const wal_recovered_t *log)
{
    if (!dir->wal_lock || !has_run(log) || !has_unopened_store(dir->io, dir->path)) {
        return false;
    }
    char *restored_wal = xasprintf("%s/wal", dir->member);
    bool yes = has_unstarted_log(dir, restored_wal);
    free(restored_wal);
    return yes;
}

static char *copied_over(const data_dir_t *dir, const char *path, const char *leftover)
{
    return xasprintf("%s: a restored member was copied over an older one: %s still has "
                     "%s. " RESTORE_LEFTOVERS_REMEDY,
                     dir->path, path, leftover);
}

char *restore_check_leftovers(const data_dir_t *dir, const wal_recovered_t *log, const char *damage)
{
    if (!restore_is_unstarted(dir->io, dir->path, log)) {
        return has_older_log(dir, log) ? copied_over(dir, dir->wal, "the older write-ahead log")
                                       : NULL;
    }
    if (log->damaged_sequence != 0) {
        return copied_over(dir, dir->wal, "the older log's end marker or segments");
    }
    if (damage) {
        /* The advice after the finding is for a member that has run. */
        const char *advice = strstr(damage, DAMAGE_REMEDY);
        advice = advice ? advice : strstr(damage, ": " LOST_LOG_REMEDY);
        return xasprintf(
            "%s: a restored member was copied over an older one, or is incomplete or damaged: "
            "%.*s. " RESTORE_LEFTOVERS_REMEDY,
            dir->path, (int)(advice ? (size_t)(advice - damage) : strlen(damage)), damage);
    }
    return kv_may_have_older_list(dir->io, dir->store)
               ? copied_over(dir, dir->store, "files of the older store")
               : NULL;
}

int check_not_restored(const data_dir_t *self, const char *marker, char **error)
{
    if (!has_unstarted_log(self, self->wal)) {
        return 0;
    }
    *error = copied_over(self, self->member, marker);
    return DATA_DIR_CORRUPT;
}
