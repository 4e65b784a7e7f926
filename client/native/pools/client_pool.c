#include "client/native/pools/client_pool.h"

#include <assert.h>
#include <stdlib.h>

#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "client/native/pools/client_pool_growth.h"
#include "client/native/pools/client_pool_outliers.h"
#include "client/native/pools/client_pool_queue.h"
#include "client/native/workers/client_pool_header.h"
#include "base/time/time_units.h"

enum {
    /* A request that timed out still occupies its worker, but only for this long, since a ROUTER may never reply. */
    FORGET_US = 10000000,
    SEARCH_GAP_US = 20000, /* between two searches of the whole queue for urgent requests */
    ENVELOPE_FRAMES = 2,
    PROBE_BYTES_PER_S = 128 << 10, /* what probing a busy worker may cost */
};

/* A request that a worker has been sent and has not answered. */
struct client_pool_attempt {
    TAILQ_ENTRY(client_pool_attempt) link;
    client_pool_worker_t *worker;
    client_pool_request_t *request; /* NULL once the request has a result */
    uint32_t id;
    uint32_t position; /* the worker's load just after it was sent */
    uint64_t forget_us;
};

/* ---- attempts ---- */

static void add_attempt(const client_pool_t *self, client_pool_worker_t *worker,
                        client_pool_request_t *request, uint64_t now_us)
{
    client_pool_attempt_t *attempt = xmalloc(sizeof *attempt);
    *attempt = (client_pool_attempt_t){.worker = worker,
                                       .request = request,
                                       .id = (uint32_t)request->number,
                                       .position = worker->outstanding + 1,
                                       .forget_us = request->deadline_us + FORGET_US};
    TAILQ_INSERT_TAIL(&worker->attempts, attempt, link);
    worker->outstanding++;
    worker->awaited++;
    request->moved_us = now_us;
    worker->has_last_attempt = client_pool_is_last_attempt(self, request);
    request->attempts_n++;
    client_pool_outliers_asked(worker, (uint64_t)request->timeout_ms * US_PER_MS, now_us);
}

/* Takes the request out of its attempt, which the worker still has. Returns NULL if that was done before. */
static client_pool_request_t *detach(client_pool_t *self, client_pool_attempt_t *attempt)
{
    client_pool_request_t *request = attempt->request;
    if (!request) {
        return NULL;
    }
    attempt->request = NULL;
    if (--attempt->worker->awaited == 0) {
        client_pool_workers_idle(&self->workers, attempt->worker);
    }
    return request;
}

static void remove_attempt(client_pool_worker_t *worker, client_pool_attempt_t *attempt)
{
    assert(!attempt->request);
    TAILQ_REMOVE(&worker->attempts, attempt, link);
    worker->outstanding--;
    free(attempt);
}

static void forget_all(client_pool_worker_t *worker)
{
    client_pool_attempt_t *next = NULL;
    for (client_pool_attempt_t *attempt = TAILQ_FIRST(&worker->attempts); attempt; attempt = next) {
        next = TAILQ_NEXT(attempt, link);
        remove_attempt(worker, attempt);
    }
}

/* ---- results ---- */

static void blame(client_pool_request_t *request, const client_pool_worker_t *worker)
{
    free(request->instance);
    request->instance = xstrdup(worker->instance);
}

/* Ends a request that is in no queue and no attempt. */
static void finish(client_pool_t *self, client_pool_request_t *request, quoral_result_t *result,
                   size_t bytes)
{
    client_stats_add(self->workers.cfg.stats, QUORAL_STAT_ERRORS, !quoral_result_is_ok(result));
    bytes_unref(&request->body);
    self->held_bytes = self->held_bytes - request->bytes + bytes;
    request->bytes = bytes;
    request->result = result;
    client_result_set_instance(result, &request->instance);
    self->finished++;
    if (!request->is_blocking) {
        TAILQ_INSERT_TAIL(&self->results, request, link);
    }
}

/* Takes `why`. */
static void fail(client_pool_t *self, client_pool_request_t *request, quoral_code_t code, char *why)
{
    bool was_sent = request->attempts_n > 0;
    char *text = xasprintf("quoral: %s: %s", was_sent ? "outcome unknown" : "not sent", why);
    finish(self, request, client_result_failed(code, slice_str(text), was_sent), 0);
    free(text);
    free(why);
}

