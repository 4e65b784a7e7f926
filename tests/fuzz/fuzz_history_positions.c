/* Fuzzes the store's row of history positions. A row that parses must be written back unchanged. */
#include <assert.h>
#include <stdint.h>

#include "store/mvcc/meta/history_use.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    char *error = NULL;
    mvcc_t *mvcc = NULL;
    kv_t *kv = kv_memory_new();
    int rc = mvcc_new(&mvcc, kv, &error);
    assert(rc == 0);
    mvcc_entry_begin(mvcc, 1, 1, 0);
    rc = mvcc_meta_put(mvcc, "history_positions", slice(data, len));
    assert(rc == 0);
    history_positions_t positions;
    if (history_positions_read(mvcc_reader(mvcc), &positions) == 0) {
        kv_value_t row = {0};
        rc = history_positions_write(mvcc, &positions);
        rc = rc ? rc : mvcc_meta_get(mvcc_reader(mvcc), "history_positions", &row);
        assert(rc == 0 && slice_equal(slice(row.data, row.len), slice(data, len)));
        kv_value_deinit(&row);
        history_positions_advance(&positions, (history_end_t){.id = 1});
        assert(positions.count <= LIMIT_HISTORY_IDS);
    }
    mvcc_entry_end(mvcc);
    mvcc_destroy(&mvcc);
    kv_close(&kv);
    return 0;
}
