/* The damage markers, and setting damaged data aside.
 *
 * The data directory and --wal-dir may be mount points, so they are not renamed. Their contents move into a
 * subdirectory instead, which takes several renames. A member must never start with only some of its files, so the
 * file SETTING_ASIDE exists from before the first rename until after the last, and every step can be repeated. */
#include <assert.h>
#include <errno.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "store/data_dir/data_dir_join.h"
#include "store/data_dir/data_dir_private.h"
#include "store/wal/wal_dir.h"

#define SET_ASIDE_DIR      "set-aside"
#define SETTING_ASIDE_FILE "SETTING_ASIDE"
#define TRIAL_FILE         "move.tmp"

static const char *const mark_files[] = {
    [DAMAGE_FILES] = "DAMAGED", [DAMAGE_SHORT_LOG] = "SHORT_LOG"};

/* Unlike dir_has_file, this reports errors, so that a lack of descriptors is not mistaken for a missing marker. */
static int has_marker(const data_dir_t *self, const char *name, bool *yes, char **error)
{
    char *path = xasprintf("%s/%s", self->member, name);
    io_file_t *file = NULL;
    int rc = io_open(self->io, path, 0, &file);
    (void)io_close(self->io, &file); /* nothing was written */
    *yes = rc == 0;
    rc = rc == 0 || rc == -ENOENT ? 0 : io_error(error, rc, "cannot read %s", path);
    free(path);
    return rc;
}

int data_dir_read_mark(const data_dir_t *self, damage_t *mark, char **error)
{
    bool is_short = false;
    bool is_damaged = false;
    int rc = has_marker(self, mark_files[DAMAGE_SHORT_LOG], &is_short, error);
    rc = rc ? rc : has_marker(self, mark_files[DAMAGE_FILES], &is_damaged, error);
    *mark = is_short ? DAMAGE_SHORT_LOG : is_damaged ? DAMAGE_FILES : DAMAGE_NONE;
    return rc;
}

int data_dir_mark(const data_dir_t *self, damage_t mark, char **error)
{
    assert(mark != DAMAGE_NONE);
    return dir_create_file(self->io, self->member, mark_files[mark], error);
}

int data_dir_clear_marks(const data_dir_t *self, char **error)
{
    int rc = dir_delete_file(self->io, self->member, mark_files[DAMAGE_FILES], error);
    return rc ? rc : dir_delete_file(self->io, self->member, mark_files[DAMAGE_SHORT_LOG], error);
}

/* ---- setting data aside ---- */

/* Moves the chosen entries of the directory `from` into `to`. */
static int move_entries(io_t *io, const char *from, const char *to,
                        bool (*is_chosen)(const char *name), char **error)
{
    char **names = NULL;
    size_t count = 0;
    int rc = io_list(io, from, &names, &count);
    for (size_t i = 0; rc == 0 && i < count; i++) {
        if (is_chosen(names[i])) {
            char *old_path = xasprintf("%s/%s", from, names[i]);
            char *new_path = xasprintf("%s/%s", to, names[i]);
            rc = io_rename(io, old_path, new_path);
            free(old_path);
            free(new_path);
        }
    }
    io_names_free(&names, count);
    rc = rc ? rc : io_sync_dir(io, to); /* first, so that a power failure cannot lose both names */
    rc = rc ? rc : io_sync_dir(io, from);
    return rc ? io_error(error, rc, "cannot move the data in %s to %s", from, to) : 0;
}

static bool is_store(const char *name)
{
    return strcmp(name, "store") == 0 || strcmp(name, LIMITED_FILE) == 0;
}

/* Syncs even if the directory exists, because a process that was killed may have created it or moved files into it. */
static int make_durable_dir(io_t *io, const char *path, const char *parent, char **error)
{
    int rc = io_make_dir(io, path);
    rc = rc ? rc : io_sync_dir(io, path);
    rc = rc ? rc : io_sync_dir(io, parent);
    return rc ? io_error(error, rc, "cannot create the directory %s", path) : 0;
}

/* Moves an empty file from `dir` to the data directory, and removes it. Comparing device numbers would not do, because
 * rename also fails with EXDEV between two mounts of one file system. */
