#include "actors/gateway/api/core/call.h"

#include <assert.h>

void call_list_insert(call_list_t *list, call_t *call, call_t *next)
{
    assert(!call->list);
    call->list = list;
    call->prev = next ? next->prev : list->last;
    call->next = next;
    *(call->prev ? &call->prev->next : &list->first) = call;
    *(next ? &next->prev : &list->last) = call;
    list->count++;
    if (list->total) {
        ++*list->total;
    }
}

void call_list_add(call_list_t *list, call_t *call)
{
    call_list_insert(list, call, NULL);
}

void call_list_leave(call_t *call)
{
    call_list_t *list = call->list;
    if (!list) {
        return;
    }
    *(call->prev ? &call->prev->next : &list->first) = call->next;
    *(call->next ? &call->next->prev : &list->last) = call->prev;
    call->list = NULL;
    call->prev = NULL;
    call->next = NULL;
    list->count--;
    if (list->total) {
        --*list->total;
    }
}

call_t *call_list_take(call_list_t *list)
{
    call_t *call = list->first;
    if (call) {
        call_list_leave(call);
    }
    return call;
}

void call_list_move(call_list_t *list, call_list_t *from)
{
    call_t *call = NULL;
    while ((call = call_list_take(from))) {
        call_list_add(list, call);
    }
}

static int by_due(const void *a, const void *b)
{
    uint64_t left = (*(call_t *const *)a)->due_us;
    uint64_t right = (*(call_t *const *)b)->due_us;
    return left < right ? -1 : left > right;
}

static void note_slot(void *item, size_t index)
{
    (*(call_t **)item)->heap_slot = index;
}

static const heap_order_t due_order = {sizeof(call_t *), by_due, note_slot};

void call_heap_set(heap_t *self, call_t *call, uint64_t due_us)
{
    if (call->due_us == due_us) {
        return;
    }
    bool is_new = call->due_us == DEADLINE_NONE;
    call->due_us = due_us;
    if (is_new) {
        heap_push(self, &due_order, &call);
    } else if (due_us == DEADLINE_NONE) {
        heap_remove(self, &due_order, call->heap_slot);
    } else {
        heap_fix(self, &due_order, call->heap_slot);
    }
}

call_t *call_heap_first(const heap_t *self)
{
    return self->count ? *(call_t **)heap_at(self, &due_order, 0) : NULL;
}
