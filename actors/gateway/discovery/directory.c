#include "actors/gateway/discovery/directory.h"

#include <stdlib.h>
#include <strings.h>

#include "base/xalloc.h"
#include "messages/limits.h"

struct directory {
    directory_service_t **services; /* sorted by name, ignoring case; ties by bytes */
    size_t n, capacity;
    directory_service_t **touched; /* changed in the current revision */
    size_t touched_n, touched_capacity;
    size_t bytes, bytes_max;
    uint64_t left_out;
    uint64_t end_ms;
    skipped_keys_t skipped;
    service_history_t *history; /* that of a part is loading until directory_replace */
};

static directory_t *new_loading(size_t bytes_max)
{
    directory_t *self = xcalloc(1, sizeof *self);
    self->bytes_max = bytes_max;
    self->end_ms = UINT64_MAX;
    self->history = service_history_new(LIMIT_SERVICE_LOG_BYTES);
    return self;
}

directory_t *directory_new(size_t bytes_max)
{
    directory_t *self = new_loading(bytes_max);
    service_history_start(self->history);
    return self;
}

void directory_destroy(directory_t **self_p)
{
    directory_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    for (size_t i = 0; i < self->n; i++) {
        directory_service_free(self->services[i]);
    }
    service_history_destroy(&self->history);
    skipped_keys_deinit(&self->skipped);
    free(self->services);
    free(self->touched);
    free(self);
}

/* ---- lookup ---- */

static int compare(const char *a, const char *b)
{
    int order = strcasecmp(a, b);
    return order ? order : strcmp(a, b);
}

/* Returns the index of the first service whose name does not sort before `name` in the given order. */
static size_t lower_bound(const directory_t *self, const char *name,
                          int (*order)(const char *a, const char *b))
{
    size_t from = 0;
    size_t to = self->n;
    while (from < to) {
        size_t middle = from + (to - from) / 2;
        if (order(self->services[middle]->name, name) < 0) {
            from = middle + 1;
        } else {
            to = middle;
        }
    }
    return from;
}

/* The last match has the most lower case, because capital letters come first in ASCII. */
const directory_service_t *directory_find_any_case(const directory_t *self, const char *name)
{
    const directory_service_t *found = NULL;
    for (size_t i = lower_bound(self, name, strcasecmp);
         i < self->n && strcasecmp(self->services[i]->name, name) == 0; i++) {
        found = self->services[i];
    }
    return found;
}

size_t directory_lower_bound(const directory_t *self, const char *name)
{
    return lower_bound(self, name, compare);
}

size_t directory_size(const directory_t *self)
{
    return self->n;
}

const directory_service_t *directory_at(const directory_t *self, size_t i)
{
    return self->services[i];
}

size_t directory_bytes(const directory_t *self)
{
    return self->bytes;
}

void directory_set_bytes_max(directory_t *self, size_t bytes_max)
{
    self->bytes_max = bytes_max;
}

size_t directory_bytes_max(const directory_t *self)
{
    return self->bytes_max;
}

uint64_t directory_left_out(const directory_t *self)
{
    return self->left_out;
}

const skipped_keys_t *directory_skipped(const directory_t *self)
{
    return &self->skipped;
}

const service_history_t *directory_history(const directory_t *self)
{
    return self->history;
}

/* ---- memory ---- */

/* The key counts twice, because its folder may exist for this instance alone. */
static size_t instance_bytes(const service_instance_t *instance)
{
    size_t bytes = DIRECTORY_INSTANCE_BYTES + strlen(instance->name) +
                   strlen(instance->value.address) + 2 * bytes_len(instance->key);
    bytes += instance->value.host ? strlen(instance->value.host) : 0;
    bytes += instance->value.health_error ? strlen(instance->value.health_error) : 0;
    for (size_t i = 0; i < instance->value.metadata_n; i++) {
        bytes +=
            strlen(instance->value.metadata[i].name) + strlen(instance->value.metadata[i].value);
    }
    return bytes;
}

static size_t folder_bytes(const directory_folder_t *folder)
{
    size_t bytes = 0;
    for (size_t i = 0; i < instance_set_size(folder->instances); i++) {
        bytes += instance_bytes(instance_set_at(folder->instances, i));
    }
    return bytes;
}

