#include "base/text/host_port.h"

#include <arpa/inet.h>

#include "base/text/digit.h"

enum { PORT_DIGITS_MAX = 5 };

bool host_port_split(slice_t text, host_port_t *out)
{
    const uint8_t *colon = text.len ? memrchr(text.data, ':', text.len) : NULL;
    if (!colon) {
        return false;
    }
    size_t len = (size_t)(colon - text.data);
    bool has_brackets = len >= 2 && text.data[0] == '[' && colon[-1] == ']';
    slice_t port = slice_skip(text, len + 1);
    long number = port.len <= PORT_DIGITS_MAX ? digits_value(port.data, port.len, 10) : -1;
    *out = (host_port_t){
        .host = has_brackets ? slice(text.data + 1, len - 2) : slice(text.data, len),
        .has_brackets = has_brackets,
        .port = port,
        .port_number = number > 0 && number <= UINT16_MAX ? (uint16_t)number : 0,
    };
    return true;
}

bool host_is_loopback(const char *host)
{
    uint8_t v4[sizeof(struct in_addr)];
    struct in6_addr v6;
    return strcmp(host, "localhost") == 0 ||
           (inet_pton(AF_INET, host, v4) == 1 && v4[0] == IN_LOOPBACKNET) ||
           (inet_pton(AF_INET6, host, &v6) == 1 && IN6_IS_ADDR_LOOPBACK(&v6));
}
