/* Fuzzes frame_scanner: reading a stream at once or byte by byte must end in the same state. */
#include <assert.h>

#include "actors/runtime/frame_scanner.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    frame_scanner_t whole = {0}, split = {0};
    size_t balance = 0;
    for (slice_t rest = slice(data, len); frame_scanner_next(&whole, &rest);) {
        balance++;
    }
    for (size_t i = 0; i < len; i++) {
        slice_t byte = slice(data + i, 1);
        balance -= frame_scanner_next(&split, &byte);
    }
    assert(balance == 0 && whole.skip == split.skip && whole.size == split.size);
    return 0;
}
