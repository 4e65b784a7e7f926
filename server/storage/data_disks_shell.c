#include "server/storage/data_disks_shell.h"

#include "store/io/disk_space.h"

static disk_capacity_t free_space_at(const char *path)
{
    disk_space_t space = disk_space_of(path);
    uint64_t left = disk_space_spare(space);
    return (disk_capacity_t){.left = left,
                             .reserve = space.reserve_bytes,
                             .reserve_used = left ? 0 : space.reserve_bytes - space.free_bytes};
}

disk_capacity_t data_disks_measure(void *context)
{
    const data_disks_t *self = context;
    disk_capacity_t store = free_space_at(self->store);
    disk_capacity_t wal = free_space_at(self->wal);
    if (store.left == wal.left) {
        return disk_capacity_free(store) < disk_capacity_free(wal) ? store : wal;
    }
    return store.left < wal.left ? store : wal;
}
