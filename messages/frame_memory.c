#include "messages/frame_memory.h"

#include "base/memory/memory_shares.h"

bool frame_memory_admits(const memory_budget_t *memory, size_t admitted, size_t queued, size_t size,
                         bool is_first)
{
    if (size > FRAME_LIGHT_BYTES) {
        return is_first && memory_admits(memory, (admitted + queued) / 2, 2 * size);
    }
    return memory_room(memory) > 0 ||
           (admitted < memory_fraction(memory, SHARE_LIGHT_FRAMES, SIZE_MAX) &&
            !memory_is_exhausted(memory));
}
