/* mvcc_response sizes rows without verifying them. Its other properties are tested with the applier, in
 * test_apply_response.c. */
#include "messages/limits.h"
#include "messages/version.h"
#include "store/mvcc/read/mvcc_response.h"
#include "store/mvcc/write/mvcc_write.h"
#include "tests/support/test.h"

enum { VALUE_BYTES = 10000, KEYS = 3 };

static const kv_reader_t *store;
static buf_t peeked; /* what every row seems to be */
static size_t verified_reads;

static int reader_get(const kv_reader_t *reader, slice_t key, kv_value_t *value)
{
    (void)reader;
    return kv_get(store, key, value);
}

static int reader_appended(const kv_reader_t *reader, slice_t key, slice_t *value)
{
    (void)reader;
    verified_reads++;
    return kv_appended(store, key, value);
}

static void reader_expect(const kv_reader_t *reader, const slice_t *keys, size_t count, kv_place_t *places)
{
    (void)keys;
    for (size_t i = 0; i < count; i++) {
        places[i] = (kv_place_t){.file = reader, .offset = 1};
    }
}

static int reader_expected(const kv_reader_t *reader, kv_place_t place, slice_t key, slice_t *value)
{
    (void)place;
    return reader_appended(reader, key, value);
}

static slice_t reader_peek(kv_place_t place)
{
    (void)place;
    return buf_slice(&peeked);
}

static kv_iter_t *reader_iter(const kv_reader_t *reader)
{
    (void)reader;
    return kv_iter_new(store);
}

/* Returns the result of emitting all keys, whose rows seem to be `error` bytes longer than they are, and seem to have
 * the bit with the number `flipped` inverted, unless that is negative. */
static int emit_with_error(mvcc_t *mvcc, int error, int flipped)
{
    static const kv_reader_t reader = {.get = reader_get,
                                       .appended = reader_appended,
                                       .expect = reader_expect,
                                       .expected = reader_expected,
                                       .peek = reader_peek,
                                       .iter = reader_iter};
    slice_t row;
    assert_int_equal(
        kv_appended(store, slice("R\0\0\0\0\0\0\0\2\0\0\0\0", KV_APPENDED_KEY_BYTES), &row), 0);
    bool is_compressed = row.len < VALUE_BYTES;
    buf_append(&peeked, row.data, row.len);
    buf_byte(&peeked, 0);
    peeked.len = row.len + error;
    mvcc_range_t range = {.interval = {slice_str("a"), slice_str("z")}};
    if (flipped >= 0) {
        peeked.data[flipped / 8] ^= (uint8_t)(1 << flipped % 8);
        range.sort_order = error ? SORT_NONE : SORT_DESCEND;
        range.limit = KEYS;
    }
    mvcc_response_t *response = mvcc_response_new();
    mvcc_response_add_range(response, &range, (mvcc_place_t){.revision = 3});
    mvcc_response_bind(response, &reader, mvcc_current(mvcc));
    mvcc_budget_t budget = {SIZE_MAX, SIZE_MAX};
    verified_reads = 0;
    assert_int_equal(mvcc_response_prepare(response, 0, &budget), 0);
    assert_true(verified_reads == 0 || flipped >= 0);
    assert_in_range(mvcc_response_size(response), 0,
                    KEYS * (row.len + 100 + (is_compressed ? LIMIT_COMPRESSED_VALUE_BYTES : 0)));
    buf_t out = {0};
    int rc = mvcc_response_emit(response, &budget, &out);
    assert_true(rc != 0 || out.len == mvcc_response_size(response));
    mvcc_response_destroy(&response);
    buf_deinit(&out);
    buf_deinit(&peeked);
    return rc;
}

/* A compressed row states the size of its record, so the length of the row does not matter. */
static void check_sizing(uint64_t level, int after_wrong_length)
{
    static const uint8_t value[VALUE_BYTES];
    char *error = NULL;
    kv_t *kv = kv_memory_new();
    mvcc_t *mvcc = NULL;
    assert_int_equal(mvcc_new(&mvcc, kv, &error), 0);
    mvcc_entry_begin(mvcc, 1, 1, 1);
    mvcc_raise_level(mvcc, level);
    for (int i = 0; i < KEYS; i++) {
        mvcc_put_t put = {.key = slice(&"abc"[i], 1), .value = slice(value, sizeof value)};
        assert_int_equal(mvcc_put(mvcc, &put, NULL, &(bool){false}), 0);
    }
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);
    store = kv_latest(kv);
    assert_int_equal(emit_with_error(mvcc, 0, -1), 0);
    assert_int_equal(emit_with_error(mvcc, 1, -1), after_wrong_length);
    assert_int_equal(emit_with_error(mvcc, -1, -1), after_wrong_length);
    /* Only the verified read may report damage, because it names the file. */
    for (int bit = 0; bit < 8 * 32; bit++) {
        for (int excess = 0; excess < 2; excess++) {
            int rc = emit_with_error(mvcc, excess, bit);
            assert_true(rc == 0 || rc == KV_ECORRUPT);
        }
    }
    mvcc_destroy(&mvcc);
    kv_close(&kv);
}

TEST(sizing_reads_no_values_and_a_wrong_size_is_an_error)
{
    check_sizing(LEVEL_COMPRESSION - 1, KV_ECORRUPT);
    check_sizing(LEVEL_COMPRESSION, 0);
}
