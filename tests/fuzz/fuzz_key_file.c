/* Fuzzes the files of import and export. Any input is read or rejected, and survives a round trip as a key. */
#include <assert.h>
#include <stdlib.h>

#include "cli/commands/transfer/key_file.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

static void round_trip(slice_t bytes, bool is_json)
{
    buf_t text = {0};
    key_file_t file;
    key_file_write(&text, is_json, bytes, bytes);
    key_file_write_end(&text, is_json);
    const char *error = key_file_read(&file, buf_slice(&text));
    assert(!error && file.count == 1);
    assert(slice_equal(bytes_slice(file.entries[0].key), bytes));
    assert(slice_equal(bytes_slice(file.entries[0].value), bytes));
    key_file_deinit(&file);
    buf_deinit(&text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    key_file_t file;
    char *error = key_file_read(&file, slice(data, len));
    slice_t last = {0};
    for (size_t i = 0; !error && i < file.count; i++) {
        assert(slice_compare(last, bytes_slice(file.entries[i].key)) < 0);
        last = bytes_slice(file.entries[i].key);
    }
    key_file_deinit(&file);
    free(error);
    if (len > 0) {
        round_trip(slice(data, len), false);
        round_trip(slice(data, len), true);
    }
    return 0;
}
