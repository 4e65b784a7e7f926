/* Decides when each proposal goes to the replicator.
 *
 * While the window (write_window.h) has room, proposals join the batch that is sent at the end of the turn. Otherwise
 * they wait in their client's queue, and the clients take turns by size. The member's own proposals and membership
 * changes are few and small, so they always join the batch.
 *
 * A ZeroMQ session's puts, deletes and transactions are applied in their order of arrival:
 *
 * 1. Each waits until the earlier ones have been sent or have ended, whatever delays those.
 * 2. After a rejection or a change of term or users, a session sends nothing until its writes in flight have ended or
 *    come back. Meanwhile, replicators refuse what was sent after a refused write (replicator_propose.c).
 * 3. A write that has come back fails if a later one may have been applied nevertheless. */
#include <stdlib.h>

#include "actors/gateway/api/core/core_private.h"
#include "actors/gateway/api/local_calls.h"
#include "base/xalloc.h"

enum {
    /* Until the first result, each write of a client with many calls is assumed to take this long to apply. */
    MANY_CALLS = 16,
    UNKNOWN_WORK_US = 150,
    WORK_US_MAX = 1000000,
    CALL_BYTES = 512, /* the memory that a queued write takes besides its payload */
    /* A result may carry 16 KiB of values. Those in flight may take a quarter of the room. */
    ROOM_PER_FLIGHT_BYTES = 4 * (16 << 10),
    FLIGHTS_MIN = 64,
    REFUSED_RETRY_US = 20000 /* after an overloaded leader has refused proposals */
};

/* Marks the sequence number of a write that has never been sent. It sorts after all that have, and none can have
 * overtaken it. */
#define NEVER_SENT (UINT64_C(1) << 63)

/* A put's size says how long it takes to apply. A small transaction or delete can take much longer, which only the
 * client's earlier results reveal. */
static size_t cost_of(const call_t *call)
{
    size_t cost = bytes_len(call->proposal) + WINDOW_ENTRY_BYTES;
    const api_client_t *client = call->client;
    if (!client || call->ops->costs_its_size) {
        return cost;
    }
    bool is_unknown = client->work_us == 0 && client->used[API_SHARE_CALLS] > MANY_CALLS;
    size_t by_time = (size_t)(is_unknown ? UNKNOWN_WORK_US : client->work_us) * WINDOW_BYTES_PER_US;
    return by_time > cost ? by_time : cost;
}

static void note_work(api_client_t *client, uint64_t work_us)
{
    work_us = earlier(work_us, WORK_US_MAX) + 1;
    client->work_us = client->work_us ? (3 * client->work_us + work_us) / 4 : work_us;
}

static bool takes_turns(const call_t *call)
{
    return call->client && !call->is_change;
}

static void update_turn(api_client_t *client)
{
    if (client->writes.first) {
        fair_enter(&client->write_turn, cost_of(client->writes.first));
    } else {
        fair_leave(&client->write_turn);
    }
}

/* A client that has given up on a write while that waited for the cluster may have written the key through another
 * member since. An HTTP/1.1 connection that is closed looks half-closed, so its call is still open. */
static bool is_stale(const api_t *self, const call_t *call)
{
    const call_t *client = api_client_call(self, call);
    bool has_come_back = !(call->sequence & NEVER_SENT) && !call->met_overload;
    bool has_waited = call->was_lost || has_come_back || client->has_awaited_join ||
                      client->started_us < self->core->leader_since_us;
    return has_waited && api_is_abandoned(self, call);
}

/* ---- the order of a session ---- */

static bool is_session_write(const call_t *call)
{
    return (call->flags & CALL_FAILS_OVER) && !call->local && takes_turns(call);
}

/* Rule 1 leaves out the other writes, because a compaction or a disarmed alarm may be what a put waits for. */
static bool is_ordered(const call_t *call)
{
    return is_session_write(call) && call->ops->is_ordered;
}

static write_order_t *order_of(const call_t *call)
{
    return &call->client->head->order;
}

/* Lets a connection's clients take turns again, after awaits_earlier_writes has stopped them. */
static void resume_session(api_t *self, api_client_t *head)
{
    for (api_client_t *client = head; client; client = client->next) {
        if (client->writes.first && !client->write_turn.slot) {
            update_turn(client);
            self->core->writes.has_resumed = true;
        }
    }
}

/* A new write belongs at the end, and a refused one near the front. */
static void enter_order(call_t *call)
{
    struct unsent_writes *unsent = &order_of(call)->unsent;
    const call_t *last = TAILQ_LAST(unsent, unsent_writes);
    call->has_place = true;
    if (!last || last->sequence < call->sequence) {
        TAILQ_INSERT_TAIL(unsent, call, place);
        return;
    }
    call_t *next = TAILQ_FIRST(unsent);
    while (next->sequence < call->sequence) {
        next = TAILQ_NEXT(next, place);
    }
    TAILQ_INSERT_BEFORE(next, call, place);
}