static void free_request(client_pool_t *self, client_pool_request_t *request)
{
    self->held--;
    self->held_bytes -= request->bytes;
    free(request->instance);
    free(request);
}

quoral_result_t *client_pool_collect(client_pool_t *self, client_pool_request_t **request_p)
{
    client_pool_request_t *request = *request_p;
    *request_p = NULL;
    quoral_result_t *result = request->result;
    assert(result);
    free_request(self, request);
    return result;
}

quoral_result_t *client_pool_next(client_pool_t *self, void **tag_p)
{
    client_pool_request_t *request = TAILQ_FIRST(&self->results);
    if (!request) {
        return NULL;
    }
    TAILQ_REMOVE(&self->results, request, link);
    if (tag_p) {
        *tag_p = request->tag;
    }
    return client_pool_collect(self, &request);
}

/* ---- life cycle ---- */

void client_pool_init(client_pool_t *self, const client_pool_cfg_t *cfg)
{
    *self = (client_pool_t){.steps = 1, .growth.due_us = DEADLINE_NONE, .expiry_us = DEADLINE_NONE};
    TAILQ_INIT(&self->queue);
    TAILQ_INIT(&self->retries);
    TAILQ_INIT(&self->results);
    client_pool_workers_init(&self->workers, cfg);
}

void client_pool_deinit(client_pool_t *self)
{
    for (size_t i = 0; i < self->workers.linked_n; i++) {
        client_pool_worker_t *worker = self->workers.linked[i];
        client_pool_attempt_t *attempt = NULL;
        TAILQ_FOREACH (attempt, &worker->attempts, link) {
            client_pool_request_t *request = detach(self, attempt);
            if (request) {
                TAILQ_INSERT_TAIL(&self->queue, request, link);
            }
        }
        forget_all(worker);
    }
    TAILQ_CONCAT(&self->queue, &self->retries, link);
    TAILQ_CONCAT(&self->queue, &self->results, link);
    client_pool_request_t *next = NULL;
    for (client_pool_request_t *request = TAILQ_FIRST(&self->queue); request; request = next) {
        next = TAILQ_NEXT(request, link);
        assert(!request->is_blocking);
        client_stats_add(self->workers.cfg.stats, QUORAL_STAT_ERRORS, !request->result);
        bytes_unref(&request->body);
        quoral_result_destroy(&request->result);
        free_request(self, request);
    }
    assert(self->held == 0 && self->held_bytes == 0);
    client_pool_workers_deinit(&self->workers);
}

/* ---- new requests ---- */

/* Returns NULL and sets *len to the size of the body, or returns why the request is invalid. */
static const char *measure(const client_pool_submission_t *submission, size_t *len)
{
    _Static_assert(LIMIT_POOL_BYTES == 64 << 20 && LIMIT_POOL_FRAMES == 1024,
                   "the messages below name the limits");
    if (!submission->frames || submission->frames_n == 0) {
        return "quoral: not sent: a request needs at least one frame";
    }
    if (submission->frames_n > LIMIT_POOL_FRAMES) {
        return "quoral: not sent: the request has more than 1,024 frames";
    }
    *len = 0;
    for (size_t i = 0; i < submission->frames_n; i++) {
        if (is_missing(submission->frames[i])) {
            return "quoral: not sent: a frame has a length, but its data is NULL";
        }
        if (submission->frames[i].len > LIMIT_POOL_BYTES - *len) {
            return "quoral: not sent: the request is larger than 64 MiB";
        }
        *len += submission->frames[i].len;
    }
    return NULL;
}

