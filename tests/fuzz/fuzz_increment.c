/* Fuzzes the increments of continuous backups, their names, and the value of --at. */
#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "store/etcd/backup_reader.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

/* The checksum is appended, so that the input reaches the parser. */
static void read_increment(slice_t input)
{
    buf_t file = {0};
    increment_t increment;
    row_map_t state = {0};
    buf_append(&file, input.data, input.len);
    EVP_Digest(input.data, input.len, buf_reserve(&file, BACKUP_HASH_BYTES), NULL, EVP_sha256(),
               NULL);
    buf_advance(&file, BACKUP_HASH_BYTES);
    if (!increment_parse(buf_slice(&file), &increment)) {
        assert(increment.description.revision >= increment.description.compacted);
    }
    free(increment_rows(buf_slice(&file), PB_INCREMENT_STATE, backup_state_update, &state));
    row_map_deinit(&state);
    buf_deinit(&file);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    read_increment(slice(data, len));
    char *text = xstrndup(data, len);
    catalog_file_t file;
    moment_t at;
    assert(!catalog_file_parse(text, &file) || file.end.revision > 0);
    char *error = moment_parse(text, &at);
    assert(error || !at.revision || !at.time_ms);
    free(error);
    free(text);
    return 0;
}
