#include "server/options/memory_limit.h"

#include "messages/limits.h"

/* A response is copied several times on its way to the client, and more than one can be in flight. */
size_t memory_limit_response_bytes(uint64_t memory_bytes)
{
    enum { BASE_BYTES = 128 << 20, COPIES = 8 };
    uint64_t bytes = memory_bytes > BASE_BYTES ? (memory_bytes - BASE_BYTES) / COPIES : 0;
    bytes = bytes > LIMIT_RESPONSE_BYTES_MIN ? bytes : LIMIT_RESPONSE_BYTES_MIN;
    return bytes < LIMIT_RESPONSE_BYTES_MAX ? bytes : LIMIT_RESPONSE_BYTES_MAX;
}

/* The response to a read exists only once, so it may use what a busy member does not need for anything else. */
size_t memory_limit_read_bytes(uint64_t memory_bytes, size_t max_response_bytes)
{
    uint64_t bytes =
        memory_bytes > LIMIT_BUSY_MEMBER_BYTES ? memory_bytes - LIMIT_BUSY_MEMBER_BYTES : 0;
    bytes = bytes > memory_bytes / 4 ? bytes : memory_bytes / 4;
    bytes = bytes > max_response_bytes ? bytes : max_response_bytes;
    return bytes < LIMIT_ANSWER_BYTES ? bytes : LIMIT_ANSWER_BYTES;
}

size_t memory_limit_snapshot_log_bytes(uint64_t memory_bytes)
{
    uint64_t bytes = memory_bytes / 4;
    bytes = bytes > LIMIT_LOG_SNAPSHOT_BYTES_MIN ? bytes : LIMIT_LOG_SNAPSHOT_BYTES_MIN;
    return bytes < LIMIT_LOG_SNAPSHOT_BYTES_MAX ? bytes : LIMIT_LOG_SNAPSHOT_BYTES_MAX;
}
