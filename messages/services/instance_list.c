#include "messages/services/instance_list.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"

size_t instance_list_find(const instance_list_t *list, slice_t name, bool *found)
{
    size_t from = 0;
    size_t to = list->n;
    while (from < to) {
        size_t middle = from + (to - from) / 2;
        int order = slice_compare(slice_str(instance_of(&list->items[middle])->name), name);
        if (order == 0) {
            *found = true;
            return middle;
        }
        from = order < 0 ? middle + 1 : from;
        to = order < 0 ? to : middle;
    }
    *found = false;
    return from;
}

void instance_list_add(instance_list_t *list, instance_entry_t entry)
{
    bool found = false;
    size_t at = instance_list_find(list, slice_str(instance_of(&entry)->name), &found);
    assert(!found);
    if (list->n == list->capacity && list->skipped > 0) {
        instance_entry_t *start = list->items - list->skipped;
        list->items = memmove(start, list->items, list->n * sizeof *list->items);
        list->capacity += list->skipped;
        list->skipped = 0;
    }
    list->items = xgrow(list->items, &list->capacity, list->n + 1, sizeof *list->items);
    memmove(&list->items[at + 1], &list->items[at], (list->n - at) * sizeof *list->items);
    list->items[at] = entry;
    list->n++;
}

/* Removes the entry and passes its reference to the caller. The shorter side moves: a deleted prefix removes its
 * instances from first to last, which would otherwise take quadratic time. */
static instance_entry_t list_take_at(instance_list_t *list, size_t at)
{
    instance_entry_t entry = list->items[at];
    list->n--;
    if (at < list->n / 2) {
        memmove(&list->items[1], &list->items[0], at * sizeof *list->items);
        list->items++;
        list->skipped++;
        list->capacity--;
    } else {
        memmove(&list->items[at], &list->items[at + 1], (list->n - at) * sizeof *list->items);
    }
    return entry;
}

instance_entry_t instance_list_take(instance_list_t *list, slice_t name)
{
    bool found = false;
    size_t at = instance_list_find(list, name, &found);
    return found ? list_take_at(list, at) : (instance_entry_t){0};
}

void instance_list_deinit(instance_list_t *list)
{
    for (size_t i = 0; i < list->n; i++) {
        shared_unref(&list->items[i].instance);
    }
    free(list->skipped ? list->items - list->skipped : list->items);
    *list = (instance_list_t){0};
}
