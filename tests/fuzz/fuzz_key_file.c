/* Fuzzes the files of import and export. Any input is read or rejected, and survives a round trip as a key. */
#include <assert.h>
#include <stdlib.h>

#include "cli/commands/transfer/key_file.h"
#include "messages/yaml/json_comments.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

static char *read_text(key_file_t *file, slice_t text, const char *under)
{
    buf_t content = {0};
    buf_append(&content, text.data, text.len);
    return key_file_read(file, &content, &(key_file_options_t){under, KEY_FILE_BYTES_MAX});
}

static void round_trip(slice_t bytes, bool is_json)
{
    buf_t text = {0};
    key_file_t file;
    key_file_write(&text, is_json, bytes, bytes);
    key_file_write_end(&text, is_json);
    const char *error = read_text(&file, buf_slice(&text), NULL);
    assert(!error && file.count == 1);
    assert(slice_equal(bytes_slice(file.entries[0].key), bytes));
    assert(slice_equal(bytes_slice(file.entries[0].value), bytes));
    key_file_deinit(&file);
    buf_deinit(&text);
}

static void read_or_reject(slice_t text, const char *under)
{
    key_file_t file;
    char *error = read_text(&file, text, under);
    slice_t last = {0};
    for (size_t i = 0; !error && i < file.count; i++) {
        assert(slice_compare(last, bytes_slice(file.entries[i].key)) < 0);
        last = bytes_slice(file.entries[i].key);
        assert(!under || slice_starts_with(last, slice_str(under)));
    }
    for (size_t i = 0; !error && i < file.list_count; i++) {
        assert(under && slice_starts_with(bytes_slice(file.lists[i].prefix), slice_str(under)));
    }
    key_file_deinit(&file);
    free(error);
}

/* Erasing comments only blanks bytes, keeps the lines, and leaves no comment behind. */
static void erase_comments(slice_t text)
{
    buf_t erased = {0};
    buf_append(&erased, text.data, text.len);
    if (json_comments_erase(&erased)) {
        for (size_t i = 0; i < text.len; i++) {
            assert(erased.data[i] == text.data[i] || (erased.data[i] == ' ' && text.data[i] != '\n'));
        }
        bool has_more = json_comments_erase(&erased);
        assert(!has_more);
    }
    buf_deinit(&erased);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    erase_comments(slice(data, len));
    read_or_reject(slice(data, len), NULL);
    read_or_reject(slice(data, len), "/app/");
    if (len > 0) {
        round_trip(slice(data, len), false);
        round_trip(slice(data, len), true);
    }
    return 0;
}
