/* directory_service: one service of the directory. It is the union of one or more folders of keys
 * (messages/services/layout_map.h), and each folder's instance set decides the state of its instances. Pure; owned by
 * the directory. */
#pragma once

#include "messages/services/instance_set.h"
#include "messages/services/layout_map.h"

typedef struct {
    char *prefix;              /* of its keys, such as "/services/resize/" or "user.rpc/" */
    char *mapped_prefix;       /* the prefix in the setting; NULL under /services/ */
    const layout_t *layout;    /* NULL under /services/ */
    instance_set_t *instances; /* never empty */
} directory_folder_t;

typedef struct {
    char *name;
    directory_folder_t *folders; /* at least one; /services/NAME/ first, then in key order */
    size_t folders_n;
    /* The rest is private. */
    struct directory_entry *merged; /* the instances of all folders, if there are several */
    size_t merged_n;
    bool is_touched, needs_merge;
} directory_service_t;

/* A service has at least one instance. They are sorted by name, and no two have the same name. */
size_t directory_instance_count(const directory_service_t *service);
const service_instance_t *directory_instance_at(const directory_service_t *service, size_t i);
/* Returns the index of the instance with this name, or the number of instances if there is none. */
size_t directory_find_instance(const directory_service_t *service, slice_t name);
/* Returns the index of the first instance whose name does not sort before `name`. */
size_t directory_instance_lower_bound(const directory_service_t *service, slice_t name);
/* `instance` must come from directory_instance_at. */
const directory_folder_t *directory_folder_of(const directory_service_t *service,
                                              const service_instance_t *instance);

/* ---- for the directory; a NULL mapping means /services/ ---- */

void directory_service_free(directory_service_t *service);
void directory_folder_deinit(directory_folder_t *folder);
/* Returns NULL if there is no such folder, or if `service` is NULL. */
directory_folder_t *directory_service_find_folder(directory_service_t *service,
                                                  const layout_mapping_t *mapping, slice_t prefix);
directory_folder_t *directory_service_find_or_add_folder(directory_service_t *service,
                                                         const layout_mapping_t *mapping,
                                                         slice_t prefix);
/* Takes ownership of the folder's contents. */
directory_folder_t *directory_service_insert_folder(directory_service_t *service,
                                                    directory_folder_t folder);
/* Rebuilds the list of instances after a change. Of instances with the same name, the first folder's wins. */
void directory_service_merge(directory_service_t *service);
