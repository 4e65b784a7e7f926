/* Fuzzes the WebSocket reader with arbitrary client frames. The result must not depend on how the input is split. */
#include <assert.h>
#include <stdint.h>

#include "net/http/websocket.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

/* Feeds the input in chunks of `piece` bytes. Records all payloads, and one character for each event except message
 * fragments. */
static void read_all(slice_t input, size_t piece, uint64_t frame_bytes_max, buf_t *transcript)
{
    websocket_reader_t reader = {.frame_bytes_max = frame_bytes_max};
    buf_t left = {0};
    websocket_event_t event = WEBSOCKET_MORE;
    for (size_t at = 0; at < input.len && event == WEBSOCKET_MORE; at += piece) {
        buf_append(&left, input.data + at, input.len - at < piece ? input.len - at : piece);
        slice_t in = buf_slice(&left);
        slice_t text = {0};
        while ((event = websocket_read(&reader, &in, &text)) != WEBSOCKET_MORE) {
            assert(reader.left <= frame_bytes_max);
            if (event != WEBSOCKET_TEXT) {
                buf_byte(transcript, (uint8_t)('0' + event));
            }
            if (event == WEBSOCKET_INVALID || event == WEBSOCKET_CLOSE || event == WEBSOCKET_OVERSIZED) {
                break;
            }
            if (event != WEBSOCKET_END) {
                buf_append(transcript, text.data, text.len);
            }
        }
        if (in.len > 0) {
            memmove(left.data, in.data, in.len);
        }
        left.len = in.len;
    }
    websocket_reader_deinit(&reader);
    buf_deinit(&left);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    buf_t whole = {0};
    buf_t cut = {0};
    if (len < 2) {
        return 0;
    }
    slice_t input = slice(data + 1, len - 1);
    uint64_t frame_bytes_max = UINT64_MAX >> (data[0] / 16 * 4);
    read_all(input, input.len, frame_bytes_max, &whole);
    read_all(input, (size_t)data[0] % 16 + 1, frame_bytes_max, &cut);
    assert(slice_equal(buf_slice(&whole), buf_slice(&cut)));
    buf_deinit(&whole);
    buf_deinit(&cut);
    return 0;
}
