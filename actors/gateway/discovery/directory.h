/* directory: an in-memory index of all services and their instances, built from the keys under /services/ and under the
 * prefixes that have a layout (messages/services/layout_map.h). Pure; one owner. */
#pragma once

#include "actors/gateway/discovery/directory_service.h"
#include "actors/gateway/discovery/service_history.h"
#include "messages/services/skipped_keys.h"

#define DIRECTORY_PREFIX "/services/"

/* The memory of an instance without its texts, including a service, folder and history of its own. */
enum { DIRECTORY_INSTANCE_BYTES = 1200 };

typedef struct directory directory_t;

/* New instances are dropped while the directory uses more than `bytes_max` of memory. */
directory_t *directory_new(size_t bytes_max);
void directory_destroy(directory_t **self_p);

/* ---- changes; `mapping` says which prefix the keys are under, and NULL means /services/ ---- */

/* These two apply one change. They skip keys that cannot be those of instances. */
void directory_put(directory_t *self, const layout_mapping_t *mapping, const native_kv_t *kv,
                   uint64_t time_ms);
void directory_delete(directory_t *self, const layout_mapping_t *mapping, const native_kv_t *kv,
                      removal_t removal, uint64_t time_ms);
/* Call this after the last change of a revision, and at directory_deadline_ms. It updates the states of instances and
 * removes services that have become empty. */
void directory_update(directory_t *self, uint64_t time_ms);
/* Follows the cluster's clocks when they are set back. Call directory_update afterwards. */
void directory_rewind(directory_t *self, uint64_t time_ms);
/* Returns the time at which directory_update must be called even without changes, or UINT64_MAX. */
uint64_t directory_deadline_ms(const directory_t *self);

/* Creates an empty directory into which one prefix can be loaded while `self` stays in use. It may take the memory that
 * the other prefixes leave. */
directory_t *directory_new_part(const directory_t *self, const layout_mapping_t *mapping);
/* Replaces all instances under the prefix with those of the part, which may be NULL. Takes ownership of the part. */
void directory_replace(directory_t *self, const layout_mapping_t *mapping, directory_t **part_p,
                       uint64_t time_ms);

/* ---- for directory_restore ---- */

/* Returns false if the key cannot be that of an instance. */
bool directory_read_key(const layout_mapping_t *mapping, slice_t key, layout_names_t *names);
service_history_t *directory_loading_history(directory_t *self);
/* Returns a folder's instances, adding the folder if necessary. They may be changed until the next directory_update. */
instance_set_t *directory_edit_folder(directory_t *self, const service_folder_t *folder);

/* ---- lookup ---- */

/* Services are sorted by name, ignoring case. */
size_t directory_size(const directory_t *self);
const directory_service_t *directory_at(const directory_t *self, size_t i);
/* Finds a service ignoring case, as DNS requires. Among names that differ only in case, lower case wins. */
const directory_service_t *directory_find_any_case(const directory_t *self, const char *name);
/* Returns the index of the first service whose name does not sort before `name`. */
size_t directory_lower_bound(const directory_t *self, const char *name);
/* Returns the memory that counts against `bytes_max`. */
size_t directory_bytes(const directory_t *self);
size_t directory_bytes_max(const directory_t *self);
void directory_set_bytes_max(directory_t *self, size_t bytes_max);
/* Returns how many instances have been dropped because of the memory limit. */
uint64_t directory_left_out(const directory_t *self);
/* Returns the keys that are not valid instances. Each starts with /services/NAME/, with a valid name. */
const skipped_keys_t *directory_skipped(const directory_t *self);
/* Returns the recent changes, also of services that no longer have instances. */
const service_history_t *directory_history(const directory_t *self);
