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
        .has_port = true,
        .port = port,
        .port_number = number > 0 && number <= UINT16_MAX ? (uint16_t)number : 0,
    };
    return true;
}

static bool has_colon(slice_t text)
{
    return text.len > 0 && memchr(text.data, ':', text.len);
}

host_port_t host_port_parse(slice_t text)
{
    bool opens = slice_starts_with(text, slice_str("["));
    if (opens && slice_ends_with(text, slice_str("]"))) {
        return (host_port_t){.host = slice(text.data + 1, text.len - 2), .has_brackets = true};
    }
    host_port_t parts;
    if (host_port_split(text, &parts) && (opens ? parts.has_brackets : !has_colon(parts.host))) {
        return parts;
    }
    return (host_port_t){.host = text};
}

/* Appends everything before the port. */
static void append_host(buf_t *out, const char *scheme, slice_t host)
{
    bool is_ipv6 = has_colon(host);
    if (scheme) {
        buf_printf(out, "%s://", scheme);
    }
    buf_text(out, is_ipv6 ? "[" : "");
    buf_append(out, host.data, host.len);
    buf_text(out, is_ipv6 ? "]:" : ":");
}

char *host_port_join(const char *scheme, const char *host, const char *port)
{
    buf_t text = {0};
    append_host(&text, scheme, slice_str(host));
    buf_text(&text, port);
    return buf_take_text(&text);
}

char *host_port_join_number(const char *scheme, const char *host, unsigned port)
{
    buf_t text = {0};
    append_host(&text, scheme, slice_str(host));
    buf_number(&text, port);
    return buf_take_text(&text);
}

void host_port_append(buf_t *out, slice_t host, unsigned port)
{
    append_host(out, NULL, host);
    buf_number(out, port);
}

bool host_is_loopback(const char *host)
{
    uint8_t v4[sizeof(struct in_addr)];
    struct in6_addr v6;
    return strcmp(host, "localhost") == 0 ||
           (inet_pton(AF_INET, host, v4) == 1 && v4[0] == IN_LOOPBACKNET) ||
           (inet_pton(AF_INET6, host, &v6) == 1 && IN6_IS_ADDR_LOOPBACK(&v6));
}