void api_enter_order(api_t *self, call_t *call)
{
    if (is_ordered(call)) {
        call->sequence = NEVER_SENT | ++self->core->writes.arrivals;
        enter_order(call);
    }
}

void api_leave_order(api_t *self, call_t *call)
{
    if (call->has_place) {
        call->has_place = false;
        TAILQ_REMOVE(&order_of(call)->unsent, call, place);
        resume_session(self, call->client->head);
    }
}

static bool awaits_earlier_writes(const api_t *self, const call_t *call)
{
    if (!is_session_write(call)) {
        return false;
    }
    const write_order_t *order = order_of(call);
    if (call->has_place && TAILQ_FIRST(&order->unsent) != call) {
        return true;
    }
    return order->in_flight > 0 && (order->epoch != self->core->writes.epoch ||
                                    order->auth_revision != call->auth_revision);
}

/* Returns API_NONE unless the write must not be sent any more. "No leader" and "too many requests" both mean "not
 * applied". After the first, libraries before 0.24.0 resend the write unless they have seen a later one succeed. */
static api_error_t error_if_overtaken(const api_t *self, const call_t *call)
{
    if (is_stale(self, call)) {
        return API_TIMEOUT_LEADER_FAIL;
    }
    if (!is_session_write(call)) {
        return API_NONE;
    }
    const write_order_t *order = order_of(call);
    bool is_overtaken = (is_ordered(call) && order->newest_ordered > call->sequence) ||
                        (call->was_lost && order->newest > call->sequence);
    if (!is_overtaken) {
        return API_NONE;
    }
    if (call->met_overload) {
        return API_TOO_MANY_REQUESTS;
    }
    return order->newest_unknown > call->sequence ? API_TIMEOUT_LEADER_FAIL : API_NO_LEADER;
}

static void note_newest(uint64_t *newest, const call_t *call)
{
    *newest = call->sequence > *newest ? call->sequence : *newest;
}

/* The write has been applied, or may yet be. */
static void note_effect(const call_t *call, bool is_known)
{
    if (!is_session_write(call)) {
        return;
    }
    write_order_t *order = order_of(call);
    note_newest(&order->newest, call);
    if (is_ordered(call)) {
        note_newest(&order->newest_ordered, call);
    }
    if (!is_known) {
        note_newest(&order->newest_unknown, call);
    }
}

/* ---- the queues ---- */

/* A new proposal belongs at the end, and a refused one near the front. */
static void insert_in_order(call_t *call)
{
    call_list_t *list = &call->client->writes;
    call_t *next = list->last && list->last->sequence > call->sequence ? list->first : NULL;
    while (next && next->sequence < call->sequence) {
        next = next->next;
    }
    call_list_insert(list, PHASE_WRITE_TURN, call, next);
}

static void wait_for_turn(api_t *self, call_t *call)
{
    insert_in_order(call);
    api_hold(self, call, API_SHARE_WRITES, bytes_len(call->proposal) + CALL_BYTES);
    if (call->client->writes.first == call) {
        update_turn(call->client);
    }
}

static void join_batch(write_turns_t *writes, call_t *call)
{
    call_list_add(&writes->batch, PHASE_BATCH, call);
    writes->batch_cost += cost_of(call);
    write_window_reserve(&writes->window, writes->batch_cost);
}

static void leave_queue(api_t *self, call_t *call)
{
    bool is_in_batch = call->phase == PHASE_BATCH;
    call_list_leave(call);
    if (self->core->writes.batch.count == 0) {
        self->core->writes.batch_cost = 0;
    }
    if (!is_in_batch) {
        api_hold(self, call, API_SHARE_WRITES, 0);
        update_turn(call->client);
    }
}

/* Results cannot wait for memory, and a small write may have a large one. */
static bool has_memory_for_result(const api_t *self)
{
    const write_turns_t *writes = &self->core->writes;
    size_t flights = (size_t)(writes->window.next - writes->window.oldest) + writes->batch.count;
    return flights < FLIGHTS_MIN || flights < memory_room(self->cfg.memory) / ROOM_PER_FLIGHT_BYTES;
}

/* Returns true if the call's client does not read its results, and memory is too short for more. Such a write must not
 * stay queued, because the queue is shared with other clients. */
static bool would_add_to_backlog(const api_t *self, const call_t *call)
{
    const api_core_t *core = self->core;
    return call->client->has_large_result && !call->local && memory_is_low(self->cfg.memory) &&
           (read_memory_is_backlogged(&core->responses.memory, call) ||
            !clients_admit(&core->clients, call->client, API_SHARE_REQUESTS, 0));
}

