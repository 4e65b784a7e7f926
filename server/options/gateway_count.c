#include "server/options/gateway_count.h"

#include <stddef.h>

enum {
    CORES_PER_GATEWAY =
        2, /* the other half is for the applier, the log, the watchers and the kernel */
    /* Each gateway has its own buffers, allocator arena and descriptors, which must stay a small part of the limits. */
    BYTES_PER_GATEWAY = 256 << 20,
    FILES_PER_GATEWAY = 1024,
    DEFAULT_MAX = 8
};

unsigned gateway_count_default(uint64_t cores, uint64_t memory_bytes, uint64_t open_files)
{
    const uint64_t bounds[] = {cores / CORES_PER_GATEWAY, memory_bytes / BYTES_PER_GATEWAY,
                               open_files / FILES_PER_GATEWAY};
    uint64_t count = DEFAULT_MAX;
    for (size_t i = 0; i < sizeof bounds / sizeof *bounds; i++) {
        count = bounds[i] < count ? bounds[i] : count;
    }
    return count ? (unsigned)count : 1;
}
