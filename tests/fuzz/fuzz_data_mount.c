/* Fuzzes the parsing of /proc/self/mountinfo. */
#include "server/storage/data_mount.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    (void)data_mount_find(slice(data, size), "/a b/c");
    return 0;
}
