/* credentials_grants: converts the permission flags of `credentials create` to key prefixes. Pure. */
#pragma once

#include "base/slice.h"
#include "cli/flags.h"

typedef struct {
    strings_t read, readwrite; /* prefixes; one that is in both is writable */
    strings_t patterns; /* the service names that contain a *, which is legal but no wildcard */
} credentials_grants_t;

/* Returns NULL, or an error that the caller frees. Call credentials_grants_deinit in either case. */
char *credentials_grants_read(const flags_t *flags, credentials_grants_t *grants);
void credentials_grants_deinit(credentials_grants_t *self);
/* Returns whether the grants allow reading, or also writing, all keys under `prefix`. */
bool credentials_grants_cover(const credentials_grants_t *self, slice_t prefix, bool writes);
