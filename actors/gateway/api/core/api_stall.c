/* Keeps the gateway running while its store is stalled, because a switch of memtables waits for the disk.
 *
 * Whatever reads the store asks api_can_read first. If that returns true, no switch can start before the end of the
 * turn. An ordinary switch is just waited for. After STALL_US, reads stay in their lists, and what the gateway knows
 * about members and free space stays as it is. The store gets no writes during a switch, so that is still current.
 *
 * A message that was sent before the switch may need the store too, mostly to learn of changed permissions. It is put
 * aside, and so are the messages that must not overtake it. */
#include <stdlib.h>

#include "actors/gateway/api/core/core_private.h"
#include "base/xalloc.h"

enum {
    STALL_US = 100000, /* a switch takes under a millisecond, but its thread may wait for a core */
    POLL_US = 10000,
    /* Nothing else limits the responses to watch requests. Beyond this, the gateway waits for the store. */
    DEFERRED_MAX = 16384,
};

/* ---- access to the store ---- */

void api_release_store(api_t *self)
{
    stall_state_t *stall = &self->core->stall;
    if (stall->held) {
        kv_end_reads(shared_object(stall->held));
        shared_unref(&stall->held);
    }
}

static bool hold(api_t *self, shared_t *store, uint64_t patience_us)
{
    stall_state_t *stall = &self->core->stall;
    if (stall->held == store) {
        return true;
    }
    api_release_store(self);
    bool was_stalled = stall->is_stalled;
    stall->is_stalled = !kv_begin_reads(shared_object(store), patience_us);
    stall->held = stall->is_stalled ? NULL : shared_ref(store);
    stall->has_ended |= was_stalled && !stall->is_stalled;
    return !stall->is_stalled;
}

bool api_can_read(api_t *self)
{
    return self->store && hold(self, self->store, STALL_US);
}

bool api_is_stalled(api_t *self)
{
    return self->store && !api_can_read(self);
}

uint64_t api_stall_deadline(const api_t *self)
{
    const stall_state_t *stall = &self->core->stall;
    if (stall->held) {
        return self->now_us; /* a gateway that sleeps would keep the store from switching */
    }
    bool waits = stall->is_stalled || stall->applier.count || stall->watch.count;
    return waits ? self->now_us + POLL_US : DEADLINE_NONE;
}

/* ---- deferred messages ---- */

static bool has_outdated_write(const msg_result_t *result)
{
    for (size_t i = 0; i < result->count; i++) {
        api_error_t error = result->items[i].error;
        if (error == API_AUTH_OLD_REVISION || error == API_USER_EMPTY) {
            return true;
        }
    }
    return false;
}

static bool has_newer_events(const api_t *self, const msg_watch_out_t *out)
{
    for (size_t i = 0; i < out->count; i++) {
        if (out->items[i].revision > self->revision) {
            return true;
        }
    }
    return false;
}

static bool has_changes(const api_t *self, const msg_applied_t *applied)
{
    return applied->is_copying != self->is_copying ||
           (applied->users_index != self->core->users.index &&
            !api_has_loaded_users(self, applied->users_index));
}

/* Returns the store that the handler of the message may read, or NULL. */
static shared_t *store_for(const api_t *self, const msg_t *msg)
{
    switch (msg->kind) {
    case MSG_RESTORED: return msg->u.restored.store;
    case MSG_APPLIED: return has_changes(self, &msg->u.applied) ? self->store : NULL;
    case MSG_RESULT: return has_outdated_write(&msg->u.result) ? self->store : NULL;
    case MSG_WATCH_OUT:
        return self->rights && has_newer_events(self, &msg->u.watch_out) ? self->store : NULL;
    default: return NULL;
    }
}

static bool can_handle(api_t *self, const msg_t *msg, uint64_t patience_us)
{
    if (msg->kind == MSG_WATCH_OUT && self->core->stall.applier.count) {
        return false; /* its clients may have lost their permission */
    }
    shared_t *store = store_for(self, msg);
    return !store || hold(self, store, patience_us);
}

bool api_defer_message(api_t *self, msg_t *msg)
{
    stall_state_t *stall = &self->core->stall;
    bool is_from_applier =
        msg->kind == MSG_RESTORED || msg->kind == MSG_APPLIED || msg->kind == MSG_RESULT;
    if (!is_from_applier && msg->kind != MSG_WATCH_OUT) {
        return false;
    }
    deferred_messages_t *queue = is_from_applier ? &stall->applier : &stall->watch;
    if (queue->count == 0 && can_handle(self, msg, STALL_US)) {
        return false;
    }
    queue->items = xgrow(queue->items, &queue->capacity, queue->count + 1, sizeof(msg_t *));
    queue->items[queue->count++] = xmemdup(msg, sizeof *msg);
    memset(&msg->u, 0, sizeof msg->u);
    return true;
}

static void handle_deferred(api_t *self, deferred_messages_t *queue, uint64_t patience_us,
                            void (*handle)(api_t *, msg_t *))
{
    size_t done = 0;
    for (; done < queue->count && can_handle(self, queue->items[done], patience_us); done++) {
        handle(self, queue->items[done]);
        msg_free(&queue->items[done]);
    }
    if (done > 0) {
        queue->count -= done;
        memmove(queue->items, queue->items + done, queue->count * sizeof(msg_t *));
    }
}

bool api_resume_after_stall(api_t *self, void (*handle)(api_t *, msg_t *))
{
    stall_state_t *stall = &self->core->stall;
    size_t count = stall->applier.count + stall->watch.count;
    if (count > 0) {
        uint64_t patience_us = count < DEFERRED_MAX ? STALL_US : UINT64_MAX;
        bool had_changes = stall->applier.count > 0;
        handle_deferred(self, &stall->applier, patience_us, handle);
        handle_deferred(self, &stall->watch, patience_us, handle);
        stall->has_ended |= had_changes && stall->applier.count == 0;
    }
    /* Reads must not run before the deferred messages, which may replace the store. */
    if (stall->is_stalled && stall->applier.count == 0) {
        (void)api_can_read(self);
    }
    bool has_ended = stall->has_ended;
    stall->has_ended = false;
    return has_ended;
}

static void free_messages(deferred_messages_t *queue)
{
    for (size_t i = 0; i < queue->count; i++) {
        msg_free(&queue->items[i]);
    }
    free(queue->items);
}

void api_stall_deinit(api_t *self)
{
    api_release_store(self);
    free_messages(&self->core->stall.applier);
    free_messages(&self->core->stall.watch);
}
