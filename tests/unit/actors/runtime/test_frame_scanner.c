#include "actors/runtime/frame_scanner.h"

#include "base/prng.h"
#include "messages/frame_memory.h"
#include "net/zmtp/zmtp.h"
#include "tests/support/test.h"

TEST(every_large_frame_is_found_however_the_stream_is_split)
{
    enum { FRAMES = 40 };
    static const size_t sizes[] = {0, 1, 255, 256, FRAME_SMALL_BYTES, FRAME_SMALL_BYTES + 1, 70000};
    static uint8_t body[70000];
    memset(body, ZMTP_LONG, sizeof body);
    for (uint64_t seed = 0; seed < 30; seed++) {
        prng_t prng = {seed};
        buf_t stream = {0};
        size_t starts[FRAMES] = {0}, lens[FRAMES] = {0}, count = 0, found = 0;
        buf_append(&stream, zmtp_greeting().data, ZMTP_GREETING_BYTES);
        for (int i = 0; i < FRAMES; i++) {
            lens[count] = sizes[prng_below(&prng, sizeof sizes / sizeof *sizes)];
            zmtp_write_frame(&stream, i % 2 ? ZMTP_MORE : ZMTP_COMMAND, slice(body, lens[count]));
            starts[count] = stream.len - lens[count];
            count += lens[count] > FRAME_SMALL_BYTES;
        }
        frame_scanner_t scanner = FRAME_SCANNER_INIT;
        for (size_t at = 0; at < stream.len;) {
            size_t len = prng_below(&prng, seed % 2 ? 12 : 30000);
            slice_t piece = slice(stream.data + at, len < stream.len - at ? len : stream.len - at);
            at += piece.len;
            for (; frame_scanner_next(&scanner, &piece); found++) {
                assert_int_equal(at - piece.len, starts[found]);
                assert_int_equal(frame_scanner_pending(&scanner), lens[found]);
            }
        }
        assert_int_equal(found, count);
        assert_int_equal(frame_scanner_pending(&scanner), 0);
        buf_deinit(&stream);
    }
}