/* Updates the memory usage and the index from the folder's pending changes. `before` is the previous size of the
 * instance that was put, or 0. A change of state alone does not change an instance's size. */
static void account(directory_t *self, directory_service_t *service,
                    const directory_folder_t *folder, size_t before)
{
    instance_set_change_t change;
    while (instance_set_take_change(folder->instances, &change)) {
        const service_instance_t *instance = shared_object(change.instance);
        size_t bytes = instance_bytes(instance);
        switch (change.event) {
        case INSTANCE_SET_ADDED: self->bytes += bytes; break;
        case INSTANCE_SET_CHANGED: self->bytes += before ? bytes - before : 0; break;
        case INSTANCE_SET_REMOVED: self->bytes -= bytes; break;
        }
        directory_service_note_change(service, instance->name);
        shared_unref(&change.instance);
    }
}

/* ---- keys and services ---- */

/* `out` is zeroed, and has room for the longest name. */
static bool read_name(slice_t name, char *out)
{
    if (name.len > LAYOUT_NAME_BYTES_MAX) {
        return false;
    }
    memcpy(out, name.data, name.len);
    return strlen(out) == name.len && instance_is_name(out);
}

/* Returns whether the key starts with /services/NAME/, whatever follows. If so, sets the folder and the service. */
static bool read_service(slice_t key, layout_names_t *names)
{
    const slice_t prefix = slice_str(DIRECTORY_PREFIX);
    if (!slice_starts_with(key, prefix)) {
        return false;
    }
    slice_t rest = slice_skip(key, prefix.len);
    const uint8_t *end = memchr(rest.data, '/', rest.len);
    size_t len = end ? (size_t)(end - rest.data) : 0;
    *names = (layout_names_t){.folder = slice(key.data, prefix.len + len + 1)};
    return len > 0 && read_name(slice(rest.data, len), names->service);
}

/* Keys under /services/ must have exactly the form /services/NAME/INSTANCE, with valid names. */
bool directory_read_key(const layout_mapping_t *mapping, slice_t key, layout_names_t *names)
{
    if (mapping) {
        return layout_names_read(mapping->prefix, key, names);
    }
    return read_service(key, names) &&
           read_name(slice_skip(key, names->folder.len), names->instance);
}

static void touch(directory_t *self, directory_service_t *service)
{
    if (!service->is_touched) {
        service->is_touched = true;
        self->touched = xgrow(self->touched, &self->touched_capacity, self->touched_n + 1,
                              sizeof *self->touched);
        self->touched[self->touched_n++] = service;
    }
}

static directory_service_t *find(const directory_t *self, const char *name)
{
    size_t i = lower_bound(self, name, compare);
    return i < self->n && strcmp(self->services[i]->name, name) == 0 ? self->services[i] : NULL;
}

static directory_service_t *find_or_add(directory_t *self, const char *name)
{
    directory_service_t *service = find(self, name);
    if (service) {
        return service;
    }
    service = xcalloc(1, sizeof *service);
    service->name = xstrdup(name);
    size_t at = lower_bound(self, name, compare);
    self->services = xgrow(self->services, &self->capacity, self->n + 1, sizeof *self->services);
    memmove(&self->services[at + 1], &self->services[at], (self->n - at) * sizeof *self->services);
    self->services[at] = service;
    self->n++;
    return service;
}

/* ---- changes ---- */

/* Adds a write to the history. Releases the instances, which may be NULL. */
static void note_write(directory_t *self, const layout_mapping_t *mapping,
                       const layout_names_t *names, shared_t *before, shared_t *after,
                       int64_t revision, removal_t removal, uint64_t time_ms)
{
    const service_folder_t folder = {
        .service = names->service, .folder = names->folder, .mapping = mapping};
    service_history_add(self->history, &folder, before ? shared_object(before) : NULL,
                        after ? shared_object(after) : NULL, revision, removal, time_ms);
    shared_unref(&before);
    shared_unref(&after);
}