client_pool_request_t *client_pool_submit(client_pool_t *self,
                                          const client_pool_submission_t *submission,
                                          uint64_t now_us, quoral_code_t *code,
                                          const char **error_p)
{
    _Static_assert(LIMIT_POOL_REQUESTS == 10000, "the message below names the limit");
    size_t len = 0;
    *code = QUORAL_INVALID_ARGUMENT;
    *error_p = measure(submission, &len);
    if (*error_p) {
        return NULL;
    }
    if (self->held >= LIMIT_POOL_REQUESTS || self->held_bytes + len > LIMIT_POOL_BYTES) {
        *code = QUORAL_RESOURCE_EXHAUSTED;
        *error_p = "quoral: not sent: the pool is full (10,000 requests or 64 MiB, including "
                   "results that were not received yet)";
        return NULL;
    }
    uint8_t *data = NULL;
    client_pool_request_t *request =
        xmalloc(sizeof *request + submission->frames_n * sizeof *request->sizes);
    /* Deadlines are whole milliseconds, which limits how often `expire` looks at all requests. */
    uint64_t deadline_ms = (now_us + US_PER_MS - 1) / US_PER_MS + submission->timeout_ms;
    *request = (client_pool_request_t){.tag = submission->tag,
                                       .is_idempotent = submission->is_idempotent,
                                       .is_blocking = submission->is_blocking,
                                       .number = self->workers.next_number++,
                                       .timeout_ms = submission->timeout_ms,
                                       .deadline_us = deadline_ms * US_PER_MS,
                                       .bytes = len,
                                       .body = bytes_alloc(len, &data),
                                       .frames_n = submission->frames_n};
    for (size_t i = 0; i < submission->frames_n; i++) {
        request->sizes[i] = submission->frames[i].len;
        if (request->sizes[i] > 0) {
            memcpy(data, submission->frames[i].data, request->sizes[i]);
            data += request->sizes[i];
        }
    }
    client_pool_enqueue(self, request, now_us);
    client_stats_add(self->workers.cfg.stats, QUORAL_STAT_REQUESTS, 1);
    self->workers.timeout_ms = request->timeout_ms;
    self->held++;
    self->held_bytes += len;
    self->expiry_us = earlier(self->expiry_us, request->deadline_us);
    *code = QUORAL_OK;
    return request;
}

/* ---- events ---- */

static void record_reply_time(client_pool_t *self, uint64_t us)
{
    self->reply_us = self->reply_us > 0 ? (7 * self->reply_us + us) / 8 : us;
}

/* Learns from an attempt that was answered in time. */
static void record_answer(client_pool_t *self, const client_pool_attempt_t *attempt,
                          uint64_t now_us)
{
    const client_pool_request_t *request = attempt->request;
    client_pool_worker_t *worker = attempt->worker;
    uint64_t us = client_pool_since_moved(request, now_us);
    record_reply_time(self, us);
    if (request->moved_us > worker->answered_sent_us) {
        worker->answered_sent_us = request->moved_us;
    }
    if (attempt->position == 1) {
        worker->alone_us = us;
    }
    /* The limit grows back while more requests do not make the replies dangerously slow. */
    bool is_quick =
        4 * us < (uint64_t)request->timeout_ms * US_PER_MS || 4 * us < 5 * worker->alone_us;
    if (attempt->position >= worker->limit && is_quick) {
        worker->limit = (uint32_t)earlier(attempt->position + 1, self->workers.cfg.in_flight);
    }
}

static bool is_refusal(client_pool_status_t status)
{
    return status == CLIENT_POOL_BUSY || status == CLIENT_POOL_REJECTED;
}

/* The probe after a window of 0 is a whole request, so the pool waits longer if its requests are large. */
static void delay_probe(client_pool_worker_t *worker, const client_pool_request_t *request,
                        uint64_t now_us)
{
    uint64_t probe_us = now_us + earlier((uint64_t)request->bytes * US_PER_S / PROBE_BYTES_PER_S,
                                         (uint64_t)request->timeout_ms * US_PER_MS / 2);
    worker->probe_us = probe_us > worker->probe_us ? probe_us : worker->probe_us;
}

