#include "messages/services/removed_instances.h"

#include <stdlib.h>

#include "base/xalloc.h"

void removed_instances_add(removed_instances_t *self, const removed_instance_t *removed)
{
    self->items = xgrow(self->items, &self->capacity, self->n + 1, sizeof *self->items);
    removed_instance_t *item = &self->items[self->n++];
    *item = *removed;
    buf_append(&self->texts, removed->name.data, removed->name.len);
    buf_append(&self->texts, removed->kv.key.data, removed->kv.key.len);
    buf_append(&self->texts, removed->kv.value.data, removed->kv.value.len);
}

/* The buffer may have been reallocated since the items were added, so their pointers are set only now. */
removed_instance_t *removed_instances_items(removed_instances_t *self)
{
    const uint8_t *at = self->texts.data;
    for (size_t i = 0; i < self->n; i++) {
        removed_instance_t *item = &self->items[i];
        item->name.data = at;
        item->kv.key.data = at + item->name.len;
        item->kv.value.data = item->kv.key.data + item->kv.key.len;
        at = item->kv.value.data + item->kv.value.len;
    }
    return self->items;
}

void removed_instances_deinit(removed_instances_t *self)
{
    free(self->items);
    buf_deinit(&self->texts);
    *self = (removed_instances_t){0};
}
