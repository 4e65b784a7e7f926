/* memory_limit: the bounds that follow from how much memory the process may use. Pure. */
#pragma once

#include <stddef.h>
#include <stdint.h>

/* UINT64_MAX means that a source sets no limit. */
typedef struct {
    uint64_t machine, cgroup, ulimit, flag;
} memory_sources_t;

typedef struct {
    uint64_t bytes;     /* the lowest of the sources */
    const char *source; /* its name, for the log */
    size_t budget_bytes;
} memory_limit_t;

memory_limit_t memory_limit_choose(memory_sources_t sources);
size_t memory_limit_response_bytes(uint64_t memory_bytes);