/* Applies a message's header, and ends the attempt that it answers. Returns the request that waits for it, or NULL. */
static client_pool_request_t *match(client_pool_t *self, client_pool_worker_t *worker,
                                    const client_pool_header_t *header, const slice_t *body,
                                    uint64_t now_us)
{
    if (header->status != CLIENT_POOL_PLAIN) {
        worker->takes_fallback =
            header->status != CLIENT_POOL_REJECTED || header->code == CLIENT_POOL_FALLBACK;
        client_pool_workers_set_window(&self->workers, worker, header->window,
                                       header->status == CLIENT_POOL_REJECTED ? body : NULL,
                                       now_us);
    }
    if (header->status == CLIENT_POOL_REJECTED && header->code == QUORAL_PERMISSION_DENIED) {
        client_pool_workers_denied(&self->workers, worker);
    }
    if (header->status == CLIENT_POOL_READY) {
        worker->invited_step = self->steps;
        return NULL;
    }
    client_pool_attempt_t *attempt = TAILQ_FIRST(&worker->attempts);
    while (attempt && attempt->id != header->id) {
        attempt = TAILQ_NEXT(attempt, link);
    }
    if (!attempt) {
        return NULL;
    }
    if (attempt->request && worker->window == 0 && header->status != CLIENT_POOL_REJECTED) {
        delay_probe(worker, attempt->request, now_us);
    }
    if (attempt->request && !is_refusal(header->status)) {
        record_answer(self, attempt, now_us);
    }
    client_pool_request_t *request = detach(self, attempt);
    remove_attempt(worker, attempt);
    return request;
}

void client_pool_reply(client_pool_t *self, client_pool_worker_t *worker, const slice_t *frames,
                       size_t frames_n, const client_body_t *memory, uint64_t now_us)
{
    client_pool_header_t header = {0};
    bool is_valid = frames_n > ENVELOPE_FRAMES && frames[1].len == 0 &&
                    client_pool_header_read_reply(frames[0], &header);
    const slice_t *body = is_valid ? frames + ENVELOPE_FRAMES : NULL;
    client_pool_request_t *request = body ? match(self, worker, &header, body, now_us) : NULL;
    if (request && is_refusal(header.status)) {
        client_stats_add(self->workers.cfg.stats, QUORAL_STAT_REFUSALS, 1);
        request->attempts_n--;
        client_pool_enqueue(self, request, now_us);
        if (header.status == CLIENT_POOL_REJECTED) {
            client_pool_workers_failed(&self->workers, worker, now_us);
        }
    } else if (request && header.status == CLIENT_POOL_FAILED) {
        bool is_error = header.code > QUORAL_OK && header.code <= QUORAL_UNAUTHENTICATED;
        quoral_code_t code = is_error ? (quoral_code_t)header.code : QUORAL_UNKNOWN;
        client_pool_outliers_record(&self->workers, worker, client_pool_code_is_fault(code),
                                    now_us);
        blame(request, worker);
        finish(self, request, client_result_failed(code, *body, true), body->len);
    } else if (request) {
        client_pool_outliers_record(&self->workers, worker, false, now_us);
        size_t bytes = 0;
        for (size_t i = ENVELOPE_FRAMES; i < frames_n; i++) {
            bytes += frames[i].len;
        }
        finish(self, request, client_result_of_frames(body, frames_n - ENVELOPE_FRAMES, memory),
               bytes);
        return; /* the result has taken the memory */
    }
    if (memory->owner) {
        memory->release(memory->owner);
    }
}

void client_pool_lost(client_pool_t *self, client_pool_worker_t *worker, const char *problem,
                      uint64_t now_us)
{
    client_pool_attempt_t *attempt = NULL;
    TAILQ_FOREACH (attempt, &worker->attempts, link) {
        client_pool_request_t *request = detach(self, attempt);
        if (request) {
            blame(request, worker);
        }
        if (request && request->is_idempotent && request->attempts_n < self->workers.cfg.attempts) {
            client_stats_add(self->workers.cfg.stats, QUORAL_STAT_RETRIES, 1);
            client_pool_enqueue(self, request, now_us);
        } else if (request) {
            fail(self, request, QUORAL_UNAVAILABLE,
                 xasprintf("the worker at %s was lost before it replied%s", worker->address,
                           request->is_idempotent ? ", and this was the last attempt" : ""));
        }
    }
    forget_all(worker);
    if (!worker->is_connecting) {
        client_pool_workers_failed(&self->workers, worker, now_us);
    }
    client_pool_workers_disconnected(&self->workers, worker, problem, now_us);
}

/* ---- time ---- */

