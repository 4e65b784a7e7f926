/* io_release: removes large files without waiting for their space to be freed. */
#pragma once

#include "store/io/io.h"

/* Like io_remove, and the name is gone when it returns. The space becomes free shortly afterward. If the disk cannot
 * keep up, the call waits for the space as io_remove does. */
int io_remove_in_background(io_t *io, const char *path);
