#include "cli/service/render/value.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "messages/services/instance_set.h"

#define ALNUM "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"

enum { PORT_DIGITS = 5, PORT_MAX = 65535 };

int value_parse(slice_t name, value_t *out)
{
    static const char *const names[] = {"name", "address", "host",  "ip",
                                        "port", "weight",  "state", "metadata."};
    for (size_t i = 0; i <= VALUE_METADATA; i++) {
        slice_t known = slice_str(names[i]);
        *out = (value_t){.kind = (value_kind_t)i};
        if (i < VALUE_METADATA ? slice_equal(name, known)
                               : slice_starts_with(name, known) && name.len > known.len) {
            out->metadata = i < VALUE_METADATA ? slice_str("") : slice_skip(name, known.len);
            return 0;
        }
    }
    return 1;
}

/* ---- addresses ---- */

/* Returns the host and port of an address such as "tcp://10.0.0.7:5555", "http://w1:80/path" or "[::1]:80". */
static slice_t authority_of(const char *address)
{
    const char *scheme = strstr(address, "://");
    const char *begin = scheme ? scheme + 3 : address;
    return slice(begin, strcspn(begin, "/?#"));
}

/* Returns the length of the host including brackets, or 0 unless it is followed by nothing or by ":PORT". */
static size_t host_len(slice_t authority)
{
    const uint8_t *data = authority.data;
    size_t len = authority.len;
    const uint8_t *end = len > 0 ? memchr(data, data[0] == '[' ? ']' : ':', len) : NULL;
    size_t host = !end ? len : (size_t)(end - data) + (data[0] == '[');
    return host == len || data[host] == ':' ? host : 0;
}

/* The wildcard addresses 0.0.0.0 and :: are only for listening, and proxies give them a special meaning. */
static bool is_unspecified(const char *ip)
{
    struct in_addr v4;
    struct in6_addr v6;
    return (inet_pton(AF_INET, ip, &v4) == 1 && v4.s_addr == INADDR_ANY) ||
           (inet_pton(AF_INET6, ip, &v6) == 1 && IN6_IS_ADDR_UNSPECIFIED(&v6));
}

static bool is_ip(const char *host)
{
    unsigned char address[sizeof(struct in6_addr)];
    char inner[INET6_ADDRSTRLEN] = "";
    size_t len = strlen(host);
    if (host[0] != '[') {
        return inet_pton(AF_INET, host, address) == 1 && !is_unspecified(host);
    }
    if (len > 2 && len - 2 < sizeof inner && host[len - 1] == ']') {
        memcpy(inner, host + 1, len - 2);
        inner[len - 2] = '\0';
    }
    return inet_pton(AF_INET6, inner, address) == 1 && !is_unspecified(inner);
}

/* Rejects names such as "0" and "127.1", which resolvers treat as addresses, and "unix", which would select a
 * socket. */
static bool is_host_name(const char *host)
{
    struct in_addr number;
    return strspn(host, ALNUM ".-_") == strlen(host) && strcspn(host, ".-") > 0 &&
           inet_aton(host, &number) == 0 && strcasecmp(host, "unix") != 0;
}

static void read_host(const char *address, bool is_ip_only, char buffer[VALUE_BYTES])
{
    slice_t authority = authority_of(address);
    size_t len = host_len(authority);
    if (len > 0 && len < VALUE_BYTES) {
        memcpy(buffer, authority.data, len);
        buffer[len] = '\0';
        if (!is_ip(buffer) && (is_ip_only || !is_host_name(buffer))) {
            buffer[0] = '\0';
        }
    }
}

static void read_port(const char *address, char buffer[VALUE_BYTES])
{
    slice_t authority = authority_of(address);
    size_t host = host_len(authority);
    slice_t port =
        host > 0 && host < authority.len ? slice_skip(authority, host + 1) : slice_str("");
    if (port.len > 0 && port.len <= PORT_DIGITS) {
        memcpy(buffer, port.data, port.len);
        buffer[port.len] = '\0';
        unsigned long number = strtoul(buffer, NULL, 10);
        if (strspn(buffer, "0123456789") != port.len || number < 1 || number > PORT_MAX) {
            buffer[0] = '\0';
        }
    }
}

/* ---- reading ---- */

static const char *read_metadata(slice_t name, const quoral_instance_t *instance)
{
    for (size_t i = 0; i < instance->metadata_n; i++) {
        if (slice_equal(name, slice_str(instance->metadata[i].name))) {
            return instance->metadata[i].value;
        }
    }
    return "";
}

const char *value_read(const value_t *self, const quoral_instance_t *instance,
                       char buffer[VALUE_BYTES])
{
    buffer[0] = '\0';
    switch (self->kind) {
    case VALUE_NAME: return instance->name;
    case VALUE_ADDRESS: return instance->address;
    case VALUE_HOST:
    case VALUE_IP: read_host(instance->address, self->kind == VALUE_IP, buffer); break;
    case VALUE_PORT: read_port(instance->address, buffer); break;
    case VALUE_WEIGHT: snprintf(buffer, VALUE_BYTES, "%u", instance->weight); break;
    case VALUE_STATE: return instance_set_state_name((instance_set_state_t)instance->state);
    case VALUE_METADATA: return read_metadata(self->metadata, instance);
    }
    return buffer;
}

bool value_is_plain(const value_t *self, const char *text)
{
    /* HAProxy allows no other characters in a server name. */
    const char *others = self->kind == VALUE_NAME       ? ALNUM "._:-"
                         : self->kind == VALUE_METADATA ? ALNUM "._:-/+,"
                                                        : ALNUM "._:-/+,[]";
    size_t len = strlen(text);
    /* Any other first character could make the word an option or a pattern, and ".." allows path traversal. */
    return len > 0 && len < VALUE_BYTES && strspn(text, others) == len &&
           strspn(text, ALNUM "_/[") > 0 && !strstr(text, "..");
}
