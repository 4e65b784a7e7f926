#include "messages/services/service_instance.h"

#include <stdlib.h>

#include "base/xalloc.h"

static void free_instance(void *object)
{
    service_instance_t *instance = object;
    instance_deinit(&instance->value);
    bytes_unref(&instance->key);
    free(instance->name);
    free(instance);
}

shared_t *service_instance_new(const layout_t *layout, slice_t name, const native_kv_t *kv)
{
    instance_t value;
    if (layout ? layout->read(kv->value, &value) : instance_read(kv->value, &value)) {
        return NULL;
    }
    service_instance_t *instance = xcalloc(1, sizeof *instance);
    *instance = (service_instance_t){.name = xstrndup(name.data, name.len),
                                     .value = value,
                                     .state = (instance_set_state_t)value.state,
                                     .revision = kv->mod_revision,
                                     .create_revision = kv->create_revision,
                                     .layout = layout,
                                     .key = layout ? bytes_new(kv->key.data, kv->key.len) : NULL};
    return shared_new(instance, free_instance);
}

shared_t *service_instance_copy(const service_instance_t *before, instance_set_state_t state)
{
    service_instance_t *instance = xmemdup(before, sizeof *before);
    instance->name = xstrdup(before->name);
    instance->value = instance_copy(&before->value);
    instance->key = bytes_ref(before->key);
    instance->state = state;
    return shared_new(instance, free_instance);
}

const char *instance_set_state_name(instance_set_state_t state)
{
    static const char *const names[] = {"ready", "unready", "draining", "suspect"};
    return names[state];
}

const char *instance_set_reason_name(instance_set_reason_t reason)
{
    static const char *const names[] = {"", "left", "drained", "expired", "removed by hand"};
    return names[reason];
}
