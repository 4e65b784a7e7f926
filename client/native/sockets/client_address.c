#include "client/native/sockets/client_address.h"

#include <stdlib.h>
#include <string.h>

#include "base/text/host_port.h"
#include "base/text/text.h"
#include "base/xalloc.h"
#include "client/native/sockets/client_pool_address.h"

enum { SCHEME_BYTES = 6 };

static bool split_tcp(const char *address, host_port_t *out)
{
    return text_starts_with(address, "tcp://") &&
           host_port_split(slice_str(address + SCHEME_BYTES), out);
}

const char *client_address_port(const char *address)
{
    host_port_t parts;
    return split_tcp(address, &parts) ? (const char *)parts.port.data : NULL;
}

char *client_address_host(const char *address)
{
    host_port_t parts;
    return split_tcp(address, &parts) ? xstrndup((const char *)parts.host.data, parts.host.len)
                                      : NULL;
}

bool client_address_is_wildcard(const char *address)
{
    char *host = client_address_host(address);
    bool is_wildcard = host && (strcmp(host, "*") == 0 || host[strspn(host, "0.:")] == '\0');
    free(host);
    return is_wildcard;
}

bool client_address_is_loopback(const char *url)
{
    static const char *const local_schemes[] = {"ipc:", "unix:", "unixs:"};
    for (size_t i = 0; i < sizeof local_schemes / sizeof *local_schemes; i++) {
        if (slice_starts_with(slice_str(url), slice_str(local_schemes[i]))) {
            return true;
        }
    }
    const char *rest = url + strlen(url);
    while (rest > url && !strchr("/;", rest[-1])) { /* libzmq's source address ends with ";" */
        rest--;
    }
    host_port_t parts;
    if (!host_port_split(slice_str(rest), &parts)) {
        return false;
    }
    char *host = xstrndup((const char *)parts.host.data, parts.host.len);
    bool is_loopback = host_is_loopback(host);
    free(host);
    return is_loopback;
}

bool client_address_is_ipv6(const char *address)
{
    char *host = client_address_host(address);
    bool is_ipv6 = host && strchr(host, ':');
    free(host);
    return is_ipv6;
}

const char *client_address_problem(const char *address)
{
    if (!text_starts_with(address, "tcp://") && !text_starts_with(address, "ipc://")) {
        return "it does not start with tcp:// or ipc://";
    }
    if (client_address_is_wildcard(address)) {
        return "it names no host that others can connect to";
    }
    client_pool_address_t parts;
    return client_pool_address_parse(address, &parts) ? NULL
                                                      : "it is not tcp://HOST:PORT or ipc://PATH";
}

char *client_address_registered(const char *bound, const char *given, const char *host,
                                const char *directory)
{
    const char *port = client_address_port(bound);
    if (given) {
        const char *given_port = client_address_port(given);
        return port && given_port && strcmp(given_port, "*") == 0
                   ? xasprintf("%.*s%s", (int)(given_port - given), given, port)
                   : xstrdup(given);
    }
    if (host && client_address_is_wildcard(bound)) {
        return host_port_join("tcp", host, port);
    }
    /* A path that starts with "@" is in the abstract namespace. */
    if (text_starts_with(bound, "ipc://") && !strchr("/@", bound[SCHEME_BYTES])) {
        return xasprintf("ipc://%s/%s", directory, bound + SCHEME_BYTES);
    }
    return xstrdup(bound);
}

char *client_address_printable(const char *address)
{
    char *copy = xstrdup(address);
    for (char *at = copy; *at; at++) {
        if (*at < ' ' || *at > '~') {
            *at = '?';
        }
    }
    return copy;
}
