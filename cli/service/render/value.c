#include "cli/service/render/value.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <strings.h>

#include "messages/services/address.h"
#include "messages/services/instance_set.h"

#define ALNUM "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"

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

/* Rejects names such as "0" and "127.1", which resolvers treat as addresses, "unix", which would select a socket, and
 * names that look like an option. */
static bool is_safe_name(const char *host)
{
    struct in_addr number;
    return host[0] != '-' && inet_aton(host, &number) == 0 && strcasecmp(host, "unix") != 0;
}

static void read_host(const char *text, bool is_ip_only, char buffer[VALUE_BYTES])
{
    address_t address = address_read(text);
    if (address.kind == ADDRESS_UNUSABLE) {
        return;
    }
    snprintf(buffer, VALUE_BYTES, address.kind == ADDRESS_IPV6 ? "[%.*s]" : "%.*s",
             (int)address.host.len, (const char *)address.host.data);
    if (address.kind == ADDRESS_NAME && (is_ip_only || !is_safe_name(buffer))) {
        buffer[0] = '\0';
    }
}

static void read_port(const char *text, char buffer[VALUE_BYTES])
{
    uint16_t port = address_read(text).port;
    if (port) {
        snprintf(buffer, VALUE_BYTES, "%u", port);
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
