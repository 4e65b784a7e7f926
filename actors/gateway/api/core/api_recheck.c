/* Lets a call wait briefly until this member has applied what others have acknowledged, because clientv3 sends each
 * call to the next member. The call is then checked again (docs/concepts/guarantees.md#the-next-member).
 *
 * This wait is best effort, and confirms nothing. The call is in none of the lists of linearizable reads and gets no
 * read_index, so it is never turned away or timed out for waiting here.
 *
 * Later requests of a watch stream, and later writes of a ZeroMQ session, queue behind one that waits. Each pass takes
 * all waiters in order of arrival. One that must keep waiting marks its stream or session with the number of the pass,
 * which blocks those that follow. */
#include <stdlib.h>

#include "actors/gateway/api/core/core_private.h"
#include "actors/gateway/api/local_calls.h"
#include "base/xalloc.h"

enum {
    WAITER_BYTES = 128,
    READ_SPACING_US =
        25000 /* without an answer, so that refused clients cannot crowd out other reads */
};
/* Marks the id of a READ that belongs to no round of linearizable reads. */
#define OWN_READ (UINT64_C(1) << 63)

typedef enum {
    WAIT_READ,    /* its `read` hook runs afterwards */
    WAIT_REQUEST, /* its request goes to the handler again */
    WAIT_ORDERED, /* the same, and it blocks its stream or session */
    WAIT_QUEUED   /* it is only blocked, and no handler has seen it */
} wait_kind_t;

struct recheck_waiter {
    uint64_t call_id, due_us;
    uint64_t read_id; /* any READ from this one on was sent after the request arrived */
    uint64_t index;   /* that the store must reach; UINT64_MAX = not known yet */
    wait_kind_t kind;
};

static bool can_catch_up(const api_t *self)
{
    return self->role.leader && !self->behind.cause && self->has_joined && !api_is_fenced(self) &&
           !self->is_stopping;
}

static bool is_over(const api_t *self, const call_t *call, const recheck_waiter_t *waiter)
{
    return call->skips_recheck || waiter->index <= self->applied_index ||
           self->now_us >= waiter->due_us || !can_catch_up(self);
}

/* ---- order ---- */

static bool is_stream(const call_t *call)
{
    return !method_takes_one_message(call->method);
}

static bool is_blocked(const api_t *self, const call_t *call)
{
    uint64_t pass = self->core->recheck.pass;
    bool is_session_write = (call->flags & CALL_FAILS_OVER) && call->ops->writes;
    return call->blocked_pass == pass ||
           (is_session_write && call->client->head->blocked_pass == pass);
}

/* ---- the start of a wait ---- */

/* A request that is being resumed keeps the wait that began when it arrived. */
static recheck_waiter_t waiter_for(const api_t *self, const call_t *call)
{
    const recheck_waiter_t *resumed = self->core->recheck.resumed;
    if (resumed && resumed->call_id == call->id) {
        return *resumed;
    }
    const call_t *parent = call->local ? api_find_call(self, call->local->parent) : NULL;
    uint64_t deadline_us = (parent ? parent : call)->client_due_us;
    uint64_t left_us = deadline_us - earlier(deadline_us, self->now_us);
    return (recheck_waiter_t){.call_id = call->id,
                              .due_us = self->now_us + earlier(LIMIT_RECHECK_US, left_us / 2),
                              .read_id = self->core->last_read_id + 1,
                              .index = UINT64_MAX};
}

static void add(api_t *self, call_t *call, recheck_waiter_t waiter)
{
    recheck_t *state = &self->core->recheck;
    if (state->count == 0) {
        state->due_us = DEADLINE_NONE;
        state->index = UINT64_MAX;
        state->answered = 0;
    }
    state->waiters = xgrow(state->waiters, &state->capacity, state->count + 1, sizeof waiter);
    state->waiters[state->count++] = waiter;
    state->wanted_id = waiter.read_id > state->wanted_id ? waiter.read_id : state->wanted_id;
    if (waiter.kind == WAIT_QUEUED && !is_stream(call)) {
        /* Its own deadline may be shorter than that of the write before it. */
        recheck_waiter_t *blocker = &state->waiters[call->client->head->blocker];
        blocker->due_us = earlier(blocker->due_us, waiter.due_us);
        state->due_us = earlier(state->due_us, waiter.due_us);
    } else if (waiter.kind != WAIT_QUEUED) {
        state->due_us = earlier(state->due_us, waiter.due_us);
        state->index = earlier(state->index, waiter.index);
    }
    if (waiter.kind == WAIT_ORDERED && is_stream(call)) {
        call->blocked_pass = state->pass;
    } else if (waiter.kind == WAIT_ORDERED) {
        call->client->head->blocked_pass = state->pass;
        call->client->head->blocker = state->count - 1;
    }
}

/* Admission has counted the only request of a call. As a queued write, it also slows its connection down. */
static api_share_t share_of(const call_t *call)
{
    return is_stream(call) ? API_SHARE_STREAMS : API_SHARE_WRITES;
}

static void keep(api_t *self, call_t *call, bytes_t **message_p, wait_kind_t kind)
{
    recheck_t *state = &self->core->recheck;
    recheck_waiter_t waiter = waiter_for(self, call);
    waiter.kind = kind;
    add(self, call, waiter);
    size_t bytes = bytes_len(*message_p) + WAITER_BYTES;
    /* A refusal would end the stream's other watches, so it stops waiting at the end of this turn instead. */
    if (is_stream(call) &&
        (state->count > LIMIT_RECHECK_REQUESTS ||
         !clients_admit(&self->core->clients, call->client, API_SHARE_STREAMS, bytes))) {
        call->skips_recheck = true;
        state->due_us = self->now_us;
    }
    api_hold(self, call, share_of(call), call->shares[share_of(call)] + bytes);
    message_queue_push(&call->rechecked, message_p);
}

