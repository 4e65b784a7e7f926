#include "server/storage/recover_snapshot_shell.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/damage.h"
#include "server/storage/restore_shell.h"
#include "store/data_dir/data_dir_join.h"
#include "store/etcd/export_file.h"
#include "store/io/dir.h"

static char *find_saved(const data_dir_t *dir, char **path_p)
{
    bytes_t *note = NULL;
    char *error = NULL;
    if (data_dir_read_note(dir, NOTE_RECOVERING, &note, &error) == 0 && bytes_len(note) > 0) {
        *path_p = xasprintf("%.*s", (int)bytes_len(note), (const char *)bytes_slice(note).data);
        if (!dir_has_file(io_posix(), *path_p)) {
            free(*path_p);
            *path_p = NULL;
        }
    }
    bytes_unref(&note);
    return error;
}

/* The disk's reserve stays free, because the member would refuse writes without it. */
static char *write_snapshot(kv_t *kv, const char *target, const char *path)
{
    io_t *io = io_posix();
    char *part = xasprintf("%s/history.part", target);
    (void)io_remove(io, part); /* so that its space counts as free */
    char *error = export_file_write(kv, io, part, disk_space_spare(disk_space_of(target)));
    int rc = error ? 0 : io_rename(io, part, path);
    rc = error || rc ? rc : io_sync_dir(io, target);
    if (rc) {
        io_error(&error, rc, "cannot create %s", path);
    }
    (void)io_remove(io, part);
    free(part);
    if (!error) {
        return NULL;
    }
    char *text = xasprintf(
        "the history cannot be saved, so the recovery is unfinished: %s. Fix that and repeat this "
        "command, or add --snapshot-dir with a directory on another disk. To give up the history, "
        "add --no-snapshot",
        error);
    free(error);
    return text;
}

char *recover_snapshot_save(const data_dir_t *dir, kv_t *kv, const char *target, char **path_p)
{
    *path_p = NULL;
    mvcc_head_t head;
    if (mvcc_head(kv_latest(kv), &head) != 0) {
        return xstrdup(kv_error_or(kv, DAMAGE_MALFORMED));
    }
    char *error = find_saved(dir, path_p);
    if (error || *path_p || head.compacted == head.revision) {
        return error;
    }
    char *name = restore_shell_dated_name("history");
    *path_p = xasprintf("%s/%s-%" PRId64 ".db", target, name, head.revision);
    free(name);
    return data_dir_save_note(dir, NOTE_RECOVERING, slice_str(*path_p), &error) != 0
               ? error
               : write_snapshot(kv, target, *path_p);
}
