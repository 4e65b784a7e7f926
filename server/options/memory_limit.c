#include "server/options/memory_limit.h"

#include "messages/limits.h"

static void lower_to(memory_limit_t *self, uint64_t bytes, const char *source)
{
    if (bytes <= self->bytes) {
        *self = (memory_limit_t){.bytes = bytes, .source = source, .budget_bytes = bytes};
    }
}

memory_limit_t memory_limit_choose(memory_sources_t sources)
{
    /* Without a limit of its own, a member shares the machine with other programs. */
    memory_limit_t limit = {
        .bytes = sources.machine, .source = "machine", .budget_bytes = sources.machine / 2};
    lower_to(&limit, sources.cgroup, "cgroup");
    lower_to(&limit, sources.ulimit, "ulimit -d");
    lower_to(&limit, sources.flag, "--memory-budget-bytes");
    if (limit.budget_bytes < LIMIT_MEMORY_BYTES_MIN) {
        limit.budget_bytes = LIMIT_MEMORY_BYTES_MIN;
    }
    return limit;
}

/* A response is copied several times on its way to the client, and more than one can be in flight. */
size_t memory_limit_response_bytes(uint64_t memory_bytes)
{
    enum { BASE_BYTES = 128 << 20, COPIES = 8 };
    uint64_t bytes = memory_bytes > BASE_BYTES ? (memory_bytes - BASE_BYTES) / COPIES : 0;
    bytes = bytes > LIMIT_RESPONSE_BYTES_MIN ? bytes : LIMIT_RESPONSE_BYTES_MIN;
    return bytes < LIMIT_RESPONSE_BYTES_MAX ? bytes : LIMIT_RESPONSE_BYTES_MAX;
}