static void expire_queue(client_pool_t *self, client_pool_list_t *list, uint64_t now_us)
{
    char *why = NULL;
    client_pool_request_t *next = NULL;
    for (client_pool_request_t *request = TAILQ_FIRST(list); request; request = next) {
        next = TAILQ_NEXT(request, link);
        if (now_us < request->deadline_us) {
            self->expiry_us = earlier(self->expiry_us, request->deadline_us);
            continue;
        }
        client_pool_dequeue(self, list, request, now_us);
        why = why ? why : client_pool_workers_explain(&self->workers);
        fail(self, request, QUORAL_DEADLINE_EXCEEDED,
             xasprintf("%stimed out after %u ms: %s",
                       request->attempts_n > 0 ? "a worker was lost, and the retry " : "",
                       request->timeout_ms, why));
    }
    free(why);
}

static void time_out(client_pool_t *self, client_pool_attempt_t *attempt, uint64_t now_us)
{
    client_pool_request_t *request = detach(self, attempt);
    client_pool_worker_t *worker = attempt->worker;
    blame(request, worker);
    uint64_t us = client_pool_since_moved(request, request->deadline_us);
    record_reply_time(self, us);
    /* Unless a later request has overtaken this one, it probably waited at a worker that took more than it can do. */
    uint32_t half = (uint32_t)earlier(worker->limit, attempt->position) / 2;
    if (half > 0 && worker->answered_sent_us <= request->moved_us) {
        worker->limit = half;
    }
    /* The worker is not to blame if the request spent most of its time in the queue or at another worker. */
    if (us >= (uint64_t)request->timeout_ms * US_PER_MS / 2) {
        client_pool_workers_failed(&self->workers, worker, now_us);
    }
    fail(self, request, QUORAL_DEADLINE_EXCEEDED,
         xasprintf("timed out after %u ms without a reply from %s", request->timeout_ms,
                   worker->address));
}

static void expire_attempts(client_pool_t *self, client_pool_worker_t *worker, uint64_t now_us)
{
    client_pool_attempt_t *next = NULL;
    for (client_pool_attempt_t *attempt = TAILQ_FIRST(&worker->attempts); attempt; attempt = next) {
        next = TAILQ_NEXT(attempt, link);
        if (attempt->request && now_us >= attempt->request->deadline_us) {
            time_out(self, attempt, now_us);
        }
        if (!attempt->request && now_us >= attempt->forget_us) {
            remove_attempt(worker, attempt);
            continue;
        }
        uint64_t due_us = attempt->request ? attempt->request->deadline_us : attempt->forget_us;
        self->expiry_us = earlier(self->expiry_us, due_us);
    }
}

/* Looks at all requests. While none times out, that happens only about once per timeout. */
static void expire(client_pool_t *self, uint64_t now_us)
{
    self->expiry_us = DEADLINE_NONE;
    expire_queue(self, &self->retries, now_us);
    expire_queue(self, &self->queue, now_us);
    for (size_t i = 0; i < self->workers.linked_n; i++) {
        expire_attempts(self, self->workers.linked[i], now_us);
    }
}

/* ---- sending ---- */

static bool send_to(const client_pool_t *self, const client_pool_worker_t *worker,
                    const client_pool_request_t *request, uint64_t now_us)
{
    const client_pool_cfg_t *cfg = &self->workers.cfg;
    uint64_t remaining_ms = (request->deadline_us - now_us + US_PER_MS - 1) / US_PER_MS;
    client_pool_header_t header = {
        .flags = (uint8_t)((request->attempts_n > 0 ? CLIENT_POOL_RETRY : 0) |
                           (client_pool_is_last_attempt(self, request) ? CLIENT_POOL_LAST : 0) |
                           (worker->drain_number > 0 ? CLIENT_POOL_FALLBACK : 0) |
                           (worker->invited_step == self->steps ? CLIENT_POOL_INVITED : 0)),
        .window = (uint16_t)worker->window,
        .id = (uint32_t)request->number,
        .remaining_ms = (uint32_t)earlier(remaining_ms, request->timeout_ms),
        .service = slice_str(cfg->service)};
    uint8_t bytes[CLIENT_POOL_HEADER_BYTES_MAX];
    return cfg->io.send(cfg->io.arg, worker->link, client_pool_header_write(&header, bytes),
                        request);
}

