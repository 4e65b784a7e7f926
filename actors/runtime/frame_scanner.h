/* frame_scanner: finds the frames above FRAME_SMALL_BYTES in a ZMTP 3 stream, without keeping any of it. CURVE does not
 * encrypt the sizes of frames. Pure; embedded in its owner. */
#pragma once

#include "base/slice.h"

typedef struct {
    uint64_t skip;      /* bytes until the next frame */
    uint64_t size;      /* of the current frame's body, as far as it has been read */
    uint8_t size_bytes; /* of `size` that are still missing */
} frame_scanner_t;

#define FRAME_SCANNER_INIT ((frame_scanner_t){.skip = 64}) /* the greeting */

/* Advances *bytes to its end and returns false, or to the body of the next large frame and returns true. */
bool frame_scanner_next(frame_scanner_t *self, slice_t *bytes);
/* Returns the size of the large frame whose body is incomplete, or 0. */
uint64_t frame_scanner_pending(const frame_scanner_t *self);