/* Of the local calls, only the steps of a client's lock or election wait. */
static bool may_wait(const api_t *self, const call_t *call)
{
    recheck_waiter_t waiter = waiter_for(self, call);
    return (!call->local || call->local->parent) && !is_over(self, call, &waiter);
}

static bool defer(api_t *self, call_t *call, wait_kind_t kind)
{
    const handled_request_t *handled = &self->core->recheck.handled;
    if (handled->call != call || !may_wait(self, call)) {
        return false;
    }
    keep(self, call, &handled->request->message, kind);
    return true;
}

bool api_catches_up(api_t *self, call_t *call)
{
    return defer(self, call, WAIT_REQUEST);
}

/* If the store cannot be read, the call's own read reports that. */
bool api_catches_up_to(api_t *self, call_t *call, int64_t revision)
{
    return revision > self->revision && api_catch_up(self, revision) == API_IS_BEHIND &&
           api_catches_up(self, call);
}

bool api_recheck_request(api_t *self, call_t *call)
{
    return defer(self, call, is_stream(call) || call->ops->writes ? WAIT_ORDERED : WAIT_REQUEST);
}

bool api_recheck_read(api_t *self, call_t *call)
{
    if (call->read_index || call->effect != EFFECT_NONE || !may_wait(self, call)) {
        return false;
    }
    add(self, call, waiter_for(self, call));
    return true;
}

bool api_queue_if_blocked(api_t *self, call_t *call, bytes_t **message_p)
{
    if (self->core->recheck.count == 0 || !is_blocked(self, call)) {
        return false;
    }
    keep(self, call, message_p, WAIT_QUEUED);
    return true;
}

/* ---- the read index ---- */

static bool wants_read(const api_core_t *core)
{
    return core->recheck.count && core->recheck.wanted_id > core->last_read_id;
}

void api_ask_for_rechecks(api_t *self)
{
    recheck_t *state = &self->core->recheck;
    if (!wants_read(self->core) || self->now_us < state->ask_us) {
        return;
    }
    state->ask_us = self->now_us + READ_SPACING_US;
    if (outbox_room(self->out, ACTOR_REPLICATOR)) {
        msg_t *msg = msg_new(MSG_READ);
        msg->u.read.read_id = ++self->core->last_read_id | OWN_READ;
        outbox_put(self->out, ACTOR_REPLICATOR, &msg);
    }
}

bool api_recheck_on_read_at(api_t *self, const msg_read_t *read)
{
    recheck_t *state = &self->core->recheck;
    for (; state->answered < state->count; state->answered++) {
        recheck_waiter_t *waiter = &state->waiters[state->answered];
        if (waiter->read_id > (read->read_id & ~OWN_READ)) {
            break;
        }
        waiter->index = earlier(waiter->index, read->index);
        state->index = earlier(state->index, read->index);
    }
    state->ask_us = read->read_id & OWN_READ ? 0 : state->ask_us;
    return (read->read_id & OWN_READ) != 0;
}

void api_recheck_on_read_fail(api_t *self)
{
    self->core->recheck.wanted_id = self->core->last_read_id + 1;
}

/* ---- the end of a wait ---- */

/* A stream's requests all leave the front of its queue, and those that stay return to the end in the same order. */
static void resume_request(api_t *self, call_t *call, const recheck_waiter_t *waiter,
                           api_resume_t *handle)
{
    method_t method = call->method; /* the call may end below */
    bytes_t *message = message_queue_take(&call->rechecked);
    api_hold(self, call, share_of(call),
             call->shares[share_of(call)] - bytes_len(message) - WAITER_BYTES);
    bool is_new = waiter->kind == WAIT_QUEUED;
    if (is_new ? is_blocked(self, call) : !is_over(self, call, waiter)) {
        keep(self, call, &message, waiter->kind);
        return;
    }
    call->skips_recheck |= !is_stream(call) && is_over(self, call, waiter);
    handle(self, call, &message, is_new);
    method_release_request(method, &message);
    call = api_find_call(self, waiter->call_id);
    if (call && is_stream(call) && call->rechecked.count == 0) {
        call->skips_recheck = false;
    }
}

static bool is_pass_due(const api_t *self)
{
    const recheck_t *state = &self->core->recheck;
    return state->count && (self->now_us >= state->due_us || self->applied_index >= state->index ||
                            !can_catch_up(self));
}

void api_resume_rechecks(api_t *self, api_resume_t *handle)
{
    recheck_t *state = &self->core->recheck;
    if (!is_pass_due(self)) {
        return;
    }
    recheck_waiter_t *waiters = state->waiters;
    size_t count = state->count;
    state->waiters = NULL;
    state->count = state->capacity = 0;
    state->pass++;
    for (size_t i = 0; i < count; i++) {
        call_t *call = api_find_call(self, waiters[i].call_id);
        state->resumed = &waiters[i];
        if (call && waiters[i].kind != WAIT_READ) {
            resume_request(self, call, &waiters[i], handle);
        } else if (call && is_over(self, call, &waiters[i])) {
            call->skips_recheck = true;
            call_list_add(&self->core->reads_ready, PHASE_READY, call);
        } else if (call) {
            add(self, call, waiters[i]);
        }
    }
    state->resumed = NULL;
    free(waiters);
}

uint64_t api_recheck_deadline(const api_t *self)
{
    const recheck_t *state = &self->core->recheck;
    if (state->count == 0) {
        return DEADLINE_NONE;
    }
    uint64_t ask_us = state->ask_us > self->now_us ? state->ask_us : self->now_us;
    return earlier(state->due_us, wants_read(self->core) ? ask_us : DEADLINE_NONE);
}
