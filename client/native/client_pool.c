#include "client/native/client_pool.h"

#include <assert.h>
#include <stdlib.h>

#include "base/deadline.h"
#include "base/xalloc.h"

enum {
    US_PER_MS = 1000,
    /* A request that timed out still occupies its worker, but only for this long, since a ROUTER may never reply. */
    FORGET_US = 10000000,
    ENVELOPE_FRAMES = 2,
};

/* A request that a worker has been sent and has not answered. */
struct client_pool_attempt {
    client_pool_attempt_t *next;
    client_pool_worker_t *worker;
    client_pool_request_t *request; /* NULL once the request has a result */
    uint32_t id;
    uint64_t sent_us;
    uint64_t forget_us;
};

/* ---- lists ---- */

/* Inserts `request` after `previous`, or first if that is NULL. */
static void list_insert(client_pool_list_t *list, client_pool_request_t *previous,
                        client_pool_request_t *request)
{
    request->previous = previous;
    request->next = previous ? previous->next : list->first;
    *(previous ? &previous->next : &list->first) = request;
    *(request->next ? &request->next->previous : &list->last) = request;
}

static void list_remove(client_pool_list_t *list, const client_pool_request_t *request)
{
    *(request->previous ? &request->previous->next : &list->first) = request->next;
    *(request->next ? &request->next->previous : &list->last) = request->previous;
}

static void enqueue(client_pool_t *self, client_pool_request_t *previous,
                    client_pool_request_t *request)
{
    list_insert(&self->queue, previous, request);
    request->is_queued = true;
}

static void dequeue(client_pool_t *self, client_pool_request_t *request)
{
    list_remove(&self->queue, request);
    request->is_queued = false;
}

/* ---- attempts ---- */

static void add_attempt(client_pool_worker_t *worker, client_pool_request_t *request,
                        uint64_t now_us)
{
    client_pool_attempt_t *attempt = xmalloc(sizeof *attempt);
    *attempt = (client_pool_attempt_t){.worker = worker,
                                       .request = request,
                                       .id = request->id,
                                       .sent_us = now_us,
                                       .forget_us = request->deadline_us + FORGET_US};
    *(worker->last ? &worker->last->next : &worker->first) = attempt;
    worker->last = attempt;
    worker->outstanding++;
    worker->awaited++;
    assert(request->attempts_n < LIMIT_POOL_ATTEMPTS);
    request->attempts[request->attempts_n++] = attempt;
}

/* Makes the request stop waiting for this attempt. The worker still has it. */
static void detach(client_pool_t *self, client_pool_attempt_t *attempt)
{
    client_pool_request_t *request = attempt->request;
    for (unsigned i = 0; i < request->attempts_n; i++) {
        request->attempts[i] = request->attempts[i] == attempt ? NULL : request->attempts[i];
    }
    attempt->request = NULL;
    if (--attempt->worker->awaited == 0) {
        client_pool_workers_idle(&self->workers, attempt->worker);
    }
}

/* Frees the detached attempt after `previous`, or the first if that is NULL. */
static void remove_attempt(client_pool_worker_t *worker, client_pool_attempt_t *previous)
{
    client_pool_attempt_t **attempt_p = previous ? &previous->next : &worker->first;
    client_pool_attempt_t *attempt = *attempt_p;
    assert(!attempt->request);
    *attempt_p = attempt->next;
    worker->last = attempt->next ? worker->last : previous;
    worker->outstanding--;
    free(attempt);
}

static void forget_all(client_pool_worker_t *worker)
{
    while (worker->first) {
        remove_attempt(worker, NULL);
    }
}

/* Returns whether the attempt's request waits for it, and has not been queued or sent again since. */
static bool is_latest(const client_pool_attempt_t *attempt)
{
    const client_pool_request_t *request = attempt->request;
    return request && !request->is_queued && request->attempts[request->attempts_n - 1] == attempt;
}

static bool may_retry(const client_pool_request_t *request)
{
    return request->is_idempotent && request->attempts_n < LIMIT_POOL_ATTEMPTS;
}

/* ---- results ---- */

