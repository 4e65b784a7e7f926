#include "messages/services/address.h"

#include <arpa/inet.h>
#include <strings.h>

#include "base/containers/hash.h"
#include "base/text/host_port.h"

enum { NAME_BYTES_MAX = 253, LABEL_BYTES_MAX = 63 };

static slice_t until(slice_t text, const char *delimiters)
{
    size_t len = 0;
    while (len < text.len && !strchr(delimiters, text.data[len])) {
        len++;
    }
    return slice(text.data, len);
}

static uint16_t default_port(slice_t scheme)
{
    static const struct {
        const char *scheme;
        uint16_t port;
    } defaults[] = {{"http", 80}, {"https", 443}, {"ws", 80}, {"wss", 443}};
    for (size_t i = 0; i < sizeof defaults / sizeof *defaults; i++) {
        if (scheme.len == strlen(defaults[i].scheme) &&
            strncasecmp((const char *)scheme.data, defaults[i].scheme, scheme.len) == 0) {
            return defaults[i].port;
        }
    }
    return 0;
}

bool address_is_host_name(slice_t text)
{
    size_t label = 0;
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        bool is_letter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') ||
                         (c >= '0' && c <= '9') || c == '-' || c == '_';
        label = c == '.' ? 0 : label + 1;
        if ((c != '.' && !is_letter) || label > LABEL_BYTES_MAX ||
            (c == '.' && (i == 0 || text.data[i - 1] == '.'))) {
            return false;
        }
    }
    return text.len > 0 && text.len <= NAME_BYTES_MAX && label > 0;
}

static instance_address_kind_t read_host(slice_t host, uint8_t ip[16])
{
    static const uint8_t any[16];
    char text[INET6_ADDRSTRLEN] = "";
    if (host.len < sizeof text) {
        memcpy(text, host.data, host.len);
    }
    if (inet_pton(AF_INET, text, ip) == 1) {
        return memcmp(ip, any, 4) == 0 ? ADDRESS_UNUSABLE : ADDRESS_IPV4;
    }
    if (inet_pton(AF_INET6, text, ip) == 1) {
        return memcmp(ip, any, sizeof any) == 0 ? ADDRESS_UNUSABLE : ADDRESS_IPV6;
    }
    /* A final dot makes a name absolute. */
    slice_t name = slice(host.data, host.len - slice_ends_with(host, slice_str(".")));
    return host.len <= NAME_BYTES_MAX && address_is_host_name(name) ? ADDRESS_NAME
                                                                    : ADDRESS_UNUSABLE;
}

/* Returns the text after "://", or all of it if there is no scheme. Sets *scheme to the part before "://". */
static slice_t skip_scheme(slice_t text, slice_t *scheme)
{
    const uint8_t *mark = memmem(text.data, text.len, "://", 3);
    if (!mark) {
        *scheme = slice(text.data, 0);
        return text;
    }
    *scheme = slice(text.data, (size_t)(mark - text.data));
    return slice_skip(text, scheme->len + 3);
}

address_t address_read(const char *text)
{
    slice_t scheme;
    slice_t rest = until(skip_scheme(slice_str(text), &scheme), "/?#");
    if (slice_equal(scheme, slice_str("ipc")) || slice_equal(scheme, slice_str("unix"))) {
        return (address_t){.host = slice(text, 0), .is_unix_socket = true};
    }
    slice_t user = until(rest, "@");
    if (user.len < rest.len) {
        rest = slice_skip(rest, user.len + 1);
    }
    host_port_t parts = host_port_parse(rest);
    address_t self = {.host = parts.host,
                      .port = parts.port.len > 0 ? parts.port_number : default_port(scheme)};
    self.kind = read_host(self.host, self.ip);
    return self;
}

uint64_t address_ip_hash(const address_t *self)
{
    bool is_ip = self->kind == ADDRESS_IPV4 || self->kind == ADDRESS_IPV6;
    return is_ip ? hash_slice(slice(self->ip, self->kind == ADDRESS_IPV4 ? 4 : sizeof self->ip))
                 : 0;
}

bool address_is_loopback(slice_t ip)
{
    static const uint8_t v6[16] = {[15] = 1};
    return ip.len == 4 ? ip.data[0] == 127 : slice_equal(ip, slice(v6, sizeof v6));
}
