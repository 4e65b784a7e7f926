/* service_union: merges the instances that one service has under /services/ and in other frameworks' folders. Of
 * several instances with the same name, only the first is listed (messages/services/layout_map.h). Pure; embedded in
 * its owner. */
#pragma once

#include "messages/services/instance_set.h"

typedef struct {
    char *name;
    char *folder; /* "" for /services/NAME/, which therefore sorts first */
    shared_t
        *instance; /* a service_instance_t; NULL under /services/, where the discovery has it */
} service_union_entry_t;

/* Zero-initialized is empty and ready. */
typedef struct {
    service_union_entry_t *entries; /* sorted by name, then by folder */
    size_t n, capacity;
} service_union_t;

/* Applies a change in one folder, and rewrites it as a change of the merged list. Returns false if that list is
 * unchanged. The caller releases change->instance in either case; it is NULL for a change under /services/, unless the
 * change has uncovered another instance. */
bool service_union_apply(service_union_t *self, const char *folder, const char *name,
                         instance_set_change_t *change);
void service_union_deinit(service_union_t *self);
