/* wal_open: wal_read with all entries in memory, and then wal_repair. */
#pragma once

#include "store/wal/wal_dir.h"

static inline int wal_open(io_t *io, const char *dir, wal_recovered_t *recovered, char **error)
{
    int rc = wal_read(io, dir, &(wal_read_cfg_t){0}, recovered, error);
    return rc ? rc : wal_repair(io, dir, recovered, error);
}
