/* applied_check: whether a member's store and its WAL belong together. Pure. */
#pragma once

#include "actors/applier/applier.h"
#include "store/wal/wal_recover.h"

/* Checks that the store is not ahead of the WAL, and that the WAL has every entry after the store's applied index.
 * Returns NULL, or a message that the caller frees. */
char *applied_check(const wal_recovered_t *log, const applier_t *applier);
