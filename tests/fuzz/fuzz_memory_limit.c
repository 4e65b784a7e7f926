/* Fuzzes the parsing of cgroup files that determines the memory limit. */
#include "server/options/cgroup.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static slice_t groups, limit;

static char *read_file(const char *path, buf_t *content)
{
    slice_t file = strcmp(path, "/proc/self/cgroup") == 0 ? groups : limit;
    buf_append(content, file.data, file.len);
    return NULL;
}

/* The first byte is the length of the limit files' content, which follows it. The remainder is the list of cgroups. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    limit = slice(data + 1, data[0] % size);
    groups = slice(limit.data + limit.len, size - 1 - limit.len);
    if (cgroup_memory_bytes(read_file) == 0 || cgroup_cpu_cores(read_file) == 0) {
        __builtin_trap();
    }
    return 0;
}
