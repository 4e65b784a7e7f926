/* frame_memory: the rule by which incoming ZeroMQ frames draw on the memory budget, with or without CURVE. Pure. */
#pragma once

#include "base/memory/memory_budget.h"

enum {
    FRAME_SMALL_BYTES = 8 << 10, /* never waits for memory */
    /* Includes any PART, and does not wait behind larger frames. */
    FRAME_LIGHT_BYTES = MEMORY_LIGHT_BYTES + FRAME_SMALL_BYTES,
    /* A request or response that gets no memory for this long fails, because its own client may hold that memory. */
    ZMTP_MEMORY_WAIT_US = 30 * 1000 * 1000
};

/* All unprocessed input counts as one client, which may take half of the free memory. It consists of `admitted` bytes
 * of incomplete frames and `queued` bytes of requests. `is_first` means that no other frame waits before this one. */
bool frame_memory_admits(const memory_budget_t *memory, size_t admitted, size_t queued, size_t size,
                         bool is_first);
