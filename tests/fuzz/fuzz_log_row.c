/* Fuzzes the rows of the store's log. The input is read as a stored row, which must parse or be reported as damage. It
 * is also repeated to make a large value, which must survive compression. */
#include <assert.h>
#include <stdint.h>

#include "messages/limits.h"
#include "store/mvcc/mvcc_internal.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

static int read_row(slice_t stored, kv_value_t *value, mvcc_record_t *record)
{
    mvcc_log_row_t row;
    int rc = mvcc_log_row_parse(stored, &row);
    rc = rc ? rc : mvcc_log_row_record(&row, (mvcc_position_t){0}, value, record);
    assert(rc == 0 || (rc == KV_ECORRUPT && !value->data));
    return rc;
}

static void check_round_trip(slice_t pattern)
{
    buf_t large = {0};
    buf_t plain = {0};
    buf_t scratch = {0};
    while (large.len < LIMIT_COMPRESSED_VALUE_MIN_BYTES) {
        buf_append(&large, pattern.data, pattern.len);
        buf_byte(&large, (uint8_t)large.len);
    }
    mvcc_record_t record = {.mod_revision = INT64_MAX, .lease = -1, .value = buf_slice(&large)};
    mvcc_log_row_t row = {.key = pattern};
    mvcc_log_row_write_record(&plain, &row, &record);
    slice_t stored = mvcc_log_row_compress(&scratch, buf_slice(&plain), &row, &record);
    kv_value_t value = {0};
    int rc = read_row(stored, &value, &record);
    assert(rc == 0 && stored.len <= plain.len && slice_equal(record.wire, row.wire));
    kv_value_deinit(&value);
    buf_deinit(&large);
    buf_deinit(&plain);
    buf_deinit(&scratch);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    kv_value_t value = {0};
    mvcc_record_t record;
    read_row(slice(data, len), &value, &record);
    kv_value_deinit(&value);
    check_round_trip(slice(data, len));
    return 0;
}
