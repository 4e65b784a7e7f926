/* Whether a pool uses the workers that it has. Rules:
 *
 *   no-wait  No request waits in the pool while a healthy worker can take it. The exceptions are a last attempt, which
 *            needs an idle worker, the one worker that is reserved for it, a new pool's first turns, and a request
 *            whose key's worker is connecting. An open stream takes a place in the window, and holds up nothing else.
 *   urgent   No request expires in the pool while a ready worker is idle, even if the pool avoids that worker.
 *   outlier  The pool avoids a failing worker only while it has a better choice, which a worker without a success for
 *            a whole timeout is not.
 *   key      A request with a key goes to the healthy worker with room that has the highest score for it. */
#include <inttypes.h>
#include <math.h>

#include "base/containers/hash.h"
#include "client/native/pools/client_pool_key.h"
#include "client/native/pools/client_pool_dispatch.h"
#include "tests/sim/sim_pools.h"

enum {
    NOTICE_US = 25000,   /* a pool looks for urgent requests less often than it steps */
    CONNECT_US = 500000, /* how long a request waits for its key's worker */
};

static uint32_t count_streams(const client_pool_worker_t *worker)
{
    uint32_t count = 0;
    const client_pool_attempt_t *attempt = NULL;
    TAILQ_FOREACH (attempt, &worker->attempts, link) {
        count += attempt->request && ((pool_call_t *)attempt->request->tag)->stream.has_begun;
    }
    return count;
}

static uint32_t count_pending(const client_pool_worker_t *worker)
{
    return worker->awaited - count_streams(worker);
}

static bool may_await_connection(const pool_caller_t *caller, const client_pool_request_t *request)
{
    return request->key_hash && caller->run.is_connecting;
}

static bool has_place(const client_pool_t *pool, const client_pool_worker_t *worker)
{
    uint32_t pending = count_pending(worker);
    uint32_t unanswered = worker->outstanding - count_streams(worker);
    uint32_t used = worker->window_us ? worker->outstanding : unanswered;
    return worker->is_connected && worker->rank == CLIENT_RANK_READY_LOCAL && !worker->rejection &&
           used < worker->window && unanswered < pool->workers.in_flight_max &&
           pending < worker->limit && !(pending > 0 && worker->has_last_attempt);
}

static void check_urgent(const pool_caller_t *caller, const client_pool_list_t *list,
                         const pool_link_t *idle)
{
    const program_t *program = &caller->process.program;
    uint64_t now_us = programs_now_us(program->sim);
    const client_pool_request_t *request = NULL;
    TAILQ_FOREACH (request, list, link) {
        if (now_us >= request->deadline_us && now_us > request->moved_us + NOTICE_US &&
            !may_await_connection(caller, request)) {
            programs_fail(program->all, "urgent",
                          "request %" PRIu64 " expires in the pool of p%u while %s is idle",
                          ((const pool_call_t *)request->tag)->number, program->index,
                          idle->target->address);
        }
    }
}

void choices_before_step(const pool_caller_t *caller)
{
    const client_pool_t *pool = &caller->run.pool;
    uint64_t now_us = programs_now_us(caller->process.program.sim);
    for (size_t i = 0; i < pool->workers.linked_n; i++) {
        const pool_link_t *link = pool->workers.linked[i]->link;
        if (link->idle_us && now_us > link->idle_us + NOTICE_US) {
            check_urgent(caller, &pool->retries, link);
            check_urgent(caller, &pool->queue, link);
        }
    }
}

static bool is_in_first_turns(const client_pool_workers_t *workers, uint64_t now_us)
{
    return (workers->first_turns_us != DEADLINE_NONE && now_us < workers->first_turns_us) ||
           (workers->first_choice_us != DEADLINE_NONE && now_us < workers->first_choice_us);
}

/* A last attempt may reserve the healthy worker with the fewest requests. */
static bool may_be_reserved(const client_pool_workers_t *workers,
                            const client_pool_worker_t *worker)
{
    for (size_t i = 0; i < workers->linked_n; i++) {
        const client_pool_worker_t *other = workers->linked[i];
        if (other->is_connected && other->rank == worker->rank && other->failures == 0 &&
            count_pending(other) < count_pending(worker)) {
            return false;
        }
    }
    return true;
}

static bool is_last_attempt(const pool_caller_t *caller, const client_pool_request_t *request)
{
    return request->has_lost_worker && request->attempts_n + 1 == caller->attempts;
}

/* Returns a queued request that any worker with room could take, or NULL. */
static const client_pool_request_t *find_waiting(const pool_caller_t *caller,
                                                 bool *has_last_attempt)
{
    const client_pool_t *pool = &caller->run.pool;
    const client_pool_request_t *waiting = NULL;
    const client_pool_request_t *request = NULL;
    TAILQ_FOREACH (request, &pool->all, held_link) {
        if (request->attempt || request->result) {
            continue;
        }
        *has_last_attempt |= is_last_attempt(caller, request);
        if (!is_last_attempt(caller, request) && !may_await_connection(caller, request)) {
            waiting = request;
        }
    }
    return waiting;
}

