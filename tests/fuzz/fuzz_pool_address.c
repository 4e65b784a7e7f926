/* Fuzzes the parser of workers' addresses. What it accepts must be exactly the host and port that it returns. */
#include <assert.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "client/native/sockets/client_pool_address.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = xstrndup(size > 0 ? (const void *)data : "", size);
    client_pool_address_t address;
    if (client_pool_address_parse(text, &address) && !address.is_ipc) {
        const char *rest = strncmp(text, "tcp://", 6) == 0 ? text + 6 : text;
        char *rebuilt = xasprintf(rest[0] == '[' ? "[%s]:%s" : "%s:%s", address.host, address.port);
        assert(strcmp(rest, rebuilt) == 0 && !strpbrk(address.host, "*;/[]"));
        free(rebuilt);
    }
    free(text);
    return 0;
}
