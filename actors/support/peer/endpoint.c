#include "actors/support/peer/endpoint.h"

#include <stdlib.h>
#include <string.h>

#include "base/text/host_port.h"
#include "base/text/text.h"
#include "base/xalloc.h"

char *endpoint_of(const char *url)
{
    const char *rest = text_after(url, "http://");
    if (rest) {
        host_port_t parts;
        bool is_complete = host_port_split(slice_str(rest), &parts) &&
                           (parts.host.len > 0 || parts.has_brackets) && parts.port.len > 0;
        return is_complete ? xasprintf("tcp://%s", rest) : NULL;
    }
    if (endpoint_is_encrypted(url)) {
        return xstrdup(url);
    }
    rest = text_after(url, "unix:");
    if (rest) {
        const char *path = text_after(rest, "//");
        path = path ? path : rest;
        return *path ? xasprintf("ipc://%s", path) : NULL;
    }
    return NULL;
}

bool endpoint_is_encrypted(const char *endpoint)
{
    return text_after(endpoint, "https://") != NULL;
}

char *endpoint_at(const char *url, const char *address)
{
    char *endpoint = endpoint_of(url);
    if (!endpoint || !text_after(endpoint, "tcp://")) {
        return endpoint;
    }
    free(endpoint);
    host_port_t parts;
    return *address && host_port_split(slice_str(url), &parts)
               ? host_port_join("tcp", address, (const char *)parts.port.data)
               : NULL;
}
