#include "client/native/sockets/client_pool_address.h"

#include <string.h>

#include "base/text/host_port.h"

#define NAME_CHARS "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.-_"

static bool skip(const char **text_p, const char *prefix)
{
    bool is_there = strncmp(*text_p, prefix, strlen(prefix)) == 0;
    *text_p += is_there ? strlen(prefix) : 0;
    return is_there;
}

bool client_pool_address_parse(const char *text, client_pool_address_t *out)
{
    *out = (client_pool_address_t){.is_ipc = skip(&text, "ipc://")};
    if (out->is_ipc) {
        return text[0] != '\0';
    }
    skip(&text, "tcp://");
    host_port_t parts;
    if (!host_port_split(slice_str(text), &parts) || parts.port_number == 0 ||
        parts.host.len == 0 || parts.host.len >= sizeof out->host) {
        return false;
    }
    memcpy(out->host, parts.host.data, parts.host.len);
    memcpy(out->port, parts.port.data, parts.port.len);
    return strspn(out->host, parts.has_brackets ? NAME_CHARS ":%" : NAME_CHARS) == parts.host.len;
}
