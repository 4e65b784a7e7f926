/* client_address with an arbitrary address, such as any client may register, and client_scope's list of URLs. */
#include <assert.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "client/native/sockets/client_address.h"
#include "client/native/workers/client_scope.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char *const schemes[] = {"", "tcp://", "ipc://"};
    char *text = xstrndup(data, size);
    for (size_t i = 0; i < sizeof schemes / sizeof *schemes; i++) {
        char *address = xasprintf("%s%s", schemes[i], text);
        char *as_given = client_address_registered("tcp://0.0.0.0:5555", address, NULL, "/");
        char *as_bound = client_address_registered(address, NULL, "10.0.0.7", "/");
        char *printable = client_address_printable(address);
        assert(client_address_problem(address) || strcmp(as_given, address) == 0);
        assert(!client_address_is_wildcard(as_bound));
        assert(!client_address_is_wildcard(address) || !client_address_is_loopback(address));
        assert(!strpbrk(printable, "\n\033"));
        free(printable);
        free(as_bound);
        free(as_given);
        free(address);
    }
    free(text);
    assert(wire_is_valid(slice(data, size)) || client_scope_read(slice(data, size)) == CLIENT_SCOPE_UNKNOWN);
    return 0;
}
