#include "client/native/workers/client_serve_socket_shell.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>

#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "client/native/sockets/client_borrowed_shell.h"
#include "client/native/sockets/client_context_shell.h"
#include "client/native/api/client_shell.h"
#include "client/native/workers/client_pool_header.h"
#include "client/native/workers/quoral_serve_shell.h"
#include "messages/limits.h"
#include "base/time/time_units.h"

enum {
    /* A ROUTER drops messages beyond this limit. Each request can cause a reply and an invitation, and libzmq counts
     * up to half of the limit as queued after it has been sent. */
    SEND_QUEUE = 5 * LIMIT_POOL_IN_FLIGHT,
};

typedef struct {
    client_serve_job_t job;
    zmq_msg_t parts[]; /* followed by `job.frames` */
} served_request_t;

static zmq_msg_t *append(served_frames_t *frames, size_t size)
{
    frames->items = xgrow(frames->items, &frames->capacity, frames->n + 1, sizeof *frames->items);
    zmq_msg_t *frame = &frames->items[frames->n++];
    if (zmq_msg_init_size(frame, size) != 0) {
        abort(); /* out of memory, as in xalloc */
    }
    return frame;
}

static void clear(served_frames_t *frames)
{
    for (size_t i = 0; i < frames->n; i++) {
        zmq_msg_close(&frames->items[i]);
    }
    frames->n = 0;
}

/* ---- answers ---- */

void quoral_answer_add(quoral_answer_t *self, quoral_bytes_t frame)
{
    if (self && self->code == QUORAL_OK && (frame.data || frame.len == 0)) {
        zmq_msg_t *copy = append(&self->frames, frame.len);
        if (frame.len > 0) {
            memcpy(zmq_msg_data(copy), frame.data, frame.len);
        }
    }
}

void quoral_answer_fail(quoral_answer_t *self, quoral_code_t code, const char *text)
{
    if (self && self->code == QUORAL_OK) {
        clear(&self->frames);
        buf_clear(&self->extension);
        quoral_answer_add(self, quoral_str(text ? text : "quoral: the handler failed"));
        self->code = code > QUORAL_OK && code <= QUORAL_UNAUTHENTICATED ? code : QUORAL_UNKNOWN;
    }
}

uint32_t quoral_answer_remaining_ms(const quoral_answer_t *self)
{
    uint64_t now_us = client_now_us();
    if (!self || now_us >= self->deadline_us) {
        return 0;
    }
    return (uint32_t)earlier((self->deadline_us - now_us - 1) / US_PER_MS + 1, UINT32_MAX);
}

const char *quoral_answer_caller(const quoral_answer_t *self)
{
    return self ? self->user : NULL;
}

const quoral_header_t *quoral_answer_headers(const quoral_answer_t *self, size_t *headers_n)
{
    return client_head_headers(self ? self->head : NULL, headers_n);
}

const char *quoral_answer_header(const quoral_answer_t *self, const char *name)
{
    return client_head_find(self ? self->head : NULL, name);
}

const quoral_head_t *client_answer_head(const quoral_answer_t *self)
{
    return self->head ? &self->head->fields : NULL;
}

bool client_answer_is_for_pool(const quoral_answer_t *self)
{
    return self->is_for_pool;
}

void client_answer_respond(quoral_answer_t *self, int status, const quoral_header_t *headers,
                           size_t headers_n)
{
    assert(self->head && self->code == QUORAL_OK && self->status == 0);
    self->status = status;
    const char *problem = client_head_write_response(&self->extension, status, headers, headers_n);
    if (problem) {
        char *text = xasprintf("quoral: the program's reply is invalid: %s", problem);
        quoral_answer_fail(self, QUORAL_INTERNAL, text);
        free(text);
    }
}

void client_answer_hand_back(quoral_answer_t *self, const char *why)
{
    assert(self->code == QUORAL_OK);
    quoral_answer_fail(self, QUORAL_UNAVAILABLE, why);
    self->is_handed_back = true;
}

void client_answer_fail_retryable(quoral_answer_t *self, const char *text)
{
    assert(self->code == QUORAL_OK);
    quoral_answer_fail(self, QUORAL_UNAVAILABLE, text);
    buf_text(&self->extension, CLIENT_POOL_LOST_MARK);
}

client_serve_outcome_t client_answer_outcome(const quoral_answer_t *answer)
{
    return (client_serve_outcome_t){
        .code = answer->code,
        .counts_as = answer->code ? answer->code : client_head_counts_as(answer->status),
        .is_handed_back = answer->is_handed_back,
        .extension = buf_slice(&answer->extension)};
}

/* Returns false if the head is malformed, or contradicts the header by which the job was admitted. */
static bool read_head(quoral_answer_t *answer, const client_serve_job_t *job)
{
    if (!client_head_is_present(job->extension)) {
        return !job->needs_http;
    }
    answer->head = client_head_read_request(job->extension);
    return answer->head && client_head_needs_http(&answer->head->fields) == job->needs_http;
}