void api_queue_write(api_t *self, call_t *call)
{
    write_turns_t *writes = &self->core->writes;
    call_list_leave(call);
    if (!call->has_place) {
        call->sequence = NEVER_SENT | ++writes->arrivals;
    }
    if (is_session_write(call)) {
        call->client->newest_call = call->id;
    }
    const api_clients_t *clients = &self->core->clients;
    bool has_room = self->role.leader != 0 && clients->write_count == 0 &&
                    tally_others(&clients->backlogged_tally) == 0 &&
                    write_window_has_room(&writes->window, writes->batch_cost) &&
                    has_memory_for_result(self);
    if (has_room || !takes_turns(call)) {
        join_batch(writes, call);
    } else {
        wait_for_turn(self, call);
    }
}

static void end_flight(api_t *self, call_t *call)
{
    call->flight = 0;
    call->client->writes_in_flight--;
    if (is_session_write(call) && --order_of(call)->in_flight == 0) {
        resume_session(self, call->client->head);
    }
}

void api_withdraw_write(api_t *self, call_t *call)
{
    if (call->flight) {
        note_effect(call, false);
        end_flight(self, call);
    } else if (call_is_write_queued(call)) {
        leave_queue(self, call);
    }
    api_leave_order(self, call);
}

void api_write_delivered(api_t *self, call_t *call, const result_t *result)
{
    write_turns_t *writes = &self->core->writes;
    writes->progress_us = self->now_us;
    write_window_deliver(&writes->window, call ? call->flight : 0, result->req_id, self->now_us);
    if (call && call->flight && !call->ops->costs_its_size) {
        note_work(call->client, result->work_us);
    }
    if (call && call->flight) {
        call->client->has_large_result = result->deferred || bytes_len(result->body) > CALL_BYTES;
        if (!result->error && !call->refusal) {
            note_effect(call, true);
        }
        end_flight(self, call);
    }
    if (call) {
        api_withdraw_write(self, call);
    }
}

void api_write_lost(api_t *self, call_t *call, const msg_refusal_t *rejection)
{
    write_window_forget(&self->core->writes.window, call->flight);
    if (rejection && call->flight) {
        call->was_lost |= rejection->is_lost;
        call->met_overload = rejection->error == API_TOO_MANY_REQUESTS;
        end_flight(self, call);
    }
    api_withdraw_write(self, call);
}

void api_requeue_write(api_t *self, call_t *call)
{
    write_turns_t *writes = &self->core->writes;
    call_t *next = NULL;
    for (call_t *later = writes->batch.first; later;
         later = next) { /* these must not overtake it */
        next = later->next;
        if (takes_turns(later)) {
            leave_queue(self, later);
            wait_for_turn(self, later);
        }
    }
    if (is_ordered(call)) {
        enter_order(call);
    }
    if (takes_turns(call)) {
        wait_for_turn(self, call);
    } else {
        join_batch(writes, call);
    }
}

void api_slow_writes(api_t *self)
{
    write_turns_t *writes = &self->core->writes;
    if (writes->retry_us <= self->now_us) {
        window_control_t *control = writes->window.control;
        writes->retry_us = self->now_us + REFUSED_RETRY_US;
        if (control->overloaded_until_us <= self->now_us) { /* once for all gateways */
            control->overloaded_until_us = writes->retry_us;
            write_window_shrink(&writes->window);
        }
    }
}

uint64_t api_write_progress(const api_t *self, const call_t *call)
{
    if (self->role.leader == 0 || !call->proposal) {
        return 0;
    }
    return call_is_write_queued(call) ? self->core->writes.progress_us : call->progress_us;
}

/* ---- sending ---- */

/* The call keeps its payload, in case the proposal is rejected. */
static void send(api_t *self, call_t *call, msg_propose_t *propose, size_t *capacity)
{
    write_turns_t *writes = &self->core->writes;
    leave_queue(self, call);
    call_set_effect(call, EFFECT_POSSIBLE);
    propose->items = xgrow(propose->items, capacity, propose->count + 1, sizeof *propose->items);
    propose->items[propose->count++] =
        (proposal_t){.req_id = call->request_id,
                     .payload = bytes_ref(call->proposal),
                     .type = call->is_change ? ENTRY_CONFIGURATION : ENTRY_NORMAL};
    if (takes_turns(call)) {
        call->flight =
            write_window_send(&writes->window, call->request_id, cost_of(call), self->now_us);
        call->progress_us = writes->progress_us;
        call->sequence = call->sequence & NEVER_SENT ? call->flight : call->sequence;
        call->client->writes_in_flight++;
    }
    if (is_session_write(call)) {
        write_order_t *order = order_of(call);
        order->in_flight++;
        order->epoch = propose->epoch = writes->epoch;
        order->auth_revision = call->auth_revision;
        api_leave_order(self, call);
    }
}

