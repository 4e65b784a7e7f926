#include "actors/support/backup/backup_files.h"

#include <stdlib.h>
#include <string.h>

#include "actors/support/backup/backup_names.h"
#include "base/xalloc.h"

#define LABEL_TEXT "The name of this file tells quorald which history a backup belongs to.\n"

typedef struct {
    uint64_t at_s;
    bool has_label;
    uint64_t history_id;
} backup_file_t;

typedef struct {
    backup_file_t *items; /* oldest first */
    size_t count;
} backup_list_t;

static bool is_same_history(const backup_file_t *a, const backup_file_t *b)
{
    return a->has_label == b->has_label && a->history_id == b->history_id;
}

static char *path_of(const backup_files_t *self, const backup_file_t *file)
{
    char name[BACKUP_NAME_BYTES];
    backup_name(name, self->member_id, file->at_s);
    return xasprintf("%s/%s", self->directory, name);
}

static char *label_path_of(const backup_files_t *self, const backup_file_t *file)
{
    char name[BACKUP_LABEL_BYTES];
    backup_label(name, self->member_id, file->at_s, file->history_id);
    return xasprintf("%s/%s", self->directory, name);
}

/* After a failure, the next listing tries again. */
static void remove_label(const backup_files_t *self, const backup_file_t *file)
{
    if (file->has_label) {
        char *path = label_path_of(self, file);
        (void)io_remove(self->io, path);
        free(path);
    }
}

static int compare_times(const void *a, const void *b)
{
    uint64_t a_s = ((const backup_file_t *)a)->at_s;
    uint64_t b_s = ((const backup_file_t *)b)->at_s;
    return (a_s > b_s) - (a_s < b_s);
}

/* Also deletes the labels whose backups are gone. The caller frees list->items, even after a failure. */
static int list_backups(const backup_files_t *self, backup_list_t *list)
{
    char **names = NULL;
    size_t count = 0;
    int rc = io_list(self->io, self->directory, &names, &count);
    *list = (backup_list_t){.items = xcalloc(count + 1, sizeof *list->items)};
    for (size_t i = 0; i < count; i++) {
        list->count += backup_name_parse(names[i], self->member_id, &list->items[list->count].at_s);
    }
    for (size_t i = 0; i < count; i++) {
        backup_file_t label = {.has_label = true};
        if (!backup_label_parse(names[i], self->member_id, &label.at_s, &label.history_id)) {
            continue;
        }
        backup_file_t *file =
            bsearch(&label, list->items, list->count, sizeof label, compare_times);
        if (file) {
            *file = label;
        } else {
            remove_label(self, &label);
        }
    }
    io_names_free(&names, count);
    return rc;
}

static size_t count_up_to(const backup_list_t *list, uint64_t at_s)
{
    size_t count = list->count;
    while (count > 0 && list->items[count - 1].at_s > at_s) {
        count--;
    }
    return count;
}

int backup_files_newest(const backup_files_t *self, uint64_t now_s, uint64_t *newest_s,
                        bool *has_future)
{
    backup_list_t list;
    int rc = list_backups(self, &list);
    size_t past = count_up_to(&list, now_s);
    *newest_s = past ? list.items[past - 1].at_s : 0;
    *has_future = past < list.count;
    free(list.items);
    return rc;
}

/* ---- adding ---- */

/* The label comes first. Otherwise a crash could leave a backup that passes for the newest of the unlabeled ones. */
static int move_to(const backup_files_t *self, const char *from, const backup_file_t *to)
{
    char *label = label_path_of(self, to);
    char *path = path_of(self, to);
    int rc = to->has_label ? io_write_file(self->io, label, slice_str(LABEL_TEXT)) : 0;
    rc = rc ? rc : io_sync_dir(self->io, self->directory);
    rc = rc ? rc : io_rename(self->io, from, path);
    free(label);
    free(path);
    return rc;
}

