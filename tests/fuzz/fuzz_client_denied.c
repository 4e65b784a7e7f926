/* Fuzzes the log line of a denied request, which must be a single bounded line and must not repeat. */
#include <assert.h>
#include <stdlib.h>

#include "client/native/calls/client_denied.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char *const methods[] = {"etcdserverpb.KV/Txn", "etcdserverpb.KV/Put",
                                          "v3electionpb.Election/Campaign", "quoral.Native/Events"};
    client_call_t call = {0};
    buf_append(&call.body, data, size);
    for (size_t i = 0; i < sizeof methods / sizeof *methods; i++) {
        client_denied_t denied = {0};
        call.method = methods[i];
        char *line = client_denied_line(&denied, &call, slice(data, size), 1);
        char *again = client_denied_line(&denied, &call, slice(data, size), 2);
        assert(!again && (!line || (!strpbrk(line, "\r\n\033") && strlen(line) < 12000)));
        free(line);
    }
    buf_deinit(&call.body);
    return 0;
}
