/* crc32c: CRC-32C (Castagnoli), as in RFC 3720 appendix B.4. Pure.
 * Guards the write-ahead log, peer messages and snapshots. Uses the CRC instructions of x86-64 (SSE4.2)
 * and arm64 if the processor has them. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Continues `crc` over `len` more bytes. Start with 0; crc32c(crc32c(0, a), b) is the CRC of ab. */
uint32_t crc32c(uint32_t crc, const void *data, size_t len);

/* The same without special instructions, so that a test can compare the two. */
uint32_t crc32c_portable(uint32_t crc, const void *data, size_t len);

/* Whether crc32c() uses the processor's CRC instructions on this machine. */
bool crc32c_is_accelerated(void);
