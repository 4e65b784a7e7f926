#include "actors/directory/targets.h"

#include <stdlib.h>

#include "actors/directory/address.h"
#include "base/json.h"

static const char metadata_label[] = "__meta_quoral_metadata_";

static const char *find_metadata(const instance_t *instance, const char *name)
{
    for (size_t i = 0; i < instance->metadata_n; i++) {
        if (strcmp(instance->metadata[i].name, name) == 0) {
            return instance->metadata[i].value;
        }
    }
    return NULL;
}

/* "10.0.0.7:9100"; false: there is nothing to ask. */
static bool append_target(const instance_t *instance, buf_t *out)
{
    const char *metrics = find_metadata(instance, "metrics");
    address_t address = address_read(instance->address);
    if (metrics && strspn(metrics, "0123456789") == strlen(metrics)) {
        unsigned long port = strtoul(metrics, NULL, 10);
        address.port = port <= UINT16_MAX ? (uint16_t)port : 0;
    } else if (metrics) {
        address = address_read(metrics);
    }
    if (address.kind == ADDRESS_NOWHERE || address.port == 0) {
        return false;
    }
    bool is_v6 = address.kind == ADDRESS_IPV6;
    buf_printf(out, is_v6 ? "[%.*s]:%u" : "%.*s:%u", (int)address.host.len,
               (const char *)address.host.data, address.port);
    return true;
}

static void append_label(buf_t *out, const char *name, const char *value)
{
    buf_printf(out, "\"__meta_quoral_%s\":", name);
    buf_json_string(out, slice_str(value));
    buf_byte(out, ',');
}

/* Labels have letters, digits and underscores. */
static char label_character(char c)
{
    bool is_fine = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9');
    return is_fine ? c : '_';
}

static bool is_same_label(const char *a, const char *b)
{
    while (*a && label_character(*a) == label_character(*b)) {
        a++;
        b++;
    }
    return *a == *b;
}

/* Of several that would have one label, the first counts. */
static void append_metadata(const instance_t *instance, buf_t *out)
{
    for (size_t i = 0; i < instance->metadata_n; i++) {
        const char *name = instance->metadata[i].name;
        size_t first = 0;
        while (!is_same_label(instance->metadata[first].name, name)) {
            first++;
        }
        if (first < i) {
            continue;
        }
        buf_printf(out, "\"%s", metadata_label);
        for (; *name; name++) {
            buf_byte(out, (uint8_t)label_character(*name));
        }
        buf_text(out, "\":");
        buf_json_string(out, slice_str(instance->metadata[i].value));
        buf_byte(out, ',');
    }
}

static void append_instance(const char *service, const fleet_instance_t *instance, buf_t *target,
                            buf_t *out)
{
    buf_clear(target);
    if (!append_target(&instance->value, target)) {
        return;
    }
    buf_text(out, "{\"targets\":[");
    buf_json_string(out, buf_slice(target));
    buf_text(out, "],\"labels\":{");
    append_label(out, "service", service);
    append_label(out, "instance", instance->name);
    append_label(out, "address", instance->value.address);
    append_label(out, "state", fleet_state_name(instance->state));
    append_metadata(&instance->value, out);
    out->len--; /* the last comma */
    buf_text(out, "}},");
}

static void append_service(const directory_service_t *service, buf_t *out)
{
    buf_t target = {0};
    for (size_t i = 0; i < fleet_size(service->fleet); i++) {
        append_instance(service->name, fleet_at(service->fleet, i), &target, out);
    }
    buf_deinit(&target);
}

void targets_write(const directory_t *directory, const char *service, buf_t *out)
{
    size_t begin = out->len;
    buf_byte(out, '[');
    const directory_service_t *only = service ? directory_find(directory, service) : NULL;
    if (only) {
        append_service(only, out);
    }
    for (size_t i = 0; !service && i < directory_size(directory); i++) {
        append_service(directory_at(directory, i), out);
    }
    out->len -= out->len > begin + 1; /* the last comma */
    buf_byte(out, ']');
}
