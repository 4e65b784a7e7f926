/* input: takes what a fuzzer decides by off its input; there are zeros behind it. */
#pragma once

#include "base/slice.h"

static inline uint8_t input_byte(slice_t *input)
{
    uint8_t value = input->len ? input->data[0] : 0;
    *input = slice_skip(*input, input->len > 0);
    return value;
}

/* Up to `max` octets, as many as the first one says, and there are. */
static inline slice_t input_bytes(slice_t *input, size_t max)
{
    size_t len = input_byte(input) % (max + 1);
    slice_t taken = slice(input->data, len < input->len ? len : input->len);
    *input = slice_skip(*input, taken.len);
    return taken;
}
