/* service_instance: creates the shared objects that an instance set lists. Pure; the caller owns the result. */
#pragma once

#include "messages/services/instance_set.h"

/* Parses a key's value in the given layout, or in Quoral's own format if that is NULL. Returns NULL if the value is not
 * an instance. */
shared_t *service_instance_new(const layout_t *layout, slice_t name, const native_kv_t *kv);
/* Returns a deep copy with another state. */
shared_t *service_instance_copy(const service_instance_t *before, instance_set_state_t state);