void choices_after_step(pool_caller_t *caller)
{
    const program_t *program = &caller->process.program;
    const client_pool_t *pool = &caller->run.pool;
    uint64_t now_us = programs_now_us(program->sim);
    bool is_new = is_in_first_turns(&pool->workers, now_us);
    size_t usable = 0;
    bool can_reserve = false;
    caller->run.is_connecting = false;
    for (size_t i = 0; i < pool->workers.linked_n; i++) {
        const client_pool_worker_t *worker = pool->workers.linked[i];
        pool_link_t *link = worker->link;
        caller->run.is_connecting |= worker->is_connecting && worker->disconnects == 0 &&
                                     now_us < worker->opened_us + CONNECT_US;
        bool is_idle =
            has_place(pool, worker) && worker->outstanding == count_streams(worker) && !is_new;
        link->idle_us = !is_idle ? 0 : link->idle_us ? link->idle_us : now_us;
        if (has_place(pool, worker) && worker->failures == 0) {
            usable++;
            can_reserve |= may_be_reserved(&pool->workers, worker);
        }
    }
    bool has_last_attempt = false;
    const client_pool_request_t *waiting = find_waiting(caller, &has_last_attempt);
    if (waiting && usable > (has_last_attempt && can_reserve) && !is_new) {
        programs_fail(program->all, "no-wait",
                      "request %" PRIu64
                      " waits in the pool of p%u, which has %zu usable workers%s",
                      ((const pool_call_t *)waiting->tag)->number, program->index, usable,
                      has_last_attempt ? " and a last attempt" : "");
    }
}

static double score_of(const client_pool_worker_t *worker, uint64_t key_hash)
{
    uint64_t draw = hash_u64(key_hash ^ client_pool_key_hash(slice_str(worker->instance)));
    return worker->weight / -log(((double)(draw >> 12) + 0.5) / 0x1p52);
}

/* An urgent request goes to an avoided worker, whatever its key. */
static void check_key(const pool_link_t *link, const client_pool_request_t *request)
{
    const program_t *program = &link->caller->process.program;
    const client_pool_t *pool = &link->caller->run.pool;
    if (!request->key_hash || link->target->failures > 0) {
        return;
    }
    program->sim->counts[COUNT_KEYED_REQUESTS]++;
    for (size_t i = 0; i < pool->workers.linked_n; i++) {
        const client_pool_worker_t *other = pool->workers.linked[i];
        bool is_free = has_place(pool, other) && other->failures == 0 &&
                       other != pool->workers.reserved &&
                       !(is_last_attempt(link->caller, request) && count_pending(other) > 0);
        if (is_free &&
            score_of(other, request->key_hash) > score_of(link->target, request->key_hash)) {
            programs_fail(program->all, "key", "request %" PRIu64 " goes to %s instead of %s",
                          ((const pool_call_t *)request->tag)->number, link->target->address,
                          other->address);
        }
    }
}

void choices_on_send(pool_link_t *link, const client_pool_request_t *request)
{
    check_key(link, request);
    uint64_t due_us = programs_now_us(link->caller->process.program.sim) +
                      (uint64_t)request->timeout_ms * US_PER_MS;
    bool is_first = !link->success_due_us || link->create_revision != link->target->create_revision;
    link->success_due_us = is_first ? due_us : earlier(link->success_due_us, due_us);
    link->create_revision = link->target->create_revision;
    link->idle_us = 0;
}

static bool may_be_better(const client_pool_worker_t *worker, uint64_t now_us)
{
    const pool_link_t *link = worker->link;
    bool is_hung = link && link->success_due_us && now_us >= link->success_due_us &&
                   link->create_revision == worker->create_revision &&
                   worker->rank == CLIENT_RANK_READY_LOCAL;
    return worker->rank != CLIENT_RANK_NONE && worker->failures == 0 && !is_hung;
}

void choices_on_reply(pool_link_t *link, const client_pool_header_t *header, unsigned failures)
{
    const program_t *program = &link->caller->process.program;
    const client_pool_workers_t *workers = &link->caller->run.pool.workers;
    bool is_fault = header->status == CLIENT_POOL_FAILED && client_pool_code_is_fault(header->code);
    if (!is_fault && (header->status == CLIENT_POOL_OK || header->status == CLIENT_POOL_FAILED ||
                      header->status == CLIENT_POOL_PIECE)) {
        link->success_due_us = 0;
    }
    if (!is_fault || link->target->failures <= failures ||
        link->target->rank != CLIENT_RANK_READY_LOCAL) {
        return;
    }
    for (size_t i = 0; i < workers->all_n; i++) {
        if (may_be_better(workers->all[i], programs_now_us(program->sim))) {
            return;
        }
    }
    programs_fail(program->all, "outlier", "p%u avoids %s without a better choice", program->index,
                  link->target->address);
}
