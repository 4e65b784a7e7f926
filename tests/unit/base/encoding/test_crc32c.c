/* CRC-32C against the vectors of RFC 3720 appendix B.4, and the fast way against the plain one. */
#include <stdlib.h>
#include <string.h>

#include "base/encoding/crc32c.h"
#include "base/prng.h"
#include "tests/support/test.h"

TEST(known_vectors)
{
    uint8_t data[32];
    assert_int_equal(crc32c(0, NULL, 0), 0);
    assert_int_equal(crc32c(0, "123456789", 9), 0xe3069283);
    memset(data, 0, sizeof data);
    assert_int_equal(crc32c(0, data, sizeof data), 0x8a9136aa);
    memset(data, 0xff, sizeof data);
    assert_int_equal(crc32c(0, data, sizeof data), 0x62a8ab43);
    for (size_t i = 0; i < sizeof data; i++) {
        data[i] = (uint8_t)i;
    }
    assert_int_equal(crc32c(0, data, sizeof data), 0x46dd794e);
    assert_int_equal(crc32c_portable(0, data, sizeof data), 0x46dd794e);
}

TEST(both_ways_agree_and_parts_join)
{
    uint8_t data[4099];
    prng_t prng = {.state = 1};
    for (size_t i = 0; i < sizeof data; i++) {
        data[i] = (uint8_t)prng_next(&prng);
    }
    for (int i = 0; i < 2000; i++) {
        size_t from = prng_below(&prng, 64);
        size_t len = prng_below(&prng, sizeof data - from);
        size_t split = len ? prng_below(&prng, len) : 0;
        uint32_t start = (uint32_t)prng_next(&prng);
        uint32_t whole = crc32c(start, data + from, len);
        assert_int_equal(whole, crc32c_portable(start, data + from, len));
        uint32_t part = crc32c(start, data + from, split);
        assert_int_equal(whole, crc32c(part, data + from + split, len - split));
    }
}

TEST(instructions_match_the_portable_code_at_every_short_length_and_alignment)
{
    /* tests/systems/arm64 sets this, so that the test cannot pass by comparing the portable code with itself. */
    if (getenv("QUORAL_EXPECT_CRC_INSTRUCTIONS")) {
        assert_true(crc32c_is_accelerated());
    }
    uint8_t data[16 + 300];
    prng_t prng = {.state = 2};
    for (size_t i = 0; i < sizeof data; i++) {
        data[i] = (uint8_t)prng_next(&prng);
    }
    for (size_t from = 0; from < 16; from++) {
        for (size_t len = 0; len <= 300; len++) {
            uint32_t start = (uint32_t)prng_next(&prng);
            assert_int_equal(crc32c(start, data + from, len),
                             crc32c_portable(start, data + from, len));
        }
    }
}
