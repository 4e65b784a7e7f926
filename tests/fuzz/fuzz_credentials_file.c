/* Fuzzes the credentials file parser. It must return fields or an error, and the fields must survive a round trip. */
#include <assert.h>
#include <stdlib.h>

#include "net/credentials_file.h"
#include "net/zmtp/curve_certificate.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

static bool reprint(slice_t content, buf_t *out)
{
    credentials_file_t file;
    uint8_t key[CURVE_KEY_BYTES];
    char *error = credentials_file_parse(content, &file);
    if (error) {
        assert(!file.key && !file.cluster.ca_key);
        free(error);
        return false;
    }
    bool is_key = curve_key_decode(slice_str(file.curve_secret_key), key);
    assert(is_key);
    credentials_file_print(&file, out);
    credentials_file_deinit(&file);
    return true;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    buf_t first = {0};
    buf_t second = {0};
    if (reprint(slice(data, len), &first) && first.len <= CREDENTIALS_FILE_BYTES_MAX) {
        bool is_read = reprint(buf_slice(&first), &second);
        assert(is_read && slice_equal(buf_slice(&first), buf_slice(&second)));
    }
    buf_deinit(&first);
    buf_deinit(&second);
    return 0;
}
