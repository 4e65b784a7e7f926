#include "actors/gateway/discovery/targets.h"

#include <stdlib.h>

#include "base/text/host_port.h"
#include "base/text/json_writer.h"
#include "base/xalloc.h"
#include "messages/services/address.h"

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

/* Appends the scrape target, such as "10.0.0.7:9100". Returns false if the instance has none. */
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
    if (address.kind == ADDRESS_UNUSABLE || address.port == 0) {
        return false;
    }
    host_port_append(out, address.host, address.port);
    return true;
}

/* Prometheus allows only letters, digits and underscores in label names. */
static char label_character(char c)
{
    bool is_allowed = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9');
    return is_allowed ? c : '_';
}

static bool is_same_label(const char *a, const char *b)
{
    while (*a && label_character(*a) == label_character(*b)) {
        a++;
        b++;
    }
    return *a == *b;
}

/* If several metadata names map to the same label, the first one wins. */
static void write_metadata(json_writer_t *json, const instance_t *instance)
{
    buf_t label = {0};
    for (size_t i = 0; i < instance->metadata_n; i++) {
        const char *name = instance->metadata[i].name;
        size_t first = 0;
        while (!is_same_label(instance->metadata[first].name, name)) {
            first++;
        }
        if (first < i) {
            continue;
        }
        buf_clear(&label);
        buf_text(&label, metadata_label);
        for (; *name; name++) {
            buf_byte(&label, (uint8_t)label_character(*name));
        }
        json_write_name(json, buf_slice(&label));
        json_write_text(json, NULL, instance->metadata[i].value);
    }
    buf_deinit(&label);
}

static void append_instance(targets_t *self, const char *service,
                            const service_instance_t *instance, buf_t *target, buf_t *out)
{
    buf_clear(target);
    bool has_target = append_target(&instance->value, target);
    if (self->suspects_only ? instance->state != INSTANCE_SET_SUSPECT : !has_target) {
        return;
    }
    json_writer_t json = {.out = out, .needs_comma = self->has_items};
    self->has_items = true;
    json_write_open(&json, NULL, '{');
    json_write_open(&json, "targets", '[');
    if (has_target) {
        json_write_slice(&json, NULL, buf_slice(target));
    }
    json_write_close(&json, ']');
    json_write_open(&json, "labels", '{');
    json_write_text(&json, "__meta_quoral_service", service);
    json_write_text(&json, "__meta_quoral_instance", instance->name);
    json_write_text(&json, "__meta_quoral_address", instance->value.address);
    json_write_text(&json, "__meta_quoral_state", instance_set_state_name(instance->state));
    if (instance->layout) {
        json_write_text(&json, "__meta_quoral_layout", instance->layout->name);
    }
    write_metadata(&json, &instance->value);
    json_write_close(&json, '}');
    json_write_close(&json, '}');
}

/* Returns false if the piece is full before the end of this service. */
static bool append_service(targets_t *self, const directory_service_t *service, size_t end,
                           buf_t *out)
{
    bool is_begun = self->service && strcmp(self->service, service->name) == 0;
    size_t i = is_begun ? directory_instance_lower_bound(service, slice_str(self->instance)) : 0;
    buf_t target = {0};
    const directory_folder_t *checked = NULL;
    bool may_read = false;
    for (; i < directory_instance_count(service) && out->len < end; i++) {
        const service_instance_t *instance = directory_instance_at(service, i);
        const directory_folder_t *folder = directory_folder_of(service, instance);
        if (folder != checked) {
            checked = folder;
            may_read = !self->may_read || self->may_read(self->context, folder);
        }
        if (may_read) {
            append_instance(self, service->name, instance, &target, out);
        }
    }
    buf_deinit(&target);
    if (i == directory_instance_count(service)) {
        return true;
    }
    targets_deinit(self);
    self->service = xstrdup(service->name);
    self->instance = xstrdup(directory_instance_at(service, i)->name);
    return false;
}

static bool has_suspects(const directory_service_t *service)
{
    size_t count = 0;
    for (size_t i = 0; i < service->folders_n; i++) {
        count += instance_set_suspects(service->folders[i].instances);
    }
    return count > 0;
}

bool targets_write(targets_t *self, const directory_t *directory, size_t capacity, buf_t *out)
{
    size_t end = out->len + capacity;
    if (!self->service) {
        buf_byte(out, '[');
    }
    const char *first = self->service ? self->service : self->only;
    for (size_t i = first ? directory_lower_bound(directory, first) : 0;
         i < directory_size(directory); i++) {
        const directory_service_t *service = directory_at(directory, i);
        if (self->only && strcmp(service->name, self->only) != 0) {
            break;
        }
        bool is_wanted = !self->suspects_only || has_suspects(service);
        if (is_wanted && !append_service(self, service, end, out)) {
            return false;
        }
    }
    buf_byte(out, ']');
    return true;
}

void targets_deinit(targets_t *self)
{
    free(self->service);
    free(self->instance);
    self->service = self->instance = NULL;
}
