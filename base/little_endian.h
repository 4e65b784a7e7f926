/* little_endian: numbers of up to 8 bytes with the lowest byte first, as in the WAL and in protobuf's fixed fields.
 * Pure; the caller checks the bounds. */
#pragma once

#include <endian.h>
#include <stdint.h>
#include <string.h>

/* Writes the lowest `bytes` bytes of the value. */
static inline void write_le(uint8_t *out, uint64_t value, size_t bytes)
{
    value = htole64(value);
    memcpy(out, &value, bytes);
}

static inline uint64_t read_le(const uint8_t *data, size_t bytes)
{
    uint64_t value = 0;
    memcpy(&value, data, bytes);
    return le64toh(value);
}
