/* In key order, a folder's removals are complete at the first key that does not start with the folder. Several folders
 * can be open at once, because one can lie inside another. */
#include "actors/gateway/discovery/directory_restore.h"

#include <stdlib.h>

#include "base/time/budget.h"
#include "base/xalloc.h"
#include "messages/services/instance_replay.h"
#include "messages/services/removed_instances.h"

typedef struct {
    char *service, *prefix;
    removed_instances_t removed; /* named without the prefix */
} open_folder_t;

typedef enum { RESTORE_IDLE, RESTORE_COLLECTING, RESTORE_HISTORY, RESTORE_SUSPECTS } folder_phase_t;

struct directory_restore {
    directory_t *part;
    const layout_mapping_t *mapping;
    int64_t revision;
    open_folder_t *open;
    size_t open_n, open_capacity;
    /* The complete folder that is being restored. */
    folder_phase_t phase;
    open_folder_t current;
    const removed_instance_t *items;
    size_t collected; /* how many of them the history has */
    instance_replay_t *replay;
};

directory_restore_t *directory_restore_new(directory_t *part, const layout_mapping_t *mapping,
                                           int64_t revision)
{
    directory_restore_t *self = xmalloc(sizeof *self);
    *self = (directory_restore_t){.part = part, .mapping = mapping, .revision = revision};
    return self;
}

static void folder_deinit(open_folder_t *folder)
{
    free(folder->service);
    free(folder->prefix);
    removed_instances_deinit(&folder->removed);
    *folder = (open_folder_t){0};
}

static void drop_open_folders(directory_restore_t *self)
{
    while (self->open_n > 0) {
        folder_deinit(&self->open[--self->open_n]);
    }
}

void directory_restore_destroy(directory_restore_t **self_p)
{
    directory_restore_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        instance_replay_destroy(&self->replay);
        folder_deinit(&self->current);
        drop_open_folders(self);
        free(self->open);
        free(self);
    }
}

/* ---- one complete folder ---- */

static void collect_history(directory_restore_t *self, const service_folder_t *folder,
                            size_t *budget)
{
    for (; *budget > 0 && self->collected < self->current.removed.n; budget_spend(budget, 1)) {
        const removed_instance_t *item = &self->items[self->collected++];
        if (item->revision <= self->revision) { /* the watch delivers later ones */
            service_history_add_removed(directory_loading_history(self->part), folder, item);
        }
    }
}

/* Returns true if no folder is being restored any more. */
static bool continue_folder(directory_restore_t *self, uint64_t now_ms, size_t *budget)
{
    if (self->phase == RESTORE_IDLE) {
        return true;
    }
    const service_folder_t folder = {.service = self->current.service,
                                     .folder = slice_str(self->current.prefix),
                                     .mapping = self->mapping};
    if (self->phase == RESTORE_COLLECTING) {
        collect_history(self, &folder, budget);
        self->phase = self->collected < self->current.removed.n ? self->phase : RESTORE_HISTORY;
    }
    if (self->phase == RESTORE_HISTORY &&
        service_history_start_folder(directory_loading_history(self->part), &folder, budget)) {
        self->replay = instance_replay_new(directory_edit_folder(self->part, &folder), self->items,
                                           self->current.removed.n, self->revision);
        self->phase = RESTORE_SUSPECTS;
    }
    if (self->phase == RESTORE_SUSPECTS && instance_replay_run(self->replay, now_ms, budget)) {
        instance_replay_destroy(&self->replay);
        directory_update(self->part, now_ms);
        folder_deinit(&self->current);
        self->phase = RESTORE_IDLE;
    }
    return self->phase == RESTORE_IDLE;
}

/* Restores the open folders that cannot contain `key` or any later key. Returns true when that is done. */
static bool close_folders(directory_restore_t *self, slice_t key, uint64_t now_ms, size_t *budget)
{
    while (continue_folder(self, now_ms, budget)) {
        size_t at = 0;
        while (at < self->open_n && slice_starts_with(key, slice_str(self->open[at].prefix))) {
            at++;
        }
        if (at == self->open_n) {
            return true;
        }
        self->current = self->open[at];
        self->open[at] = self->open[--self->open_n];
        self->items = removed_instances_items(&self->current.removed);
        self->collected = 0;
        self->phase = RESTORE_COLLECTING;
    }
    return false;
}

/* ---- input ---- */

static open_folder_t *find_or_open(directory_restore_t *self, const layout_names_t *names)
{
    for (size_t i = 0; i < self->open_n; i++) {
        if (slice_equal(slice_str(self->open[i].prefix), names->folder)) {
            return &self->open[i];
        }
    }
    self->open = xgrow(self->open, &self->open_capacity, self->open_n + 1, sizeof *self->open);
    self->open[self->open_n] =
        (open_folder_t){.service = xstrdup(names->service),
                        .prefix = xstrndup(names->folder.data, names->folder.len)};
    return &self->open[self->open_n++];
}

static size_t open_bytes(const directory_restore_t *self)
{
    size_t bytes = 0;
    for (size_t i = 0; i < self->open_n; i++) {
        bytes += self->open[i].removed.texts.len;
    }
    return bytes;
}

bool directory_restore_add(directory_restore_t *self, const removed_instance_t *removed,
                           uint64_t now_ms, size_t *budget)
{
    if (!close_folders(self, removed->name, now_ms, budget)) {
        return false;
    }
    budget_spend(budget, 1);
    layout_names_t names;
    size_t bytes = 2 * removed->name.len + removed->kv.value.len;
    if (directory_read_key(self->mapping, removed->name, &names) &&
        open_bytes(self) + bytes <= directory_bytes_max(self->part)) {
        removed_instance_t item = *removed;
        item.kv.key = self->mapping ? removed->name : slice(NULL, 0); /* only layouts keep it */
        item.name = slice_str(names.instance);
        removed_instances_add(&find_or_open(self, &names)->removed, &item);
    }
    return true;
}

bool directory_restore_finish(directory_restore_t *self, bool has_all, uint64_t now_ms,
                              size_t *budget)
{
    if (!has_all) {
        drop_open_folders(self);
    }
    return close_folders(self, slice(NULL, 0), now_ms, budget) &&
           service_history_start_some(directory_loading_history(self->part), budget);
}
