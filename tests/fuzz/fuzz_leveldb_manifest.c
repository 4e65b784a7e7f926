/* LevelDB's MANIFEST from arbitrary bytes: once as they are, and once as records with valid checksums. */
#include <assert.h>
#include <stdint.h>

#include "store/kv/leveldb_manifest.h"
#include "tests/fuzz/input.h"
#include "tests/support/manifest_bytes.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

static void parse(slice_t file)
{
    leveldb_manifest_t manifest;
    uint64_t offset = 0;
    const char *reason = leveldb_manifest_parse(&manifest, file, &offset);
    assert(reason || manifest.next_file > 0);
    assert(offset <= file.len);
    for (size_t i = 1; i < manifest.table_count; i++) {
        assert(manifest.tables[i - 1].number < manifest.tables[i].number);
    }
    if (!reason) {
        size_t tables = manifest.table_count;
        buf_t condensed = {0};
        leveldb_manifest_shorten(&manifest, 1);
        leveldb_manifest_write(&manifest, &condensed);
        leveldb_manifest_deinit(&manifest);
        reason = leveldb_manifest_parse(&manifest, buf_slice(&condensed), &offset);
        assert(!reason && manifest.table_count == tables);
        buf_deinit(&condensed);
    }
    leveldb_manifest_deinit(&manifest);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    slice_t input = slice(data, len);
    parse(input);
    buf_t file = {0};
    while (input.len > 0) {
        manifest_append(&file, input_bytes(&input, 60));
    }
    parse(buf_slice(&file));
    buf_deinit(&file);
    return 0;
}
