/* cgroup: the limits that the process's control group and its ancestors set, with cgroup v1 or v2. Files that are
 * missing or malformed set no limit. Pure: files are read through the caller's function. */
#pragma once

#include "server/options/options.h"

/* Returns the lowest memory limit, or UINT64_MAX. */
uint64_t cgroup_memory_bytes(options_read_t read_file);
/* Returns the lowest CPU quota in cores, rounded up, or UINT64_MAX. */
uint64_t cgroup_cpu_cores(options_read_t read_file);
/* Returns the socket buffers that count against the memory limit, which only cgroup v2 does. */
uint64_t cgroup_socket_bytes(options_read_t read_file);
