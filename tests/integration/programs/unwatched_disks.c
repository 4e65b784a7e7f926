/* quorald_unwatched: a quorald whose disks always appear to have unlimited free space. Tests use it to see what a
 * member does when a disk fills up before it can raise an alarm. */
#include "server/storage/data_disks_shell.h"

disk_capacity_t data_disks_measure(void *context)
{
    (void)context;
    return (disk_capacity_t){.left = UINT64_MAX};
}
