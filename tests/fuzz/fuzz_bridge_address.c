/* Fuzzes the parser of ZeroMQ addresses for --proxy and --upstream. It must accept only local ones. */
#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "cli/service/bridge/bridge_socket.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = xstrndup(size > 0 ? (const void *)data : "", size);
    bridge_address_t address;
    if (!bridge_address_parse(&address, text)) {
        assert(bridge_address_is_zeromq(text));
        assert(address.path[0] ? strcmp(text + strlen("ipc://"), address.path) == 0
                               : address.port && strstr(text, address.host) && bridge_socket_is_loopback(address.host));
    }
    free(text);
    return 0;
}
