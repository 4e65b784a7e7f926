#include "actors/gateway/discovery/directory_service.h"

#include <stdlib.h>

#include "base/xalloc.h"

struct directory_entry {
    shared_t *instance;
    size_t folder; /* its index in the service */
};

void directory_folder_deinit(directory_folder_t *folder)
{
    instance_set_destroy(&folder->instances);
    free(folder->prefix);
    free(folder->mapped_prefix);
}

static void free_merged(directory_service_t *service)
{
    for (size_t i = 0; i < service->merged_n; i++) {
        shared_unref(&service->merged[i].instance);
    }
    free(service->merged);
    service->merged = NULL;
    service->merged_n = 0;
}

void directory_service_free(directory_service_t *service)
{
    for (size_t i = 0; i < service->folders_n; i++) {
        directory_folder_deinit(&service->folders[i]);
    }
    free_merged(service);
    free(service->folders);
    free(service->name);
    free(service);
}

/* ---- instances ---- */

size_t directory_instance_count(const directory_service_t *service)
{
    return service->folders_n == 1 ? instance_set_size(service->folders[0].instances)
                                   : service->merged_n;
}

const service_instance_t *directory_instance_at(const directory_service_t *service, size_t i)
{
    return service->folders_n == 1 ? instance_set_at(service->folders[0].instances, i)
                                   : shared_object(service->merged[i].instance);
}

size_t directory_instance_lower_bound(const directory_service_t *service, slice_t name)
{
    size_t from = 0;
    size_t to = directory_instance_count(service);
    while (from < to) {
        size_t middle = from + (to - from) / 2;
        if (slice_compare(slice_str(directory_instance_at(service, middle)->name), name) < 0) {
            from = middle + 1;
        } else {
            to = middle;
        }
    }
    return from;
}

size_t directory_find_instance(const directory_service_t *service, slice_t name)
{
    size_t i = directory_instance_lower_bound(service, name);
    size_t count = directory_instance_count(service);
    return i < count && slice_compare(slice_str(directory_instance_at(service, i)->name), name) == 0
               ? i
               : count;
}

const directory_folder_t *directory_folder_of(const directory_service_t *service,
                                              const service_instance_t *instance)
{
    if (service->folders_n == 1) {
        return &service->folders[0];
    }
    size_t i = directory_find_instance(service, slice_str(instance->name));
    return &service->folders[service->merged[i].folder];
}

/* ---- folders ---- */

/* Returns the index at which the folder is or belongs. */
static size_t folder_index(const directory_service_t *service, bool is_mapped, slice_t prefix)
{
    size_t from = 0;
    size_t to = is_mapped ? service->folders_n : 0;
    while (from < to) {
        size_t middle = from + (to - from) / 2;
        const directory_folder_t *folder = &service->folders[middle];
        if (!folder->layout || slice_compare(slice_str(folder->prefix), prefix) < 0) {
            from = middle + 1;
        } else {
            to = middle;
        }
    }
    return from;
}

directory_folder_t *directory_service_find_folder(directory_service_t *service,
                                                  const layout_mapping_t *mapping, slice_t prefix)
{
    size_t at = service ? folder_index(service, mapping != NULL, prefix) : 0;
    bool is_found = service && at < service->folders_n &&
                    slice_equal(slice_str(service->folders[at].prefix), prefix);
    return is_found ? &service->folders[at] : NULL;
}

directory_folder_t *directory_service_insert_folder(directory_service_t *service,
                                                    directory_folder_t folder)
{
    size_t at = folder_index(service, folder.layout != NULL, slice_str(folder.prefix));
    service->folders = xrealloc(service->folders, (service->folders_n + 1) * sizeof folder);
    memmove(&service->folders[at + 1], &service->folders[at],
            (service->folders_n - at) * sizeof folder);
    service->folders[at] = folder;
    service->folders_n++;
    service->needs_merge = true;
    return &service->folders[at];
}

directory_folder_t *directory_service_find_or_add_folder(directory_service_t *service,
                                                         const layout_mapping_t *mapping,
                                                         slice_t prefix)
{
    directory_folder_t *folder = directory_service_find_folder(service, mapping, prefix);
    if (folder) {
        return folder;
    }
    const layout_t *layout = mapping ? mapping->layout : NULL;
    return directory_service_insert_folder(
        service, (directory_folder_t){.prefix = xstrndup(prefix.data, prefix.len),
                                      .mapped_prefix = mapping ? xstrdup(mapping->prefix) : NULL,
                                      .layout = layout,
                                      .instances = instance_set_new_with_layout(layout)});
}

static const char *name_of(const struct directory_entry *entry)
{
    return ((const service_instance_t *)shared_object(entry->instance))->name;
}

static int by_name_and_folder(const void *a, const void *b)
{
    const struct directory_entry *x = a;
    const struct directory_entry *y = b;
    int order = strcmp(name_of(x), name_of(y));
    return order ? order : (x->folder > y->folder) - (x->folder < y->folder);
}

void directory_service_merge(directory_service_t *service)
{
    free_merged(service);
    service->needs_merge = false;
    if (service->folders_n < 2) {
        return;
    }
    size_t n = 0;
    size_t capacity = 0;
    for (size_t folder = 0; folder < service->folders_n; folder++) {
        const instance_set_t *instances = service->folders[folder].instances;
        service->merged = xgrow(service->merged, &capacity, n + instance_set_size(instances),
                                sizeof *service->merged);
        for (size_t i = 0; i < instance_set_size(instances); i++) {
            service->merged[n++] = (struct directory_entry){instance_set_ref(instances, i), folder};
        }
    }
    qsort(service->merged, n, sizeof *service->merged, by_name_and_folder);
    for (size_t i = 0; i < n; i++) {
        struct directory_entry entry = service->merged[i];
        if (i > 0 &&
            strcmp(name_of(&entry), name_of(&service->merged[service->merged_n - 1])) == 0) {
            shared_unref(&entry.instance);
        } else {
            service->merged[service->merged_n++] = entry;
        }
    }
}
