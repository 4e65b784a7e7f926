/* Fuzzes the reader of etcd's WAL. If the first byte is even, the rest is a segment. Otherwise the rest describes
 * records (type, length and data), which usually get valid checksums and lengths and are spread over several segments.
 * The reader must return an error or a consistent result. */
#include <assert.h>
#include <stdint.h>
#include <stdlib.h>

#include "base/buf.h"
#include "base/encoding/crc32c.h"
#include "store/etcd/wal_scan.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

enum { METADATA = 1, CRC = 4, APPLIED = 5, SEGMENTS_MAX = 4, NEW_SEGMENT = 15 };

static void add_record(buf_t *out, uint32_t *crc, uint64_t type, slice_t data, uint8_t odd)
{
    buf_t record = {0};
    *crc = type == CRC ? *crc : crc32c(*crc, data.data, data.len);
    buf_field_u64(&record, 1, type);
    buf_field_u64(&record, 2, *crc + (odd == UINT8_MAX));
    buf_field_bytes(&record, 3, data);
    uint64_t padding = (8 - record.len % 8) % 8;
    uint64_t field = record.len | (padding ? (0x80 | padding) << 56 : 0);
    field += odd == UINT8_MAX - 1;
    buf_append(out, &field, sizeof field);
    buf_append(out, record.data, record.len);
    buf_append(out, "\0\0\0\0\0\0\0", padding);
    buf_deinit(&record);
}

/* Appends an entry, hard state or snapshot record whose fields are small numbers from the input. */
static void add_numbers(buf_t *out, uint32_t *crc, uint8_t type, slice_t input)
{
    buf_t data = {0};
    for (uint32_t field = 1; field <= 3 && field <= input.len; field++) {
        buf_field_u64(&data, field, input.data[field - 1] % 16);
    }
    if (input.len > 3) {
        buf_field_bytes(&data, 4, slice_skip(input, 3));
    }
    add_record(out, crc, type, buf_slice(&data), input.len ? input.data[0] : 0);
    buf_deinit(&data);
}

static void begin_segment(buf_t *out, uint32_t *crc)
{
    add_record(out, crc, CRC, slice("", 0), 0);
    add_record(out, crc, METADATA, slice("\x08\x01", 2), 0);
}

static size_t forge(slice_t input, buf_t segments[SEGMENTS_MAX])
{
    size_t count = 1;
    uint32_t crc = 0;
    begin_segment(&segments[0], &crc);
    while (input.len >= 2) {
        uint8_t type = input.data[0] % 16;
        size_t len = input.data[1] % 8u;
        len = len < input.len - 2 ? len : input.len - 2;
        if (type == NEW_SEGMENT && count < SEGMENTS_MAX) {
            begin_segment(&segments[count++], &crc);
        } else {
            add_numbers(&segments[count - 1], &crc, type < 12 ? 2 : type - 9,
                        slice(input.data + 2, len));
        }
        input = slice_skip(input, 2 + len);
    }
    return count;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    buf_t segments[SEGMENTS_MAX] = {0};
    size_t count = 1;
    char *error = NULL;
    wal_scan_t scan;
    if (len && data[0] % 2) {
        count = forge(slice(data + 1, len - 1), segments);
    } else if (len) {
        buf_append(&segments[0], data + 1, len - 1);
    }
    wal_scan_begin(&scan, APPLIED);
    for (size_t i = 0; i < count && !error; i++) {
        error = wal_scan_segment(&scan, buf_slice(&segments[i]), i + 1 == count);
    }
    assert(error || scan.missing == 0 || (scan.missing > APPLIED && scan.missing <= scan.last));
    assert(error || scan.snapshot == 0 || scan.snapshot > APPLIED);
    free(error);
    for (size_t i = 0; i < SEGMENTS_MAX; i++) {
        buf_deinit(&segments[i]);
    }
    return 0;
}
