#include "messages/peer/peer_who.h"

#include "base/encoding/crc32c.h"
#include "base/little_endian.h"
#include "base/wire.h"
#include "messages/field_numbers.h"
#include "messages/peer/peer_msg.h"

/* The frame layout of peer_codec.c. */
enum { CRC_BYTES = 4, PREFIX_BYTES = CRC_BYTES + 1, FRAME_VERSION = 1 };

static uint32_t crc_of(slice_t frame)
{
    return crc32c(0, frame.data + CRC_BYTES, frame.len - CRC_BYTES);
}

void peer_who_write(buf_t *out)
{
    /* clang-format off */
    uint8_t frame[] = {
        0, 0, 0, 0, FRAME_VERSION,
        PB_PEER_FRAME_FROM << 3 | 1, 1, 0, 0, 0, 0, 0, 0, 0, /* a fixed64; any id but 0 is accepted */
        PB_PEER_FRAME_KIND << 3, PEER_WHO};
    /* clang-format on */
    uint32_t crc = crc_of(slice(frame, sizeof frame));
    write_le(frame, crc, CRC_BYTES);
    buf_append(out, frame, sizeof frame);
}

bool peer_who_is_answer(slice_t frame)
{
    if (frame.len < PREFIX_BYTES) {
        return false;
    }
    uint32_t crc = crc_of(frame);
    if (read_le(frame.data, CRC_BYTES) != crc) {
        return false;
    }
    slice_t rest = slice_skip(frame, PREFIX_BYTES);
    wire_field_t field;
    while (wire_next(&rest, &field) == 0) {
        if (field.number == PB_PEER_FRAME_KIND) {
            return field.value == PEER_CLUSTER;
        }
    }
    return false;
}
