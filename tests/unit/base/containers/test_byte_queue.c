/* byte_queue: bytes come out in order, and consumed bytes do not accumulate in memory. */
#include "base/containers/byte_queue.h"
#include "base/prng.h"
#include "tests/support/test.h"

TEST(bytes_come_out_as_they_went_in)
{
    enum { MOST = 1000 };
    byte_queue_t queue = {0};
    prng_t random = {1};
    uint8_t in = 0;
    uint8_t out = 0;
    for (int i = 0; i < 20000; i++) {
        uint8_t data[100];
        size_t len = prng_below(&random, sizeof data);
        for (size_t k = 0; k < len && byte_queue_len(&queue) + len <= MOST; k++) {
            data[k] = in++;
            if (k + 1 == len) {
                byte_queue_append(&queue, data, len);
            }
        }
        slice_t rest = byte_queue_slice(&queue);
        len = prng_below(&random, rest.len + 1);
        for (size_t k = 0; k < len; k++) {
            assert_int_equal(rest.data[k], out++);
        }
        byte_queue_take(&queue, len);
        assert_int_equal(byte_queue_len(&queue), rest.len - len);
    }
    assert_true(queue.buf.capacity <= 4 * MOST);
    byte_queue_deinit(&queue);
    byte_queue_deinit(&queue);
    assert_int_equal(byte_queue_slice(&queue).len, 0);
}