void directory_put(directory_t *self, const layout_mapping_t *mapping, const native_kv_t *kv,
                   uint64_t time_ms)
{
    layout_names_t names;
    if (!directory_read_key(mapping, kv->key, &names)) {
        if (read_service(kv->key, &names)) {
            skipped_keys_set(
                &self->skipped, kv->key,
                "the name must be 1 to 255 printable ASCII characters without a space or slash");
        }
        return;
    }
    const directory_folder_t *folder =
        directory_service_find_folder(find(self, names.service), mapping, names.folder);
    shared_t *before = directory_folder_ref(folder, names.instance);
    if (!before && self->bytes + DIRECTORY_INSTANCE_BYTES + kv->value.len > self->bytes_max) {
        self->left_out++;
        return;
    }
    if (before && self->bytes > self->bytes_max + instance_bytes(shared_object(before))) {
        self->left_out++; /* earlier updates have outgrown the limit */
        shared_unref(&before);
        directory_delete(self, mapping, kv, (removal_t){.cause = REMOVAL_DELETED}, time_ms);
        return;
    }
    directory_service_t *service = find_or_add(self, names.service);
    folder = directory_service_find_or_add_folder(service, mapping, names.folder);
    touch(self, service);
    bool is_valid = instance_set_put(folder->instances, slice_str(names.instance), kv, time_ms);
    if (!mapping) { /* a mapped prefix may hold other data too */
        skipped_keys_set(&self->skipped, kv->key, is_valid ? NULL : instance_problem(kv->value));
    }
    account(self, service, folder, before ? instance_bytes(shared_object(before)) : 0);
    note_write(self, mapping, &names, before, directory_folder_ref(folder, names.instance),
               kv->mod_revision, (removal_t){.cause = REMOVAL_DELETED}, time_ms);
}

void directory_delete(directory_t *self, const layout_mapping_t *mapping, const native_kv_t *kv,
                      removal_t removal, uint64_t time_ms)
{
    skipped_keys_set(&self->skipped, kv->key, NULL);
    layout_names_t names;
    directory_service_t *service =
        directory_read_key(mapping, kv->key, &names) ? find(self, names.service) : NULL;
    const directory_folder_t *folder =
        service ? directory_service_find_folder(service, mapping, names.folder) : NULL;
    if (folder) {
        touch(self, service);
        note_write(self, mapping, &names, directory_folder_ref(folder, names.instance), NULL,
                   kv->mod_revision, removal, time_ms);
        instance_set_delete(folder->instances, slice_str(names.instance), kv->mod_revision, removal,
                            time_ms);
        account(self, service, folder, 0);
    }
}

static void update_service(directory_t *self, directory_service_t *service, uint64_t time_ms)
{
    size_t kept = 0;
    for (size_t i = 0; i < service->folders_n; i++) {
        directory_folder_t *folder = &service->folders[i];
        instance_set_advance(folder->instances, time_ms);
        account(self, service, folder, 0);
        uint64_t end_ms = instance_set_deadline_ms(folder->instances);
        self->end_ms = end_ms < self->end_ms ? end_ms : self->end_ms;
        if (instance_set_size(folder->instances) > 0) {
            service->folders[kept++] = *folder;
        } else {
            directory_folder_deinit(folder);
            service->needs_rebuild = true;
        }
    }
    service->folders_n = kept;
    service->is_touched = false;
    directory_service_update(service);
}

/* Drops the empty services among those in [from, to). The others move only once. */
static void drop_empty(directory_t *self, size_t from, size_t to)
{
    size_t kept = from;
    for (size_t i = from; i < to; i++) {
        if (self->services[i]->folders_n > 0) {
            self->services[kept++] = self->services[i];
        } else {
            directory_service_free(self->services[i]);
        }
    }
    if (kept < to) {
        memmove(&self->services[kept], &self->services[to],
                (self->n - to) * sizeof *self->services);
        self->n -= to - kept;
    }
}

void directory_rewind(directory_t *self, uint64_t time_ms)
{
    for (size_t i = 0; i < self->n; i++) {
        for (size_t j = 0; j < self->services[i]->folders_n; j++) {
            instance_set_rewind(self->services[i]->folders[j].instances, time_ms);
        }
    }
    self->end_ms = 0;
}

