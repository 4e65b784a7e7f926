#include "cli/service/service_union.h"

#include <stdlib.h>

#include "base/xalloc.h"

static int compare(const service_union_entry_t *entry, const char *folder, const char *name)
{
    int order = strcmp(entry->name, name);
    return order ? order : strcmp(entry->folder, folder);
}

/* Returns the index of the entry, or the index at which to insert it. */
static size_t find(const service_union_t *self, const char *folder, const char *name)
{
    size_t from = 0;
    size_t to = self->n;
    while (from < to) {
        size_t middle = from + (to - from) / 2;
        if (compare(&self->entries[middle], folder, name) < 0) {
            from = middle + 1;
        } else {
            to = middle;
        }
    }
    return from;
}

static bool has_name(const service_union_t *self, size_t at, const char *name)
{
    return at < self->n && strcmp(self->entries[at].name, name) == 0;
}

static void free_entry(service_union_entry_t *entry)
{
    free(entry->name);
    free(entry->folder);
    shared_unref(&entry->instance);
}

bool service_union_apply(service_union_t *self, const char *folder, const char *name,
                         instance_set_change_t *change)
{
    size_t at = find(self, folder, name);
    bool exists = at < self->n && compare(&self->entries[at], folder, name) == 0;
    bool is_listed = at == 0 || !has_name(self, at - 1, name);
    bool hides_another = has_name(self, at + exists, name);
    if (change->event != INSTANCE_SET_REMOVED) {
        if (!exists) {
            self->entries =
                xgrow(self->entries, &self->capacity, self->n + 1, sizeof *self->entries);
            memmove(&self->entries[at + 1], &self->entries[at],
                    (self->n++ - at) * sizeof *self->entries);
            self->entries[at] =
                (service_union_entry_t){.name = xstrdup(name), .folder = xstrdup(folder)};
        }
        shared_unref(&self->entries[at].instance);
        self->entries[at].instance = change->instance ? shared_ref(change->instance) : NULL;
        change->event = exists || hides_another ? INSTANCE_SET_CHANGED : INSTANCE_SET_ADDED;
        return is_listed;
    }
    if (!exists) {
        return false;
    }
    free_entry(&self->entries[at]);
    memmove(&self->entries[at], &self->entries[at + 1], (--self->n - at) * sizeof *self->entries);
    if (is_listed && hides_another) {
        shared_unref(&change->instance);
        change->instance = shared_ref(self->entries[at].instance);
        const service_instance_t *uncovered = shared_object(change->instance);
        change->event = INSTANCE_SET_CHANGED;
        change->reason =
            uncovered->state == INSTANCE_SET_SUSPECT ? INSTANCE_SET_EXPIRED : INSTANCE_SET_UNKNOWN;
    }
    return is_listed;
}

void service_union_deinit(service_union_t *self)
{
    for (size_t i = 0; i < self->n; i++) {
        free_entry(&self->entries[i]);
    }
    free(self->entries);
    *self = (service_union_t){0};
}
