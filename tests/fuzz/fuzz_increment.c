/* Fuzzes the increments of continuous backups, their names, listings of them, and the value of --at. */
#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "store/etcd/backup_choice.h"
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

static void select_files(char *listing)
{
    char *paths[64];
    size_t count = 0;
    do {
        paths[count++] = strsep(&listing, "\n");
    } while (listing && count < sizeof paths / sizeof *paths);
    moment_t at;
    catalog_t catalog;
    free(moment_parse(paths[0], &at));
    catalog_from_paths(&catalog, paths, count);
    if (catalog.count) {
        choice_download(&catalog, at);
        assert(catalog.count > 0);
    }
    for (size_t i = 0; i < catalog.count; i++) {
        assert(catalog.chains[i].count > 0 && !strstr(catalog.chains[i].path, ".."));
    }
    catalog_deinit(&catalog);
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
    select_files(text);
    free(text);
    return 0;
}
