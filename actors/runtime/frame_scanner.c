#include "actors/runtime/frame_scanner.h"

#include "messages/frame_memory.h"

enum { LONG_FLAG = 2 };

uint64_t frame_scanner_pending(const frame_scanner_t *self)
{
    return self->skip && self->size > FRAME_SMALL_BYTES ? self->size : 0;
}

bool frame_scanner_next(frame_scanner_t *self, slice_t *bytes)
{
    while (self->skip < bytes->len) {
        uint8_t byte = bytes->data[self->skip];
        *bytes = slice_skip(*bytes, self->skip + 1);
        if (self->size_bytes == 0) {
            *self = (frame_scanner_t){.size_bytes = byte & LONG_FLAG ? 8 : 1};
            continue;
        }
        self->size = self->size << 8 | byte;
        self->size_bytes--;
        self->skip = self->size_bytes ? 0 : self->size;
        if (frame_scanner_pending(self)) {
            return true;
        }
    }
    self->skip -= bytes->len;
    *bytes = slice_skip(*bytes, bytes->len);
    return false;
}
