#include "cli/service/bridge/bridge_address.h"

#include <arpa/inet.h>

#include "base/text/text.h"
#include "net/http/http_probe.h"

static const char not_local[] =
    "it must be a loopback address with a port, such as tcp://127.0.0.1:5555, or ipc://PATH";

bool bridge_address_is_zeromq(const char *text)
{
    return text_starts_with(text, "tcp://") || text_starts_with(text, "ipc://");
}

bool bridge_address_parse_ip(const char *host, uint16_t port, loopback_address_t *address)
{
    *address = (loopback_address_t){.v6 = {.sin6_family = AF_INET6, .sin6_port = htons(port)}};
    if (inet_pton(AF_INET6, host, &address->v6.sin6_addr) == 1) {
        return IN6_IS_ADDR_LOOPBACK(&address->v6.sin6_addr);
    }
    address->v4.sin_family = AF_INET;
    return inet_pton(AF_INET, host, &address->v4.sin_addr) == 1 &&
           ntohl(address->v4.sin_addr.s_addr) >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET;
}

static bool is_loopback(const char *host)
{
    return strcmp(host, "localhost") == 0 ||
           bridge_address_parse_ip(host, 0, &(loopback_address_t){0});
}

const char *bridge_address_init(bridge_address_t *self, const char *host, uint16_t port)
{
    *self = (bridge_address_t){.port = port};
    if (strlen(host) >= sizeof self->host || !is_loopback(host)) {
        return "the host must be on the loopback interface, such as 127.0.0.1";
    }
    memcpy(self->host, host, strlen(host) + 1);
    return NULL;
}

static const char *parse_path(bridge_address_t *self, const char *path)
{
    /* For a leading '*', libzmq chooses a path of its own. */
    if (!path[0] || path[0] == '*' || strcmp(path, "@") == 0) {
        return "ipc:// needs a path, such as ipc:///run/app/resize";
    }
    if (strlen(path) >= sizeof self->path) {
        return "the path of a Unix socket can have at most 107 bytes";
    }
    memcpy(self->path, path, strlen(path) + 1);
    return NULL;
}

const char *bridge_address_parse(bridge_address_t *self, const char *text)
{
    *self = (bridge_address_t){0};
    if (text_starts_with(text, "ipc://")) {
        return parse_path(self, text + strlen("ipc://"));
    }
    http_probe_target_t target = {0};
    bool is_valid = text_starts_with(text, "tcp://") && !http_probe_parse_address(text, &target) &&
                    !bridge_address_init(self, target.host, target.port);
    http_probe_target_deinit(&target);
    return is_valid ? NULL : not_local;
}
