#include "actors/support/peer/endpoint.h"

#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"

static const char *after(const char *text, const char *prefix)
{
    size_t len = strlen(prefix);
    return strncmp(text, prefix, len) == 0 ? text + len : NULL;
}

char *endpoint_of(const char *url)
{
    const char *rest = after(url, "http://");
    if (rest) {
        const char *port = strrchr(rest, ':');
        return port && port > rest && port[1] ? xasprintf("tcp://%s", rest) : NULL;
    }
    if (endpoint_is_encrypted(url)) {
        return xstrdup(url);
    }
    rest = after(url, "unix:");
    if (rest) {
        const char *path = after(rest, "//");
        path = path ? path : rest;
        return *path ? xasprintf("ipc://%s", path) : NULL;
    }
    return NULL;
}

bool endpoint_is_encrypted(const char *endpoint)
{
    return after(endpoint, "https://") != NULL;
}

char *endpoint_at(const char *url, const char *address)
{
    char *endpoint = endpoint_of(url);
    if (!endpoint || !after(endpoint, "tcp://")) {
        return endpoint;
    }
    free(endpoint);
    const char *port = strrchr(url, ':');
    return *address ? xasprintf(strchr(address, ':') ? "tcp://[%s]%s" : "tcp://%s%s", address, port)
                    : NULL;
}
