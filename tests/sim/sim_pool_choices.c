/* Whether a pool uses the workers that it has. Rules:
 *
 *   no-wait  No request waits in the pool while a healthy worker can take it. The exceptions are a last attempt, which
 *            needs an idle worker, the one worker that is reserved for it, and a new pool's first turns.
 *   urgent   No request expires in the pool while a ready worker is idle, even if the pool avoids that worker.
 *   outlier  The pool avoids a failing worker only while it has a better choice, which a worker without a success for
 *            a whole timeout is not. */
#include <inttypes.h>

#include "tests/sim/sim_pools.h"

enum { NOTICE_US = 25000 }; /* a pool looks for urgent requests less often than it steps */

static bool has_place(const client_pool_t *pool, const client_pool_worker_t *worker)
{
    return worker->is_connected && worker->rank == CLIENT_RANK_READY_LOCAL && !worker->rejection &&
           worker->outstanding < earlier(worker->window, pool->workers.in_flight_max) &&
           worker->awaited < worker->limit && !(worker->awaited > 0 && worker->has_last_attempt);
}

static void check_urgent(const pool_caller_t *caller, const client_pool_list_t *list,
                         const pool_link_t *idle)
{
    const program_t *program = &caller->process.program;
    uint64_t now_us = programs_now_us(program->sim);
    const client_pool_request_t *request = NULL;
    TAILQ_FOREACH (request, list, link) {
        if (now_us >= request->deadline_us && now_us > request->moved_us + NOTICE_US) {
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
            other->awaited < worker->awaited) {
            return false;
        }
    }
    return true;
}

void choices_after_step(pool_caller_t *caller)
{
    const program_t *program = &caller->process.program;
    const client_pool_t *pool = &caller->run.pool;
    uint64_t now_us = programs_now_us(program->sim);
    bool is_new = is_in_first_turns(&pool->workers, now_us);
    size_t usable = 0;
    bool can_reserve = false;
    for (size_t i = 0; i < pool->workers.linked_n; i++) {
        const client_pool_worker_t *worker = pool->workers.linked[i];
        pool_link_t *link = worker->link;
        bool is_idle = has_place(pool, worker) && worker->outstanding == 0 && !is_new;
        link->idle_us = !is_idle ? 0 : link->idle_us ? link->idle_us : now_us;
        if (has_place(pool, worker) && worker->failures == 0) {
            usable++;
            can_reserve |= may_be_reserved(&pool->workers, worker);
        }
    }
    bool has_last_attempt = false;
    const client_pool_request_t *waiting = TAILQ_FIRST(&pool->queue);
    const client_pool_request_t *retry = NULL;
    TAILQ_FOREACH (retry, &pool->retries, link) {
        bool is_last = retry->has_lost_worker && retry->attempts_n + 1 == caller->attempts;
        has_last_attempt |= is_last;
        waiting = is_last ? waiting : retry;
    }
    if (waiting && usable > (has_last_attempt && can_reserve) && !is_new) {
        programs_fail(program->all, "no-wait",
                      "request %" PRIu64
                      " waits in the pool of p%u, which has %zu usable workers%s",
                      ((const pool_call_t *)waiting->tag)->number, program->index, usable,
                      has_last_attempt ? " and a last attempt" : "");
    }
}

void choices_on_send(pool_link_t *link, const client_pool_request_t *request)
{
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
    if (!is_fault && (header->status == CLIENT_POOL_OK || header->status == CLIENT_POOL_FAILED)) {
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
