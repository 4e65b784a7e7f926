/* Fuzzes the parsers of the file names in a backup directory. */
#include <assert.h>
#include <stdlib.h>

#include "actors/support/backup/backup_names.h"
#include "base/buf.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    buf_t text = {0};
    buf_append(&text, data, size);
    char *name = buf_take_text(&text);
    uint64_t at_s = 0;
    uint64_t history_id = 0;
    bool is_backup = backup_name_parse(name, 0xabc, &at_s);
    bool is_label = backup_label_parse(name, 0xabc, &at_s, &history_id);
    assert(!is_backup || name[0] == 'a');
    assert(!is_label || name[0] == '.');
    free(name);
    return 0;
}
