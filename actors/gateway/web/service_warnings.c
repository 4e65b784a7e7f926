#include "actors/gateway/web/service_warnings.h"

#include <stdlib.h>

#include "base/xalloc.h"

enum { WARNING_FAILING, WARNING_SHARED_ADDRESS, WARNING_OPEN, WARNINGS };
static const char *const warning_names[WARNINGS] = {"failing", "shared_address", "open"};

/* A replacement may take over the address of an instance that is draining or has expired. */
static bool claims_address(const service_instance_t *instance)
{
    return instance->state == INSTANCE_SET_READY || instance->state == INSTANCE_SET_UNREADY;
}

static uint64_t address_hash(const service_instance_t *instance)
{
    return hash_slice(slice_str(instance->value.address));
}

/* One process may register in the layouts of several frameworks, so only the same layout counts. */
static bool is_address_shared(const service_warnings_t *self, const service_instance_t *instance)
{
    uint64_t hash = address_hash(instance);
    size_t users = 0;
    const service_instance_t *other;
    for (size_t at = 0; (other = table_next(&self->by_address, hash, &at));) {
        users += other->layout == instance->layout &&
                 strcmp(other->value.address, instance->value.address) == 0;
    }
    return users > 1;
}

static bool has_warning(const service_warnings_t *self, const service_instance_t *instance,
                        int warning)
{
    switch (warning) {
    case WARNING_FAILING: return instance->value.is_failing;
    case WARNING_OPEN: return instance->value.is_open;
    default: return claims_address(instance) && is_address_shared(self, instance);
    }
}

void service_warnings_deinit(service_warnings_t *self)
{
    table_deinit(&self->by_address);
    free(self->instances);
}

void service_warnings_add(service_warnings_t *self, const service_instance_t *instance)
{
    self->instances = xgrow(self->instances, &self->capacity, self->count + 1, sizeof(void *));
    self->instances[self->count++] = instance;
    if (claims_address(instance) && !is_address_shared(self, instance)) {
        table_add(&self->by_address, address_hash(instance), (void *)(uintptr_t)instance);
    }
}

void service_warnings_write_summary(const service_warnings_t *self, json_writer_t *json)
{
    size_t written = 0;
    for (int warning = 0; warning < WARNINGS; warning++) {
        size_t count = 0;
        const char *first = NULL;
        for (size_t i = 0; i < self->count; i++) {
            if (has_warning(self, self->instances[i], warning) && count++ == 0) {
                first = self->instances[i]->name;
            }
        }
        if (!first) {
            continue;
        }
        if (written++ == 0) {
            json_write_open(json, "warnings", '{');
        }
        json_write_open(json, warning_names[warning], '{');
        json_write_u64(json, "count", count);
        json_write_text(json, "first", first);
        json_write_close(json, '}');
    }
    if (written > 0) {
        json_write_close(json, '}');
    }
}

void service_warnings_write_instance(const service_warnings_t *self,
                                     const service_instance_t *instance, json_writer_t *json)
{
    size_t written = 0;
    for (int warning = 0; warning < WARNINGS; warning++) {
        if (!has_warning(self, instance, warning)) {
            continue;
        }
        if (written++ == 0) {
            json_write_open(json, "warnings", '[');
        }
        json_write_text(json, NULL, warning_names[warning]);
    }
    if (written > 0) {
        json_write_close(json, ']');
    }
}
