/* Fuzzes the parser of a worker's statistics. What it accepts must survive being written and read again. */
#include <assert.h>

#include "client/native/workers/client_stats.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint64_t values[CLIENT_STATS] = {0};
    uint64_t again[CLIENT_STATS] = {0};
    if (client_stats_read_report(slice(data, size), values)) {
        buf_t text = {0};
        client_stats_write_report(&text, values);
        bool is_read = client_stats_read_report(buf_slice(&text), again);
        assert(is_read && memcmp(values, again, sizeof values) == 0);
        buf_deinit(&text);
    }
    return 0;
}
