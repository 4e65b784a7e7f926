#include "base/containers/hash.h"
#include "base/containers/hash_shell.h"
#include "tests/support/test.h"

static const hash_key_t reference_key = {0x0706050403020100U, 0x0f0e0d0c0b0a0908U};

static int reset_key(void **state)
{
    (void)state;
    hash_set_key((hash_key_t){0});
    return 0;
}

FIXTURE(NULL, reset_key)

/* The input is the bytes 0, 1, 2 and so on. The expected values are the little-endian output of
 *     openssl mac -macopt hexkey:000102030405060708090a0b0c0d0e0f -macopt size:8 -macopt c-rounds:1
 *                 -macopt d-rounds:3 SIPHASH */
TEST(hash_slice_is_siphash_1_3)
{
    static const struct {
        size_t len;
        uint64_t hash;
    } vectors[] = {
        {0, 0xabac0158050fc4dcU}, {1, 0xc9f49bf37d57ca93U}, {2, 0x82cb9b024dc7d44dU},
        {3, 0x8bf80ab8e7ddf7fbU}, {4, 0xcf75576088d38328U}, {5, 0xdef9d52f49533b67U},
        {6, 0xc50d2b50c59f22a7U}, {7, 0xd3927d989bb11140U}, {8, 0x369095118d299a8eU},
        {9, 0x25a48eb36c063de4U}, {10, 0x79de85ee92ff097fU}, {11, 0x70c118c1f94dc352U},
        {12, 0x78a384b157b4d9a2U}, {13, 0x306f760c1229ffa7U}, {14, 0x605aa111c0f95d34U},
        {15, 0xd320d86d2a519956U}, {16, 0xcc4fdd1a7d908b66U}, {17, 0x9cf2689063dbd80cU},
        {63, 0x9d199062b7bbb3a8U},
    };
    uint8_t unaligned[65] = {0};
    for (uint8_t i = 0; i < 64; i++) {
        unaligned[i + 1] = i;
    }
    hash_set_key(reference_key);
    for (size_t i = 0; i < sizeof vectors / sizeof *vectors; i++) {
        assert_int_equal(hash_slice(slice(unaligned + 1, vectors[i].len)), vectors[i].hash);
    }
    assert_int_equal(hash_slice(slice(NULL, 0)), vectors[0].hash);
    assert_int_equal(hash_id(0x0706050403020100U), vectors[8].hash);
}

TEST(only_the_keyed_hashes_depend_on_the_key)
{
    static const hash_key_t keys[] = {{1, 0}, {0, 1}};
    slice_t text = slice_str("instance-12");
    uint64_t of_text = hash_slice(text), of_id = hash_id(7);
    for (size_t i = 0; i < sizeof keys / sizeof *keys; i++) {
        hash_set_key(keys[i]);
        assert_int_not_equal(hash_slice(text), of_text);
        assert_int_not_equal(hash_id(7), of_id);
        assert_int_equal(hash_slice_stable(text), 0x38507609162741e8U);
    }
}

TEST(random_keys_differ)
{
    hash_set_random_key();
    uint64_t first = hash_id(7);
    hash_set_random_key();
    assert_int_not_equal(hash_id(7), first);
}

TEST(keys_that_collide_without_a_secret_are_spread_out)
{
    enum { KEYS = 4096, BUCKETS = 256 };
    unsigned counts[BUCKETS] = {0};
    uint64_t shared = 0;
    hash_set_key(reference_key);
    for (uint64_t i = 0; i < KEYS; i++) {
        /* The second word cancels the state of hash_slice_stable after the first. */
        uint64_t key[2] = {i, (0xcbf29ce484222325U ^ sizeof key ^ i) * 0x9e3779b97f4a7c15U};
        key[1] ^= key[1] >> 29;
        shared = i == 0 ? hash_slice_stable(slice(key, sizeof key)) : shared;
        assert_int_equal(hash_slice_stable(slice(key, sizeof key)), shared);
        counts[hash_slice(slice(key, sizeof key)) % BUCKETS]++;
    }
    for (size_t i = 0; i < BUCKETS; i++) {
        assert_in_range(counts[i], 1, 3 * KEYS / BUCKETS);
    }
}
