#include "store/data_dir/data_dir_reset.h"

#include <stdlib.h>

#include "base/big_endian.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/raft_log/configuration.h"
#include "store/data_dir/backup_note.h"
#include "store/data_dir/data_dir_join.h"
#include "store/data_dir/data_dir_private.h"
#include "store/wal/wal_dir.h"

#define STAGING_DIR "restoring"

char *data_dir_check_reset(const data_dir_t *self)
{
    bytes_t *note = NULL;
    char *error = NULL;
    if (data_dir_read_note(self, NOTE_RESETTING, &note, &error) != 0) {
        return error;
    }
    char *staging = xasprintf("%s/" STAGING_DIR, self->member);
    if (note) {
        error = xasprintf("`quorald restore` or `quorald reset` was interrupted in %s: run that "
                          "command again",
                          self->path);
    } else if (!dir_is_missing(self->io, staging)) {
        error = xasprintf("`quorald restore` was interrupted before it changed any data: run it "
                          "again, or delete %s to start without the backup",
                          staging);
    }
    free(staging);
    bytes_unref(&note);
    return error;
}

/* ---- the old data ---- */

/* Founders that have all been reset must wait for the restored member instead of founding an empty cluster. The note
 * has the format of server/joining/joiner_evidence.c. A damaged log is no error here: it is a reason to reset. */
static int remember_cluster(const data_dir_t *self, bool *has_log, char **error)
{
    const wal_read_cfg_t cfg = {.memory_bytes_max = LIMIT_WAL_START_BYTES};
    wal_recovered_t log = {0};
    char *damage = NULL;
    *has_log = wal_read(self->io, self->wal, &cfg, &log, &damage) != WAL_ABSENT;
    free(damage);
    uint64_t index = 0;
    slice_t encoded = bytes_slice(wal_recovered_configuration(&log, &index));
    configuration_t members = {0};
    bool was_alone = configuration_decode(&members, encoded) == 0 && members.count == 1;
    uint8_t id[sizeof(uint64_t)];
    write_be(id, log.identity.cluster_id, sizeof id);
    configuration_deinit(&members);
    wal_recovered_deinit(&log);
    return *has_log && !was_alone
               ? data_dir_save_note(self, NOTE_EARLIER_CLUSTER, slice(id, sizeof id), error)
               : 0;
}

static bool is_taken(const data_dir_t *self, const char *name)
{
    char *data = xasprintf("%s/%s", self->path, name);
    char *wal = xasprintf("%s/%s", self->wal, name);
    bool yes = !dir_is_missing(self->io, data) || !dir_is_missing(self->io, wal);
    free(wal);
    free(data);
    return yes;
}

/* An interrupted move continues into the same directory, so that the old data stays together. Returns NULL if no name
 * is free. */
static char *choose_name(const data_dir_t *self, const char *wanted, slice_t begun)
{
    enum { SUFFIX_MAX = 100 };
    if (begun.len > 0 && !memchr(begun.data, '/', begun.len) && begun.data[0] > '.') {
        return xasprintf("%.*s", (int)begun.len, (const char *)begun.data);
    }
    char *name = xstrdup(wanted);
    for (int suffix = 2; name && is_taken(self, name); suffix++) {
        free(name);
        name = suffix <= SUFFIX_MAX ? xasprintf("%s-%d", wanted, suffix) : NULL;
    }
    return name;
}

/* Markers such as CONFLICT and SHORT_LOG describe the old data, so they move with it. */
static bool belongs_to_data(const char *name)
{
    static const char *const staying[] = {
        "LOCK", "wal", STAGING_DIR, "RESETTING", "EARLIER_CLUSTER", "SECURED"};
    for (size_t i = 0; i < sizeof staying / sizeof *staying; i++) {
        if (strcmp(name, staying[i]) == 0) {
            return false;
        }
    }
    return true;
}

static char *move_aside(const data_dir_t *self, const char *wanted, slice_t begun, char **aside_p)
{
    char *name = choose_name(self, wanted, begun);
    if (!name) {
        return xasprintf("cannot create %s/%s: it exists or cannot be read", self->path, wanted);
    }
    char *error = NULL;
    bool has_log = false;
    int rc = begun.len ? 0 : remember_cluster(self, &has_log, &error);
    if (rc == 0 && (begun.len || has_log || !dir_is_missing(self->io, self->root))) {
        rc = data_dir_save_note(self, NOTE_RESETTING, slice_str(name), &error);
        rc = rc ? rc : move_data(self, name, belongs_to_data, &error);
        *aside_p = xasprintf("%s/%s", self->path, name);
    }
    free(name);
    rc = rc ? rc : data_dir_save_note(self, NOTE_RESETTING, slice_str(""), &error);
    return rc ? error : NULL;
}

