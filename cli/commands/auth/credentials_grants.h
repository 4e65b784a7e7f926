/* credentials_grants: converts the permission flags of `credentials create` to key prefixes. Pure. */
#pragma once

#include "cli/flags.h"

typedef struct {
    strings_t read, readwrite; /* prefixes; one that is in both is writable */
    /* Those of them that were typed bare (cli/key_prefix.h), which only an existing grant allows. */
    strings_t bare_read, bare_readwrite;
} credentials_grants_t;

/* Returns NULL, or an error that the caller frees. Call credentials_grants_deinit in either case. */
char *credentials_grants_read(const flags_t *flags, credentials_grants_t *grants);
void credentials_grants_deinit(credentials_grants_t *self);
