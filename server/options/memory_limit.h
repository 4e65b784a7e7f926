/* memory_limit: the bounds that follow from how much memory the process may use. Pure. */
#pragma once

#include <stddef.h>
#include <stdint.h>

size_t memory_limit_response_bytes(uint64_t memory_bytes);
/* How much memory the responses to reads of one protocol may use together. */
size_t memory_limit_read_bytes(uint64_t memory_bytes, size_t max_response_bytes);
/* How much of the log stays in memory while a snapshot is transferred. */
size_t memory_limit_snapshot_log_bytes(uint64_t memory_bytes);
