#include "client/native/sockets/client_pool_address.h"

#include <string.h>

#include "base/text/host_port.h"
#include "base/text/text.h"

#define NAME_CHARS "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.-_"

bool client_pool_address_parse(const char *text, client_pool_address_t *out)
{
    const char *path = text_after(text, "ipc://");
    *out = (client_pool_address_t){.is_ipc = path != NULL};
    if (path) {
        return path[0] != '\0';
    }
    text = text_starts_with(text, "tcp://") ? text + strlen("tcp://") : text;
    host_port_t parts;
    if (!host_port_split(slice_str(text), &parts) || parts.port_number == 0 ||
        parts.host.len == 0 || parts.host.len >= sizeof out->host) {
        return false;
    }
    memcpy(out->host, parts.host.data, parts.host.len);
    memcpy(out->port, parts.port.data, parts.port.len);
    return strspn(out->host, parts.has_brackets ? NAME_CHARS ":%" : NAME_CHARS) == parts.host.len;
}