/* Sends a request of `list`. Returns false if no worker can take it. */
static bool try_send(client_pool_t *self, client_pool_list_t *list, client_pool_request_t *request,
                     client_pool_choice_fn *choose, uint64_t now_us)
{
    client_pool_worker_t *worker = NULL;
    bool is_last = client_pool_is_last_attempt(self, request);
    while ((worker = choose(&self->workers, is_last, now_us))) {
        if (send_to(self, worker, request, now_us)) {
            client_pool_dequeue(self, list, request, now_us);
            add_attempt(self, worker, request, now_us);
            return true;
        }
        worker->is_connected = false;
    }
    return false;
}

static void dispatch(client_pool_t *self, uint64_t now_us)
{
    while (!TAILQ_EMPTY(&self->retries)) {
        if (!try_send(self, &self->retries, TAILQ_FIRST(&self->retries), client_pool_workers_choose,
                      now_us)) {
            return; /* a last attempt needs an idle worker, so no request may overtake it */
        }
    }
    while (!TAILQ_EMPTY(&self->queue) &&
           try_send(self, &self->queue, client_pool_next_to_send(self, now_us),
                    client_pool_workers_choose, now_us)) {
    }
}

static bool can_send_urgent(client_pool_t *self, uint64_t now_us)
{
    return !(TAILQ_EMPTY(&self->queue) && TAILQ_EMPTY(&self->retries)) &&
           client_pool_workers_choose_avoided(&self->workers, false, now_us);
}

/* Sends the requests that would otherwise expire in `list` to avoided workers. Returns when to search it again. */
static uint64_t send_urgent(client_pool_t *self, client_pool_list_t *list, uint64_t now_us)
{
    uint64_t search_us = DEADLINE_NONE;
    client_pool_request_t *next = NULL;
    for (client_pool_request_t *request = TAILQ_FIRST(list); request; request = next) {
        next = TAILQ_NEXT(request, link);
        uint64_t urgent_us = client_pool_urgent_us(self, request);
        if (now_us < urgent_us) {
            search_us = earlier(search_us, urgent_us);
        } else if (!try_send(self, list, request, client_pool_workers_choose_avoided, now_us)) {
            return now_us;
        }
    }
    return search_us > now_us + SEARCH_GAP_US ? search_us : now_us + SEARCH_GAP_US;
}

static uint64_t first_number(const client_pool_list_t *list)
{
    return TAILQ_FIRST(list) ? TAILQ_FIRST(list)->number : UINT64_MAX;
}

static void deny_all(client_pool_t *self, client_pool_list_t *list, uint64_t now_us)
{
    while (!TAILQ_EMPTY(list)) {
        client_pool_request_t *request = TAILQ_FIRST(list);
        client_pool_dequeue(self, list, request, now_us);
        fail(self, request, QUORAL_PERMISSION_DENIED,
             xasprintf("permission denied: the caller needs a valid credential with --call %s",
                       self->workers.cfg.service));
    }
}

void client_pool_step(client_pool_t *self, uint64_t now_us)
{
    if (now_us >= self->expiry_us) {
        expire(self, now_us);
    }
    if (now_us >= self->workers.plan_us || self->workers.may_fall_back) {
        uint64_t oldest = earlier(first_number(&self->retries), first_number(&self->queue));
        client_pool_workers_plan(&self->workers, forget_all, oldest, now_us);
    }
    dispatch(self, now_us);
    if (now_us >= self->search_us && can_send_urgent(self, now_us)) {
        uint64_t retries_us = send_urgent(self, &self->retries, now_us);
        self->search_us = earlier(retries_us, send_urgent(self, &self->queue, now_us));
    }
    self->can_send_urgent = can_send_urgent(self, now_us);
    if (self->workers.was_denied && client_pool_workers_are_denying(&self->workers)) {
        deny_all(self, &self->retries, now_us);
        deny_all(self, &self->queue, now_us);
    }
    client_pool_growth_step(self, now_us);
    self->steps++;
}

uint64_t client_pool_deadline(const client_pool_t *self)
{
    return earlier(earlier(earlier(self->expiry_us, self->workers.plan_us), self->growth.due_us),
                   self->can_send_urgent ? self->search_us : DEADLINE_NONE);
}