void directory_update(directory_t *self, uint64_t time_ms)
{
    if (time_ms >= self->end_ms) {
        self->end_ms = UINT64_MAX;
        self->touched_n = 0;
        for (size_t i = 0; i < self->n; i++) {
            update_service(self, self->services[i], time_ms);
        }
        drop_empty(self, 0, self->n);
        return;
    }
    size_t from = self->n;
    size_t to = 0;
    for (size_t i = 0; i < self->touched_n; i++) {
        update_service(self, self->touched[i], time_ms);
        if (self->touched[i]->folders_n == 0) {
            size_t at = lower_bound(self, self->touched[i]->name, compare);
            from = at < from ? at : from;
            to = at >= to ? at + 1 : to;
        }
    }
    self->touched_n = 0;
    drop_empty(self, from, to);
}

uint64_t directory_deadline_ms(const directory_t *self)
{
    return self->end_ms;
}

/* ---- loading one prefix ---- */

service_history_t *directory_loading_history(directory_t *self)
{
    return self->history;
}

instance_set_t *directory_edit_folder(directory_t *self, const service_folder_t *folder)
{
    directory_service_t *service = find_or_add(self, folder->service);
    touch(self, service);
    service->needs_rebuild = true;
    return directory_service_find_or_add_folder(service, folder->mapping, folder->folder)
        ->instances;
}

static bool is_under(const directory_folder_t *folder, const layout_mapping_t *mapping)
{
    return mapping ? folder->layout && strcmp(folder->mapped_prefix, mapping->prefix) == 0
                   : !folder->layout;
}

directory_t *directory_new_part(const directory_t *self, const layout_mapping_t *mapping)
{
    size_t others = self->bytes;
    for (size_t i = 0; i < self->n; i++) {
        for (size_t k = 0; k < self->services[i]->folders_n; k++) {
            const directory_folder_t *folder = &self->services[i]->folders[k];
            others -= is_under(folder, mapping) ? folder_bytes(folder) : 0;
        }
    }
    return new_loading(others < self->bytes_max ? self->bytes_max - others : 0);
}

static void remove_folders(directory_t *self, directory_service_t *service,
                           const layout_mapping_t *mapping)
{
    size_t kept = 0;
    for (size_t i = 0; i < service->folders_n; i++) {
        if (is_under(&service->folders[i], mapping)) {
            self->bytes -= folder_bytes(&service->folders[i]);
            directory_folder_deinit(&service->folders[i]);
            service->needs_rebuild = true;
            touch(self, service);
        } else {
            service->folders[kept++] = service->folders[i];
        }
    }
    service->folders_n = kept;
}

/* The first load moves all services at once, however many there are. */
static void take_services(directory_t *self, directory_t *part)
{
    directory_update(part, 0);
    free(self->services);
    self->services = part->services;
    self->n = part->n;
    self->capacity = part->capacity;
    self->bytes = part->bytes;
    self->end_ms = part->end_ms;
    part->services = NULL;
    part->n = 0;
}

void directory_replace(directory_t *self, const layout_mapping_t *mapping, directory_t **part_p,
                       uint64_t time_ms)
{
    directory_t *part = *part_p;
    for (size_t i = 0; i < self->n; i++) {
        remove_folders(self, self->services[i], mapping);
    }
    if (part && self->n == 0) {
        take_services(self, part);
    }
    for (size_t i = 0; part && i < part->n; i++) {
        directory_service_t *loaded = part->services[i];
        directory_service_t *service = find_or_add(self, loaded->name);
        for (size_t k = 0; k < loaded->folders_n; k++) {
            self->bytes +=
                folder_bytes(directory_service_insert_folder(service, loaded->folders[k]));
        }
        loaded->folders_n = 0;
        touch(self, service);
    }
    if (part && !mapping) {
        skipped_keys_deinit(&self->skipped);
        self->skipped = part->skipped;
        part->skipped = (skipped_keys_t){0};
    }
    if (part) {
        self->left_out += part->left_out;
        service_history_start(part->history);
    }
    service_history_replace(self->history, mapping, part ? part->history : NULL);
    directory_destroy(part_p);
    directory_update(self, time_ms);
}