static void send_batch(api_t *self, msg_propose_t *propose, size_t *capacity)
{
    call_t *call = NULL;
    while ((call = self->core->writes.batch.first)) {
        if (is_stale(self, call)) {
            api_fail(self, call, API_TIMEOUT_LEADER_FAIL);
        } else if (awaits_earlier_writes(self, call) ||
                   (is_session_write(call) && call->client->writes.first)) {
            leave_queue(self, call);
            wait_for_turn(self, call);
        } else {
            send(self, call, propose, capacity);
        }
    }
}

/* Returns true if the client's first write must not be sent. It has then failed, or the client has left the queue. */
static bool skips_turn(api_t *self, api_client_t *client)
{
    call_t *call = client->writes.first;
    api_error_t error = error_if_overtaken(self, call);
    if (awaits_earlier_writes(self, call)) {
        fair_leave(&client->write_turn);
    } else if (error) {
        api_fail(self, call, error);
    } else if (would_add_to_backlog(self, call)) {
        api_refuse(self, call);
    } else {
        return false;
    }
    return true;
}

static void send_all_that_fit(api_t *self)
{
    write_turns_t *writes = &self->core->writes;
    msg_propose_t propose = {.known_term = self->role.term};
    size_t capacity = 0;
    propose.items = xgrow(NULL, &capacity, writes->batch.count, sizeof *propose.items);
    send_batch(self, &propose, &capacity);
    const fair_node_t *queue = &self->core->clients.write_turns;
    uint64_t credit =
        self->cfg.siblings && queue->waiting.count ? api_siblings_write_credit(self) : UINT64_MAX;
    fair_node_t *turn = NULL;
    while ((turn = fair_next(queue))) {
        writes->window.must_yield = credit == 0 || !has_memory_for_result(self);
        api_client_t *client = turn->owner;
        if (skips_turn(self, client)) {
            continue;
        }
        size_t cost = cost_of(client->writes.first); /* may have changed while it waited */
        if (!write_window_admits(&writes->window, cost, client->writes_in_flight == 0)) {
            break;
        }
        uint64_t before = queue->clock;
        fair_charge(turn, clients_weighted_cost(client, cost));
        if (credit == 0) {
            /* An express write needs no credit. If it counted, a stream of them would put this gateway so far ahead of
             * the others that its larger writes would stall. */
            self->core->siblings.clock_offset -= queue->clock - before;
        }
        credit -= earlier(credit, queue->clock - before);
        send(self, client->writes.first, &propose, &capacity);
    }
    writes->window.must_yield = false;
    if (propose.count == 0) {
        free(propose.items);
        return;
    }
    msg_t *msg = msg_new(MSG_PROPOSE);
    msg->u.propose = propose;
    outbox_put(self->out, ACTOR_REPLICATOR, &msg);
}

static bool has_writes(const api_t *self)
{
    return self->core->writes.batch.count || self->core->clients.write_count;
}

static uint64_t applier_lag_us(const api_t *self)
{
    const metrics_t *applier = self->cfg.applier;
    uint64_t since_us =
        applier ? atomic_load_explicit(&applier->backlog_since_us, memory_order_relaxed) : 0;
    return since_us ? metrics_elapsed_us(since_us, self->now_us) : 0;
}

void api_flush_proposals(api_t *self)
{
    write_turns_t *writes = &self->core->writes;
    if (writes->term != self->role.term) { /* the previous leader's queue no longer matters */
        writes->term = self->role.term;
        writes->epoch++;
        write_window_clear(&writes->window);
    }
    write_window_limit(&writes->window, memory_cluster_limit(self->cfg.memory));
    writes->window.lag_us = applier_lag_us(self);
    write_window_update(&writes->window, self->now_us);
    writes->retry_us = self->now_us < writes->retry_us ? writes->retry_us : 0;
    /* As in etcd, requests wait for a leader until they time out. */
    if (has_writes(self) && self->role.leader != 0 && self->now_us >= self->core->again_us &&
        !writes->retry_us && outbox_room(self->out, ACTOR_REPLICATOR)) {
        send_all_that_fit(self);
    }
    writes->has_resumed = false;
}

uint64_t api_write_deadline(const api_t *self)
{
    const write_turns_t *writes = &self->core->writes;
    if (!has_writes(self) || self->role.leader == 0) {
        return DEADLINE_NONE;
    }
    uint64_t retry_us =
        writes->retry_us > self->core->again_us ? writes->retry_us : self->core->again_us;
    if (retry_us) {
        return retry_us;
    }
    return writes->has_resumed ? self->now_us : write_window_deadline(&writes->window);
}
