/* Fuzzes the list of `credentials apply`. It must yield an error and no program, or programs that are safe to apply. */
#include <assert.h>
#include <stdlib.h>

#include "cli/commands/auth/program_list.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    program_list_t list;
    char *error = program_list_parse(slice(data, len), &list);
    assert((error != NULL) == (list.count == 0));
    for (size_t i = 0; i < list.count; i++) {
        const program_entry_t *entry = &list.items[i];
        assert(entry->user[0] && entry->user[0] != '.' && !strchr(entry->user, '/'));
        assert(entry->lifetime_s > 0 && entry->grants.read.n + entry->grants.readwrite.n > 0);
    }
    program_list_deinit(&list);
    free(error);
    return 0;
}
