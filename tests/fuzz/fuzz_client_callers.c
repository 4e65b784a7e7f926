/* Fuzzes the parser of a secured worker's list of callers. */
#include <assert.h>

#include "client/native/workers/client_callers.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    client_callers_t callers = {0};
    const client_call_t call = {.answer = slice(data, size)};
    bool is_valid = client_callers_refresh(&callers, &call, 0).is_current;
    assert(is_valid || callers.n == 0);
    for (size_t i = 0; i < callers.n; i++) {
        const client_caller_t *found = client_callers_find(&callers, callers.items[i].key);
        assert(found && strlen(found->key) == CURVE_KEY_TEXT);
        assert(found->user[0] && strlen(found->user) <= LIMIT_CREDENTIAL_USER_BYTES);
    }
    client_callers_deinit(&callers);
    return 0;
}
