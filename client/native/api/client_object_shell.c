/* What a client's objects have in common. client_shell.h declares these functions. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "client/native/api/client_shell.h"

bool client_is_inherited(const quoral_client_t *self)
{
    return client_has_forked_since(self->fork_count);
}

bool client_check(const quoral_client_t *self)
{
    if (!self) {
        return client_refuse_no_client();
    }
    return !client_is_inherited(self);
}

void client_list_add(client_list_t *list, void *item)
{
    list->items = xgrow(list->items, &list->capacity, list->n + 1, sizeof *list->items);
    list->items[list->n++] = item;
}

void client_object_add(client_object_t *object, client_list_t *list)
{
    quoral_client_t *client = object->client;
    pthread_mutex_lock(&client->lock);
    client_list_add(list, object);
    client_wake(client);
    pthread_mutex_unlock(&client->lock);
    client_clear_error();
}

void client_object_enter(client_object_t *object)
{
    object->is_called_back = true;
    pthread_mutex_unlock(&object->client->lock);
}

void client_object_leave(client_object_t *object)
{
    pthread_mutex_lock(&object->client->lock);
    object->is_called_back = false;
    pthread_cond_broadcast(&object->client->changed);
}

void client_object_retire(client_object_t *object)
{
    object->is_dead = true;
    while (object->is_called_back && client_wait(object->client, UINT64_MAX)) {
    }
    object->is_retired = true;
    client_wake(object->client);
}

bool client_object_is_gone(const client_object_t *object, bool is_farewell_over)
{
    bool is_too_late = object->client->is_stopping && object->client->stop_us == 0;
    return object->is_retired && (is_farewell_over || is_too_late);
}

void client_object_log(client_object_t *object, char *line)
{
    const quoral_client_t *client = object->client;
    if (client->on_log && !object->is_dead) {
        client_object_enter(object);
        client->on_log(client->log_arg, line);
        client_object_leave(object);
    }
    free(line);
}

void client_object_log_stall(client_object_t *object, client_lease_t *lease, const char *format,
                             ...)
{
    uint64_t stall_us = client_lease_take_stall_us(lease);
    if (stall_us == 0) {
        return;
    }
    va_list arguments;
    va_start(arguments, format);
    char *what = xvasprintf(format, arguments);
    va_end(arguments);
    client_object_log(object, xasprintf("%s has expired because " CLIENT_STALL_FORMAT
                                        "; avoid such stalls, or raise the TTL of %" PRId64 " s",
                                        what, (double)stall_us / US_PER_S, lease->ttl_s));
    free(what);
}

bool client_refusal_is_new(char last[CLIENT_REFUSAL_BYTES], const char *refusal)
{
    return strcmp(refusal, last) != 0 && snprintf(last, CLIENT_REFUSAL_BYTES, "%s", refusal) > 0;
}