static int rename_backup(const backup_files_t *self, const backup_file_t *file, uint64_t to_s,
                         outbox_t *out)
{
    backup_file_t renamed = *file;
    renamed.at_s = to_s;
    char *from = path_of(self, file);
    int rc = move_to(self, from, &renamed);
    if (rc == 0) {
        remove_label(self, file);
    }
    char new_name[BACKUP_NAME_BYTES];
    backup_name(new_name, self->member_id, to_s);
    outbox_log(out, LEVEL_WARN,
               rc ? "cannot rename a backup that is dated in the future; it is not the newest"
                  : "renamed a backup that was dated in the future; check this machine's clock",
               LOG_FIELDS(log_text("file", strrchr(from, '/') + 1), log_text("new-name", new_name),
                          log_if(rc != 0, log_text("error", strerror(-rc)))));
    free(from);
    return rc;
}

/* People and scripts restore the file with the latest name. After the clock has gone back, older backups therefore move
 * to the seconds before the added one, in their order. Naming the new backup after them instead would keep all names
 * wrong until the clock has caught up, which may take years. */
static void rename_future_backups(const backup_files_t *self, const backup_list_t *list,
                                  const backup_file_t *added, outbox_t *out)
{
    size_t first = list->count;
    uint64_t to_s = added->at_s;
    if (first > 0 && list->items[first - 1].at_s == to_s &&
        is_same_history(&list->items[first - 1], added)) {
        return; /* the added backup replaces it */
    }
    while (first > 0 && to_s > 0 && list->items[first - 1].at_s >= to_s) {
        first--;
        to_s--;
    }
    /* Oldest first, so that each new name is free, and a failure or crash leaves the order intact. */
    int rc = 0;
    for (size_t i = first; rc == 0 && to_s > 0 && i < list->count; i++) {
        rc = rename_backup(self, &list->items[i], to_s++, out);
    }
}

int backup_files_add(const backup_files_t *self, const char *temp_path, uint64_t at_s,
                     uint64_t history_id, outbox_t *out)
{
    const backup_file_t added = {.at_s = at_s, .has_label = true, .history_id = history_id};
    backup_list_t list;
    (void)list_backups(self, &list); /* if this fails, so does pruning, which is logged */
    rename_future_backups(self, &list, &added, out);
    free(list.items);
    int rc = move_to(self, temp_path, &added);
    return rc ? rc : io_sync_dir(self->io, self->directory);
}

/* ---- pruning ---- */

/* Returns the backup that has `rank` newer ones. Those after the first `past` are dated in the future and could not be
 * renamed. They count as the oldest; otherwise each new backup would be deleted at once. */
static const backup_file_t *at_rank(const backup_list_t *list, size_t past, size_t rank)
{
    return &list->items[rank < past ? past - 1 - rank : list->count - 1 - (rank - past)];
}

static bool is_newest_of_history(const backup_list_t *list, size_t past, size_t rank)
{
    for (size_t newer = rank; newer-- > 0;) {
        if (is_same_history(at_rank(list, past, newer), at_rank(list, past, rank))) {
            return false;
        }
    }
    return true;
}

int backup_files_prune(const backup_files_t *self, size_t keep, uint64_t now_s, outbox_t *out)
{
    backup_list_t list;
    int rc = list_backups(self, &list);
    size_t past = count_up_to(&list, now_s);
    for (size_t rank = keep; rc == 0 && keep > 0 && rank < list.count; rank++) {
        const backup_file_t *file = at_rank(&list, past, rank);
        char *path = path_of(self, file);
        if (is_newest_of_history(&list, past, rank)) {
            outbox_log(out, LEVEL_INFO,
                       "keeping the last backup from before an empty start, restore, recovery or "
                       "upgrade; delete it when you no longer need it",
                       LOG_FIELDS(log_text("file", strrchr(path, '/') + 1)));
        } else {
            rc = io_remove(self->io, path);
            if (rc == 0) {
                remove_label(self, file);
            }
        }
        free(path);
    }
    free(list.items);
    return rc;
}