void client_answer_compute(quoral_answer_t *answer, const client_serve_job_t *job, const char *user,
                           quoral_handler_t *handler, void *arg)
{
    const slice_t *body = job->frames + job->body_at;
    size_t frames_n = job->frames_n - job->body_at;
    quoral_bytes_t *frames = xmalloc(frames_n * sizeof *frames);
    for (size_t i = 0; i < frames_n; i++) {
        frames[i] = (quoral_bytes_t){body[i].data, body[i].len};
    }
    *answer = (quoral_answer_t){
        .deadline_us = job->deadline_us, .user = user, .is_for_pool = job->caller != NULL};
    if (read_head(answer, job)) {
        handler(arg, frames, frames_n, answer);
    } else {
        quoral_answer_fail(answer, QUORAL_INVALID_ARGUMENT,
                           "quoral: the request's method, path or headers are malformed");
    }
    free(frames);
    /* A pool closes the connection on an oversized frame, which would fail its other requests and repeat this one. */
    for (size_t i = 0; job->caller && i < answer->frames.n; i++) {
        if (zmq_msg_size(&answer->frames.items[i]) > LIMIT_POOL_BYTES) {
            quoral_answer_fail(answer, QUORAL_RESOURCE_EXHAUSTED,
                               "quoral: a frame of the handler's reply is larger than 64 MiB");
        }
    }
    if (answer->frames.n == 0) {
        append(&answer->frames, 0);
    }
}

void client_answer_deinit(quoral_answer_t *answer)
{
    clear(&answer->frames);
    free(answer->frames.items);
    free(answer->head);
    buf_deinit(&answer->extension);
}

/* ---- the socket ---- */

/* Avoids two faults of libzmq 4.3.4. A REP socket drops its next reply after a message without an envelope from a
 * caller that has left. And a full receive queue does not answer heartbeats, and aborts the process if one is pending
 * when its caller has left. Pools and REQ sockets bound their own requests. */
bool client_serve_socket_open(client_serve_socket_t *self)
{
    *self = (client_serve_socket_t){.context = client_context_new(), .is_unread = true};
    self->router = self->context ? zmq_socket(self->context, ZMQ_ROUTER) : NULL;
    if (self->router) {
        client_borrowed_swap(self->router, ZMQ_RCVHWM, 0);
        client_borrowed_swap(self->router, ZMQ_SNDHWM, SEND_QUEUE);
        self->fd = client_borrowed_get(self->router, ZMQ_FD);
    }
    return self->router != NULL;
}

void client_serve_socket_close(client_serve_socket_t *self)
{
    if (self->router) {
        zmq_close(self->router);
    }
    while (self->context && zmq_ctx_term(self->context) != 0 && errno == EINTR) {
    }
    free(self->input.items);
}

/* Returns whether a libzmq call must be repeated, and records its failure. */
static bool is_interrupted(client_serve_socket_t *self, int rc)
{
    if (rc < 0 && errno != EINTR && errno != EAGAIN) {
        self->error = errno;
    }
    return rc < 0 && errno == EINTR;
}

static bool receive_message(client_serve_socket_t *self)
{
    zmq_msg_t *part = NULL;
    int rc = 0;
    do {
        part = append(&self->input, 0);
        do {
            rc = zmq_msg_recv(part, self->router, ZMQ_DONTWAIT);
        } while (is_interrupted(self, rc));
    } while (rc >= 0 && zmq_msg_more(part));
    return rc >= 0;
}

client_serve_job_t *client_serve_socket_receive(client_serve_socket_t *self)
{
    self->is_unread = receive_message(self);
    if (!self->is_unread) {
        clear(&self->input);
        return NULL;
    }
    size_t n = self->input.n;
    served_request_t *request =
        xmalloc(sizeof *request + n * (sizeof(zmq_msg_t) + sizeof(slice_t)));
    slice_t *frames = (void *)(request->parts + n);
    request->job = (client_serve_job_t){.frames = frames, .frames_n = n};
    for (size_t i = 0; i < n; i++) {
        request->parts[i] = self->input.items[i];
        frames[i] = slice(zmq_msg_data(&request->parts[i]), zmq_msg_size(&request->parts[i]));
    }
    self->input.n = 0;
    return &request->job;
}

void client_serve_socket_free_job(client_serve_job_t *job)
{
    served_request_t *request = (served_request_t *)job;
    clear(&(served_frames_t){.items = request->parts, .n = job->frames_n});
    free(request);
}

/* The routing frame may lack the connection's metadata. */
const char *client_serve_socket_key(const client_serve_job_t *job)
{
    const served_request_t *request = (const served_request_t *)job;
    return zmq_msg_gets(&request->parts[job->frames_n - 1], "User-Id");
}

/* A ROUTER socket never blocks: it drops a reply whose caller is gone. */
void client_serve_socket_send(client_serve_socket_t *self, slice_t frame, bool has_more)
{
    int flags = has_more ? ZMQ_SNDMORE : 0;
    while (is_interrupted(self, zmq_send(self->router, frame.data, frame.len, flags))) {
    }
    self->is_unread = true; /* sending may have consumed the signal of ZMQ_FD */
}

void client_serve_socket_send_answer(client_serve_socket_t *self, quoral_answer_t *answer)
{
    for (size_t i = 0; i < answer->frames.n; i++) {
        int flags = i + 1 < answer->frames.n ? ZMQ_SNDMORE : 0;
        while (is_interrupted(self, zmq_msg_send(&answer->frames.items[i], self->router, flags))) {
        }
    }
}