static int try_move(const data_dir_t *self, const char *dir, char **error)
{
    char *from = xasprintf("%s/" TRIAL_FILE, dir);
    char *to = xasprintf("%s/" TRIAL_FILE, self->path);
    io_file_t *file = NULL;
    int rc = io_open(self->io, from, IO_WRITE | IO_CREATE, &file);
    rc = rc ? rc : io_close(self->io, &file);
    rc = rc ? rc : io_rename(self->io, from, to);
    int removed = io_remove(self->io, rc ? from : to);
    rc = removed && (rc == 0 || rc == -EXDEV) ? removed : rc;
    free(to);
    free(from);
    return rc ? io_error(error, rc, "cannot move files from %s to %s", dir, self->path) : 0;
}

/* Without --wal-dir, member/wal can still be a mount point or a link to another disk. */
static int is_wal_separate(const data_dir_t *self, bool *yes, char **error)
{
    int rc = self->wal_lock ? 0 : try_move(self, self->wal, error);
    *yes = self->wal_lock || rc == -EXDEV;
    if (rc != -EXDEV) {
        return rc;
    }
    free(*error);
    *error = NULL;
    return 0;
}

int data_dir_check_movable(const data_dir_t *self, char **error)
{
    int rc = try_move(self, self->member, error);
    return rc || dir_is_missing(self->io, self->root) ? rc : try_move(self, self->root, error);
}

int move_store(io_t *io, const char *from, const char *to, char **error)
{
    return move_entries(io, from, to, is_store, error);
}

int move_data(const data_dir_t *self, const char *name, bool (*is_chosen)(const char *name),
              char **error)
{
    io_t *io = self->io;
    char *aside = xasprintf("%s/%s", self->path, name);
    char *member = xasprintf("%s/member", aside);
    bool is_separate = false;
    int rc = is_wal_separate(self, &is_separate, error);
    char *wal = is_separate ? xasprintf("%s/%s", self->wal, name) : xasprintf("%s/wal", member);
    rc = rc ? rc : make_durable_dir(io, aside, self->path, error);
    rc = rc ? rc : make_durable_dir(io, member, aside, error);
    rc = rc ? rc : make_durable_dir(io, wal, is_separate ? self->wal : member, error);
    rc = rc ? rc : move_entries(io, self->wal, wal, wal_is_own_file, error);
    rc = rc ? rc : move_entries(io, self->member, member, is_chosen, error);
    free(wal);
    free(member);
    free(aside);
    return rc;
}

int finish_setting_aside(const data_dir_t *self, char **error)
{
    bool has_begun = false;
    int rc = has_marker(self, SETTING_ASIDE_FILE, &has_begun, error);
    rc = rc || !has_begun ? rc : check_not_restored(self, SETTING_ASIDE_FILE, error);
    if (rc != 0 || !has_begun) {
        return rc;
    }
    char *aside = data_dir_find_set_aside(self);
    if (!aside) { /* the process that created the marker may have been killed before it synced it */
        rc = dir_create_file(self->io, self->member, SETTING_ASIDE_FILE, error);
    }
    free(aside);
    rc = rc ? rc : move_data(self, SET_ASIDE_DIR, is_store, error);
    for (data_dir_note_t note = 0; note < NOTE_COUNT; note++) {
        /* The member's successor has the same address. */
        rc = rc || note == NOTE_PUBLIC_URL ? rc : data_dir_delete_note(self, note, error);
    }
    rc = rc ? rc : data_dir_clear_marks(self, error);
    return rc ? rc : dir_delete_file(self->io, self->member, SETTING_ASIDE_FILE, error);
}

int data_dir_set_aside(data_dir_t *self, char **error)
{
    char *earlier = data_dir_find_set_aside(self);
    int rc = earlier ? io_error(error, -EEXIST, "cannot set data aside in %s", earlier) : 0;
    free(earlier);
    rc = rc ? rc : dir_create_file(self->io, self->member, SETTING_ASIDE_FILE, error);
    rc = rc ? rc : finish_setting_aside(self, error);
    return rc ? rc : data_dir_load(self, error);
}

char *data_dir_find_set_aside(const data_dir_t *self)
{
    const char *parents[] = {self->path, self->wal};
    for (size_t i = 0; i < sizeof parents / sizeof *parents; i++) {
        char *path = xasprintf("%s/" SET_ASIDE_DIR, parents[i]);
        if (!dir_is_missing(self->io, path)) {
            return path;
        }
        free(path);
    }
    return NULL;
}
