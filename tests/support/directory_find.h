/* directory_find: looks up a service by its exact name. */
#pragma once

#include <string.h>

#include "actors/gateway/discovery/directory.h"

/* Returns NULL if there is none. */
static inline const directory_service_t *directory_find(const directory_t *self, const char *name)
{
    size_t i = directory_lower_bound(self, name);
    const directory_service_t *service = i < directory_size(self) ? directory_at(self, i) : NULL;
    return service && strcmp(service->name, name) == 0 ? service : NULL;
}