static void finish(client_pool_t *self, client_pool_request_t *request, quoral_result_t *result,
                   size_t bytes)
{
    if (request->is_queued) {
        dequeue(self, request);
    }
    for (unsigned i = 0; i < request->attempts_n; i++) {
        if (request->attempts[i]) {
            detach(self, request->attempts[i]);
        }
    }
    bytes_unref(&request->body);
    self->held_bytes = self->held_bytes - request->bytes + bytes;
    request->bytes = bytes;
    request->result = result;
    self->finished++;
    if (!request->is_blocking) {
        list_insert(&self->results, self->results.last, request);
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

quoral_result_t *client_pool_collect(client_pool_t *self, client_pool_request_t **request_p)
{
    client_pool_request_t *request = *request_p;
    *request_p = NULL;
    quoral_result_t *result = request->result;
    assert(result);
    self->held--;
    self->held_bytes -= request->bytes;
    free(request);
    return result;
}

quoral_result_t *client_pool_next(client_pool_t *self, void **tag_p)
{
    client_pool_request_t *request = self->results.first;
    if (!request) {
        return NULL;
    }
    assert(!request->previous);
    list_remove(&self->results, request);
    if (tag_p) {
        *tag_p = request->tag;
    }
    return client_pool_collect(self, &request);
}

/* ---- life cycle ---- */

void client_pool_init(client_pool_t *self, const client_pool_cfg_t *cfg)
{
    *self = (client_pool_t){.expiry_us = DEADLINE_NONE};
    client_pool_workers_init(&self->workers, cfg);
}

void client_pool_deinit(client_pool_t *self)
{
    for (size_t i = 0; i < self->workers.linked_n; i++) {
        client_pool_worker_t *worker = self->workers.linked[i];
        for (client_pool_attempt_t *attempt = worker->first; attempt; attempt = attempt->next) {
            if (attempt->request) {
                fail(self, attempt->request, QUORAL_CANCELLED, xstrdup("the pool was closed"));
            }
        }
        forget_all(worker);
    }
    while (self->queue.first) {
        fail(self, self->queue.first, QUORAL_CANCELLED, xstrdup("the pool was closed"));
    }
    while (self->results.first) {
        quoral_result_t *result = client_pool_next(self, NULL);
        quoral_result_destroy(&result);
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
                                       .id = self->next_id++,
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
    enqueue(self, self->queue.last, request);
    self->held++;
    self->held_bytes += len;
    self->expiry_us = earlier(self->expiry_us, request->deadline_us);
    *code = QUORAL_OK;
    return request;
}

/* ---- events ---- */

/* Ends the attempt that a message answers. Returns its request, or NULL if no request waits for the message. */
static client_pool_request_t *match(client_pool_t *self, client_pool_worker_t *worker,
                                    const slice_t *frames, size_t frames_n)
{
    uint32_t id = 0;
    if (frames_n <= ENVELOPE_FRAMES || frames[0].len != sizeof id || frames[1].len != 0) {
        return NULL;
    }
    memcpy(&id, frames[0].data, sizeof id);
    client_pool_attempt_t *previous = NULL;
    client_pool_attempt_t *attempt = worker->first;
    for (; attempt && attempt->id != id; attempt = attempt->next) {
        previous = attempt;
    }
    if (!attempt) {
        return NULL;
    }
    client_pool_request_t *request = attempt->request;
    if (request) {
        detach(self, attempt);
    }
    remove_attempt(worker, previous);
    return request;
}

void client_pool_reply(client_pool_t *self, client_pool_worker_t *worker, const slice_t *frames,
                       size_t frames_n, const client_body_t *memory, uint64_t now_us)
{
    client_pool_request_t *request = match(self, worker, frames, frames_n);
    if (!request) {
        if (memory->owner) {
            memory->release(memory->owner);
        }
        return;
    }
    size_t bytes = 0;
    for (size_t i = ENVELOPE_FRAMES; i < frames_n; i++) {
        bytes += frames[i].len;
    }
    client_pool_workers_succeeded(&self->workers, worker, now_us);
    finish(self, request,
           client_result_of_frames(frames + ENVELOPE_FRAMES, frames_n - ENVELOPE_FRAMES, memory),
           bytes);
}

void client_pool_lost(client_pool_t *self, client_pool_worker_t *worker, const char *problem,
                      uint64_t now_us)
{
    client_pool_request_t *requeued = NULL; /* retries go first, in their original order */
    for (client_pool_attempt_t *attempt = worker->first; attempt; attempt = attempt->next) {
        client_pool_request_t *request = attempt->request;
        bool was_latest = is_latest(attempt);
        if (request) {
            detach(self, attempt);
        }
        if (was_latest && may_retry(request)) {
            enqueue(self, requeued, request);
            requeued = request;
        } else if (was_latest) {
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

/* The connection is still alive, so the worker may only have lost contact with the cluster. Its attempts stay valid. */
void client_pool_expired(client_pool_t *self, const char *address, int64_t revision)
{
    for (size_t i = 0; i < self->workers.linked_n; i++) {
        client_pool_worker_t *worker = self->workers.linked[i];
        /* A later change is that of another instance at this address. The pool may not have seen this one's last. */
        if (worker->revision > revision || strcmp(worker->address, address) != 0) {
            continue;
        }
        worker->rank = CLIENT_RANK_NONE;
        self->workers.plan_us = 0;
        client_pool_request_t *requeued = NULL;
        for (client_pool_attempt_t *attempt = worker->first; attempt; attempt = attempt->next) {
            if (is_latest(attempt) && may_retry(attempt->request)) {
                enqueue(self, requeued, attempt->request);
                requeued = attempt->request;
            }
        }
    }
}

/* ---- time ---- */

static void expire_queue(client_pool_t *self, uint64_t now_us)
{
    char *why = NULL;
    client_pool_request_t *next = NULL;
    for (client_pool_request_t *request = self->queue.first; request; request = next) {
        next = request->next;
        if (now_us < request->deadline_us) {
            self->expiry_us = earlier(self->expiry_us, request->deadline_us);
            continue;
        }
        why = why ? why : client_pool_workers_explain(&self->workers);
        fail(self, request, QUORAL_DEADLINE_EXCEEDED,
             xasprintf("%stimed out after %u ms: %s",
                       request->attempts_n > 0 ? "a worker was lost, and the retry " : "",
                       request->timeout_ms, why));
    }
    free(why);
}

static void time_out(client_pool_t *self, const client_pool_attempt_t *attempt, uint64_t now_us)
{
    client_pool_request_t *request = attempt->request;
    /* The worker is not to blame if the request spent most of its time in the queue or at another worker. */
    if (request->deadline_us - attempt->sent_us >= (uint64_t)request->timeout_ms * US_PER_MS / 2) {
        client_pool_workers_failed(&self->workers, attempt->worker, now_us);
    }
    fail(self, request, QUORAL_DEADLINE_EXCEEDED,
         xasprintf("timed out after %u ms without a reply from %s", request->timeout_ms,
                   attempt->worker->address));
}

static void expire_attempts(client_pool_t *self, client_pool_worker_t *worker, uint64_t now_us)
{
    client_pool_attempt_t *previous = NULL;
    client_pool_attempt_t *next = NULL;
    for (client_pool_attempt_t *attempt = worker->first; attempt; attempt = next) {
        next = attempt->next;
        if (is_latest(attempt) && now_us >= attempt->request->deadline_us) {
            time_out(self, attempt, now_us);
        }
        if (!attempt->request && now_us >= attempt->forget_us) {
            remove_attempt(worker, previous);
            continue;
        }
        uint64_t due_us = is_latest(attempt) ? attempt->request->deadline_us : attempt->forget_us;
        self->expiry_us = earlier(self->expiry_us, due_us);
        previous = attempt;
    }
}

/* Looks at all requests. While none times out, that happens only about once per timeout. */
static void expire(client_pool_t *self, uint64_t now_us)
{
    self->expiry_us = DEADLINE_NONE;
    expire_queue(self, now_us);
    for (size_t i = 0; i < self->workers.linked_n; i++) {
        expire_attempts(self, self->workers.linked[i], now_us);
    }
}

static void dispatch(client_pool_t *self, uint64_t now_us)
{
    const client_pool_io_t *io = &self->workers.cfg.io;
    client_pool_worker_t *worker = NULL;
    while (self->queue.first && (worker = client_pool_workers_choose(&self->workers, now_us))) {
        client_pool_request_t *request = self->queue.first;
        if (io->send(io->arg, worker->link, request)) {
            dequeue(self, request);
            add_attempt(worker, request, now_us);
        } else {
            worker->is_connected = false;
        }
    }
}

void client_pool_step(client_pool_t *self, uint64_t now_us)
{
    if (now_us >= self->expiry_us) {
        expire(self, now_us);
    }
    if (now_us >= self->workers.plan_us) {
        client_pool_workers_plan(&self->workers, forget_all, now_us);
    }
    dispatch(self, now_us);
}

uint64_t client_pool_deadline(const client_pool_t *self)
{
    return earlier(self->expiry_us, self->workers.plan_us);
}
