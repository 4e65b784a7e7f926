#include "client/native/workers/client_pool_header.h"

#include <assert.h>

#include "base/big_endian.h"

enum {
    STATUS_AT = 4,
    FLAGS_AT = 5,
    WINDOW_AT = 6,
    ID_AT = 8,
    REPLY_BYTES = 12,
    REMAINING_AT = 12,
    LENGTH_AT = 16,
    SERVICE_AT = 17,
};

static const uint8_t magic[] = {'Q', 'R', 'P', '1'};

slice_t client_pool_header_write(const client_pool_header_t *header,
                                 uint8_t out[CLIENT_POOL_HEADER_BYTES_MAX])
{
    memcpy(out, magic, sizeof magic);
    out[STATUS_AT] = (uint8_t)header->status;
    out[FLAGS_AT] = header->flags;
    write_be(out + WINDOW_AT, header->window, sizeof header->window);
    write_be(out + ID_AT, header->id, sizeof header->id);
    if (header->status != CLIENT_POOL_PLAIN) {
        return slice(out, REPLY_BYTES);
    }
    assert(header->service.data && header->service.len <= UINT8_MAX);
    write_be(out + REMAINING_AT, header->remaining_ms, sizeof header->remaining_ms);
    out[LENGTH_AT] = (uint8_t)header->service.len;
    memcpy(out + SERVICE_AT, header->service.data, header->service.len);
    return slice(out, SERVICE_AT + header->service.len);
}

bool client_pool_header_read_reply(slice_t frame, client_pool_header_t *out)
{
    if (frame.len < REPLY_BYTES || memcmp(frame.data, magic, sizeof magic) != 0 ||
        frame.data[STATUS_AT] > CLIENT_POOL_READY) {
        return false;
    }
    *out = (client_pool_header_t){.status = (client_pool_status_t)frame.data[STATUS_AT],
                                  .flags = frame.data[FLAGS_AT],
                                  .window =
                                      (uint16_t)read_be(frame.data + WINDOW_AT, sizeof out->window),
                                  .id = (uint32_t)read_be(frame.data + ID_AT, sizeof out->id)};
    return true;
}

bool client_pool_header_read_request(slice_t frame, client_pool_header_t *out)
{
    if (frame.len < SERVICE_AT || frame.len - SERVICE_AT < frame.data[LENGTH_AT] ||
        !client_pool_header_read_reply(frame, out)) {
        return false;
    }
    out->remaining_ms = (uint32_t)read_be(frame.data + REMAINING_AT, sizeof out->remaining_ms);
    out->service = slice(frame.data + SERVICE_AT, frame.data[LENGTH_AT]);
    return out->status == CLIENT_POOL_PLAIN;
}
