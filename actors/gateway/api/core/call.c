#include "actors/gateway/api/core/call.h"

#include <assert.h>

/* Verdicts tell the clients of waiting calls to go elsewhere, so a call that awaits a result must be in no list. */
static bool allows(call_phase_t phase, call_effect_t effect)
{
    switch (phase) {
    case PHASE_ACTIVE: return true;
    case PHASE_JOIN:
    case PHASE_LEVEL:
    case PHASE_SPACE:
    case PHASE_WRITE_TURN:
    case PHASE_BATCH: return effect == EFFECT_NONE;
    case PHASE_SERVICE:
    case PHASE_READ_INDEX:
    case PHASE_APPLY:
    case PHASE_REVISION:
    case PHASE_READY:
    case PHASE_READ_TURN:
    case PHASE_READING:
    case PHASE_MEMORY:
    case PHASE_BULK_MEMORY:
    case PHASE_PAUSED:
    case PHASE_ENDING:
    case PHASE_ENDED: return effect != EFFECT_POSSIBLE;
    }
    return false;
}

void call_set_effect(call_t *call, call_effect_t effect)
{
    /* Sending a proposal that may already be in a log could apply it twice. */
    assert(effect != EFFECT_POSSIBLE || call->effect == EFFECT_NONE);
    assert(allows(call->phase, effect));
    call->effect = effect;
}

void call_list_insert(call_list_t *list, call_phase_t phase, call_t *call, call_t *next)
{
    assert(call->phase == PHASE_ACTIVE && phase != PHASE_ACTIVE);
    assert(!list->last || list->last->phase == phase);
    assert(allows(phase, call->effect));
    call->phase = phase;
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

void call_list_add(call_list_t *list, call_phase_t phase, call_t *call)
{
    call_list_insert(list, phase, call, NULL);
}

void call_list_leave(call_t *call)
{
    call_list_t *list = call->list;
    if (!list) {
        return;
    }
    *(call->prev ? &call->prev->next : &list->first) = call->next;
    *(call->next ? &call->next->prev : &list->last) = call->prev;
    call->phase = PHASE_ACTIVE;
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

void call_list_move(call_list_t *list, call_phase_t phase, call_list_t *from)
{
    call_t *call = NULL;
    while ((call = call_list_take(from))) {
        call_list_add(list, phase, call);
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
