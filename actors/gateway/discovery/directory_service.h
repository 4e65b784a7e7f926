/* directory_service: one service of the directory. It is the union of one or more folders of keys
 * (messages/services/layout_map.h), and each folder's instance set decides the state of its instances. Pure; owned by
 * the directory. */
#pragma once

#include "messages/services/address.h"
#include "messages/services/instance_set.h"
#include "messages/services/layout_map.h"

typedef struct {
    char *prefix;              /* of its keys, such as "/services/resize/" or "user.rpc/" */
    char *mapped_prefix;       /* the prefix in the setting; NULL under /services/ */
    const layout_t *layout;    /* NULL under /services/ */
    instance_set_t *instances; /* never empty */
} directory_folder_t;

/* An instance, with a compact copy of what DNS selects by. The hashes of address and metadata have a secret key, so
 * equal hashes can be taken for equal values. */
typedef struct {
    shared_t *instance;    /* a service_instance_t */
    uint64_t name_hash;    /* hash_slice_stable */
    uint64_t address_hash; /* address_ip_hash */
    uint64_t metadata_hash;
    uint32_t weight;
    uint32_t folder;      /* its index in the service */
    uint8_t state;        /* an instance_set_state_t */
    uint8_t address_kind; /* an instance_address_kind_t */
    bool has_port;
    bool has_capitals, has_dots; /* in its name */
} directory_entry_t;

static inline const service_instance_t *directory_entry_instance(const directory_entry_t *entry)
{
    return shared_object(entry->instance);
}

typedef struct {
    char *name;
    directory_folder_t *folders; /* at least one; /services/NAME/ first, then in key order */
    size_t folders_n;
    directory_entry_t *entries; /* the index: the instances of all folders, by name */
    size_t entries_n;
    /* The rest is private. */
    size_t entries_capacity;
    size_t changes; /* since the last directory_service_update */
    bool is_touched, needs_rebuild;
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
/* Returns a new reference to the instance with this name, or NULL. `folder` may be NULL. */
shared_t *directory_folder_ref(const directory_folder_t *folder, const char *name);
/* Returns NULL if there is no such folder, or if `service` is NULL. */
directory_folder_t *directory_service_find_folder(directory_service_t *service,
                                                  const layout_mapping_t *mapping, slice_t prefix);
directory_folder_t *directory_service_find_or_add_folder(directory_service_t *service,
                                                         const layout_mapping_t *mapping,
                                                         slice_t prefix);
/* Takes ownership of the folder's contents. */
directory_folder_t *directory_service_insert_folder(directory_service_t *service,
                                                    directory_folder_t folder);
/* These keep the index current. Call the first for each change to an instance, and the second after a revision's last
 * change. Of instances with the same name, the first folder's wins. */
void directory_service_note_change(directory_service_t *service, const char *name);
void directory_service_update(directory_service_t *service);
