#include "actors/gateway/discovery/directory_service.h"

#include <stdlib.h>

#include "base/containers/hash.h"
#include "base/xalloc.h"

/* A change may move all entries. This many moves cost about as much as rebuilding the index. */
enum { CHANGES_BEFORE_REBUILD = 256 };

void directory_folder_deinit(directory_folder_t *folder)
{
    instance_set_destroy(&folder->instances);
    free(folder->prefix);
    free(folder->mapped_prefix);
}

static void clear_entries(directory_service_t *service)
{
    for (size_t i = 0; i < service->entries_n; i++) {
        shared_unref(&service->entries[i].instance);
    }
    service->entries_n = 0;
}

void directory_service_free(directory_service_t *service)
{
    for (size_t i = 0; i < service->folders_n; i++) {
        directory_folder_deinit(&service->folders[i]);
    }
    clear_entries(service);
    free(service->entries);
    free(service->folders);
    free(service->name);
    free(service);
}

/* ---- instances ---- */

size_t directory_instance_count(const directory_service_t *service)
{
    return service->entries_n;
}

const service_instance_t *directory_instance_at(const directory_service_t *service, size_t i)
{
    return directory_entry_instance(&service->entries[i]);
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
    return &service->folders[service->entries[i].folder];
}

/* ---- folders ---- */

shared_t *directory_folder_ref(const directory_folder_t *folder, const char *name)
{
    size_t from = 0;
    size_t to = folder ? instance_set_size(folder->instances) : 0;
    while (from < to) {
        size_t middle = from + (to - from) / 2;
        int order = strcmp(instance_set_at(folder->instances, middle)->name, name);
        if (order == 0) {
            return instance_set_ref(folder->instances, middle);
        }
        from = order < 0 ? middle + 1 : from;
        to = order < 0 ? to : middle;
    }
    return NULL;
}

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
    service->needs_rebuild = true;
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

/* ---- the index ---- */

static uint64_t hash_metadata(const instance_t *value)
{
    uint64_t hash = 0;
    for (size_t i = 0; i < value->metadata_n; i++) {
        hash = hash_u64(hash ^ hash_slice(slice_str(value->metadata[i].name)));
        hash = hash_u64(hash ^ hash_slice(slice_str(value->metadata[i].value)));
    }
    return hash;
}

/* Takes the reference. */
static directory_entry_t new_entry(shared_t *shared, size_t folder)
{
    const service_instance_t *instance = shared_object(shared);
    const address_t address = address_read(instance->value.address);
    return (directory_entry_t){.instance = shared,
                               .name_hash = hash_slice_stable(slice_str(instance->name)),
                               .address_hash = address_ip_hash(&address),
                               .metadata_hash = hash_metadata(&instance->value),
                               .weight = instance->value.weight,
                               .folder = (uint32_t)folder,
                               .state = (uint8_t)instance->state,
                               .address_kind = (uint8_t)address.kind,
                               .has_port = address.port != 0,
                               .has_capitals =
                                   strpbrk(instance->name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") != NULL,
                               .has_dots = strchr(instance->name, '.') != NULL};
}

/* Most services are small, so the first allocation is exact. */
static void reserve_entries(directory_service_t *service, size_t count)
{
    if (count > service->entries_capacity) {
        service->entries_capacity = count + service->entries_n / 2;
        service->entries =
            xrealloc(service->entries, service->entries_capacity * sizeof *service->entries);
    }
}

void directory_service_note_change(directory_service_t *service, const char *name)
{
    service->needs_rebuild |= ++service->changes > CHANGES_BEFORE_REBUILD;
    if (service->needs_rebuild) {
        return;
    }
    shared_t *instance = NULL;
    size_t folder = 0;
    while (folder < service->folders_n &&
           !(instance = directory_folder_ref(&service->folders[folder], name))) {
        folder++;
    }
    size_t at = directory_instance_lower_bound(service, slice_str(name));
    size_t old =
        at < service->entries_n && strcmp(directory_instance_at(service, at)->name, name) == 0;
    size_t new = instance != NULL;
    if (old) {
        shared_unref(&service->entries[at].instance);
    }
    if (old != new) {
        reserve_entries(service, service->entries_n + new);
        memmove(&service->entries[at + new], &service->entries[at + old],
                (service->entries_n - at - old) * sizeof *service->entries);
        service->entries_n = service->entries_n - old + new;
    }
    if (instance) {
        service->entries[at] = new_entry(instance, folder);
    }
}

static const char *name_of(const directory_entry_t *entry)
{
    return directory_entry_instance(entry)->name;
}

static int by_name_and_folder(const void *a, const void *b)
{
    const directory_entry_t *x = a;
    const directory_entry_t *y = b;
    int order = strcmp(name_of(x), name_of(y));
    return order ? order : (x->folder > y->folder) - (x->folder < y->folder);
}

static void merge_folders(directory_service_t *service)
{
    directory_entry_t *entries = service->entries;
    qsort(entries, service->entries_n, sizeof *entries, by_name_and_folder);
    size_t kept = 1;
    for (size_t i = 1; i < service->entries_n; i++) {
        if (strcmp(name_of(&entries[i]), name_of(&entries[kept - 1])) == 0) {
            shared_unref(&entries[i].instance);
        } else {
            entries[kept++] = entries[i];
        }
    }
    service->entries_n = kept;
}

void directory_service_update(directory_service_t *service)
{
    service->changes = 0;
    if (!service->needs_rebuild) {
        return;
    }
    service->needs_rebuild = false;
    clear_entries(service);
    for (size_t folder = 0; folder < service->folders_n; folder++) {
        const instance_set_t *instances = service->folders[folder].instances;
        reserve_entries(service, service->entries_n + instance_set_size(instances));
        for (size_t i = 0; i < instance_set_size(instances); i++) {
            service->entries[service->entries_n++] =
                new_entry(instance_set_ref(instances, i), folder);
        }
    }
    if (service->folders_n > 1) {
        merge_folders(service);
    }
}
