/* kv_leftovers: signs that a newly created LevelDB store in `path` was copied over an older one. Not pure: reads
 * through io, and changes nothing. A file that cannot be read counts as absent. */
#pragma once

#include "store/io/io.h"

/* Returns true if the store has not been opened for writing since the process that created it closed it. */
bool kv_was_never_reopened(io_t *io, const char *path);
/* For a store that was closed cleanly: returns true if its records.list may be another store's. */
bool kv_may_have_older_list(io_t *io, const char *path);
