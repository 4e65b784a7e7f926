#include "client/native/client_pool_address.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#define DIGITS     "0123456789"
#define NAME_CHARS DIGITS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.-_"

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
    bool is_bracketed = skip(&text, "[");
    size_t host_len = strspn(text, is_bracketed ? NAME_CHARS ":%" : NAME_CHARS);
    const char *port = text + host_len;
    if (host_len == 0 || host_len >= sizeof out->host || !skip(&port, is_bracketed ? "]:" : ":")) {
        return false;
    }
    size_t port_len = strspn(port, DIGITS);
    if (port[port_len] != '\0' || port_len >= sizeof out->port) {
        return false;
    }
    memcpy(out->host, text, host_len);
    memcpy(out->port, port, port_len);
    unsigned long number = strtoul(port, NULL, 10);
    return number > 0 && number <= UINT16_MAX;
}
