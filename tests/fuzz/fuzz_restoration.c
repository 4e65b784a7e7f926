/* Fuzzes the parser of restore requests. Iterating over an accepted request must yield keys in ascending order, under
 * the prefix, and with the count and size that the parser reported. */
#include <assert.h>
#include <stdint.h>

#include "messages/raft_log/restore_request.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    restore_request_t restoration;
    if (restore_request_parse(slice(data, len), &restoration)) {
        return 0;
    }
    restored_key_t key;
    slice_t last = {0};
    size_t count = 0;
    uint64_t bytes = 0;
    while (restore_request_next(&restoration.rest, &key)) {
        assert(key.key.len && slice_starts_with(key.key, restoration.prefix));
        assert(count == 0 || slice_compare(last, key.key) < 0);
        bytes += key.is_delete ? 0 : key.key.len + key.value.len;
        last = key.key;
        count++;
    }
    assert(count == restoration.count && bytes == restoration.bytes);
    return 0;
}
