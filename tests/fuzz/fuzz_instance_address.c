/* Fuzzes the parsers of HOST:PORT and of an instance's address. Their parts, joined again, must mean the same. */
#include <assert.h>
#include <stdlib.h>

#include "base/text/host_port.h"
#include "base/xalloc.h"
#include "messages/services/address.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_host_port(slice_t text)
{
    host_port_t parts = host_port_parse(text);
    buf_t joined = {0};
    buf_text(&joined, parts.has_brackets ? "[" : "");
    buf_append(&joined, parts.host.data, parts.host.len);
    buf_text(&joined, parts.has_brackets ? "]" : "");
    buf_text(&joined, parts.has_port ? ":" : "");
    buf_append(&joined, parts.port.data, parts.port.len);
    assert(slice_equal(buf_slice(&joined), text));
    buf_deinit(&joined);
}

static void check_address(const char *text)
{
    address_t address = address_read(text);
    if (address.kind == ADDRESS_UNUSABLE) {
        return;
    }
    buf_t joined = {0};
    host_port_append(&joined, address.host, address.port);
    char *target = buf_take_text(&joined);
    address_t again = address_read(target);
    assert(again.kind == address.kind && again.port == address.port);
    assert(slice_equal(again.host, address.host) && !strpbrk(target, "/@; \n"));
    free(target);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = xstrndup(size > 0 ? (const void *)data : "", size);
    check_host_port(slice(data, size));
    check_address(text);
    free(text);
    return 0;
}