static void visit_data(const data_dir_t *self, const data_dir_cfg_t *paths,
                       void (*visit)(void *context, const data_dir_t *dir), void *context)
{
    data_dir_t *dir = data_dir_peek(self->io, paths);
    visit(context, dir);
    data_dir_close(&dir);
}

void data_dir_each_previous(const data_dir_t *self,
                            void (*visit)(void *context, const data_dir_t *dir), void *context)
{
    char **names = NULL;
    size_t count = 0;
    (void)io_list(self->io, self->path, &names, &count); /* on failure there are no names */
    for (size_t i = 0; i < count; i++) {
        char *data = xasprintf("%s/%s", self->path, names[i]);
        char *wal = xasprintf("%s/%s", self->wal, names[i]);
        if (slice_starts_with(slice_str(names[i]), slice_str(DATA_DIR_ASIDE_PREFIX))) {
            const data_dir_cfg_t paths = {.path = data,
                                          .wal_path = dir_is_missing(self->io, wal) ? NULL : wal};
            visit_data(self, &paths, visit, context);
        }
        free(wal);
        free(data);
    }
    io_names_free(&names, count);
    visit_data(self, &(data_dir_cfg_t){.path = self->path, .wal_path = self->wal}, visit, context);
}

/* ---- the restored member ---- */

bool data_dir_was_restored_from(const data_dir_t *self, slice_t backup)
{
    bytes_t *note = NULL;
    char *error = NULL;
    const bool yes = data_dir_read_note(self, NOTE_RESTORED, &note, &error) == 0 && note &&
                     slice_equal(bytes_slice(note), backup);
    bytes_unref(&note);
    free(error);
    return yes;
}

static char *check_first_time(const data_dir_t *self, slice_t backup)
{
    return data_dir_was_restored_from(self, backup)
               ? xstrdup("this member was already restored from this backup, so nothing was "
                         "changed; to go back to the backup again, run `quorald reset` first")
               : NULL;
}

/* The staged log is not moved, because the member's own may belong on another disk. */
static char *install(const data_dir_t *self, const data_dir_reset_cfg_t *cfg, const char *staging,
                     uint64_t old_epoch)
{
    char *error = NULL;
    char *member = xasprintf("%s/member", staging);
    int rc = move_store(self->io, member, self->member, &error);
    free(member);
    slice_t unconfirmed = slice_str(*cfg->has_auth ? "auth" : "");
    rc = rc ? rc : data_dir_save_note(self, NOTE_UNCONFIRMED, unconfirmed, &error);
    rc = rc ? rc : data_dir_save_note(self, NOTE_RESTORED, cfg->backup, &error);
    /* A continuous backup may have been started or retired since the backup was made. */
    uint64_t epoch = cfg->restore->backup_epoch;
    backup_note_t note = {.epoch = old_epoch > epoch ? old_epoch : epoch};
    error = rc ? error : backup_note_save(self, note);
    return error ? error : restore_create_wal(self->io, cfg->restore, self->wal);
}

static char *remove_staging(const data_dir_t *self, const char *staging)
{
    char *error = NULL;
    int rc = restore_remove_tree(self->io, staging);
    return rc && io_error(&error, rc, "cannot remove %s", staging) ? error : NULL;
}

static char *stage(const data_dir_t *self, const restore_cfg_t *restore, const char *staging)
{
    restore_cfg_t staged = *restore;
    staged.data_dir = staging;
    staged.wal_dir = NULL;
    char *error = remove_staging(self, staging);
    return error ? error : restore_member(self->io, &staged);
}

char *data_dir_reset(const data_dir_t *self, const data_dir_reset_cfg_t *cfg, char **aside_p)
{
    *aside_p = NULL;
    char *error = NULL;
    bytes_t *begun = NULL;
    if (data_dir_check_movable(self, &error) != 0 ||
        data_dir_read_note(self, NOTE_RESETTING, &begun, &error) != 0) {
        return error;
    }
    char *staging = xasprintf("%s/" STAGING_DIR, self->member);
    backup_note_t old = {0};
    if (cfg->restore) {
        free(backup_note_read(self, &old)); /* damage is a reason to restore */
        error = begun ? NULL : check_first_time(self, cfg->backup);
    }
    /* An interrupted move is finished first, so that the old data can be read while the new store is filled. */
    const bool is_half_moved = bytes_len(begun) > 0;
    error = is_half_moved ? move_aside(self, cfg->name, bytes_slice(begun), aside_p) : error;
    error = error || !cfg->restore ? error : stage(self, cfg->restore, staging);
    error = error || is_half_moved ? error : move_aside(self, cfg->name, slice_str(""), aside_p);
    error = error || !cfg->restore ? error : install(self, cfg, staging, old.epoch);
    error = error ? error : remove_staging(self, staging);
    free(staging);
    bytes_unref(&begun);
    return error || data_dir_delete_note(self, NOTE_RESETTING, &error) != 0 ? error : NULL;
}
