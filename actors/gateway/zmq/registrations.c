#include "actors/gateway/zmq/registrations.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"

void registrations_init(registrations_t *self, size_t count_max, size_t bytes_max)
{
    *self = (registrations_t){.count_max = count_max, .bytes_max = bytes_max};
    TAILQ_INIT(&self->marks);
    TAILQ_INIT(&self->lingering);
}

void registrations_deinit(registrations_t *self)
{
    for (size_t i = 0; i < self->set.count; i++) {
        bytes_unref(&self->set.items[i]->text);
        free(self->set.items[i]);
    }
    free(self->set.items);
    *self = (registrations_t){0};
}

/* ---- the two queues ---- */

void registrations_mark_later(registrations_t *self, registration_t *item, uint64_t due_us)
{
    TAILQ_REMOVE(&self->marks, item, mark_link);
    item->mark_due_us = due_us;
    TAILQ_INSERT_TAIL(&self->marks, item, mark_link);
}

void registrations_mark_next(registrations_t *self, registration_t *item, uint64_t now_us)
{
    TAILQ_REMOVE(&self->marks, item, mark_link);
    item->mark_due_us = now_us;
    TAILQ_INSERT_HEAD(&self->marks, item, mark_link);
}

void registrations_linger(registrations_t *self, registration_t *item, uint64_t until_us)
{
    registrations_stay(self, item);
    item->is_lingering = true;
    item->removed_us = until_us;
    TAILQ_INSERT_TAIL(&self->lingering, item, linger_link);
}

void registrations_stay(registrations_t *self, registration_t *item)
{
    if (!item->is_lingering) {
        return;
    }
    TAILQ_REMOVE(&self->lingering, item, linger_link);
    item->is_lingering = false;
}

/* ---- adding and removing ---- */

static bool fits(const registrations_t *self, size_t count, size_t bytes, size_t added)
{
    return count < self->count_max && bytes + added <= self->bytes_max;
}

bool registrations_has_room(const registrations_t *self, slice_t subscription)
{
    size_t count = self->set.count;
    size_t bytes = self->bytes;
    const registration_t *item = TAILQ_FIRST(&self->lingering);
    while (item && !fits(self, count, bytes, subscription.len)) {
        count--;
        bytes -= bytes_len(item->node.text);
        item = TAILQ_NEXT(item, linger_link);
    }
    return fits(self, count, bytes, subscription.len) &&
           prefix_set_depth(&self->set, subscription) < LIMIT_NATIVE_LINKS;
}

static bool wants_previous(const registration_t *item)
{
    return bytes_slice(item->node.text).data[0] == NATIVE_PREVIOUS;
}

registration_t *registrations_add(registrations_t *self, slice_t subscription, uint64_t now_us)
{
    assert(!prefix_set_find(&self->set, subscription));
    if (!registrations_has_room(self, subscription)) {
        return NULL;
    }
    while (!fits(self, self->set.count, self->bytes, subscription.len)) {
        registrations_remove(self, TAILQ_FIRST(&self->lingering)); /* NOLINT: it unlinks the item */
    }
    registration_t *item = xcalloc(1, sizeof *item);
    prefix_set_add(&self->set, &item->node, subscription);
    self->bytes += subscription.len;
    self->previous_count += wants_previous(item);
    item->mark_due_us = now_us;
    TAILQ_INSERT_HEAD(&self->marks, item, mark_link);
    return item;
}

void registrations_remove(registrations_t *self, registration_t *item)
{
    registrations_stay(self, item);
    TAILQ_REMOVE(&self->marks, item, mark_link);
    self->bytes -= bytes_len(item->node.text);
    self->previous_count -= wants_previous(item);
    prefix_set_remove(&self->set, &item->node);
    free(item);
}
