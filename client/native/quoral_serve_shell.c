#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <zmq.h>

#include "base/xalloc.h"
#include "client/native/client_borrowed_shell.h"
#include "client/native/client_context_shell.h"
#include "client/native/client_shell.h"

typedef struct {
    zmq_msg_t *items; /* libzmq's messages hold no pointers to themselves, so the array may move */
    size_t n;
    size_t capacity;
} served_frames_t;

struct quoral_answer {
    served_frames_t frames;
};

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
    free(frames->items);
    *frames = (served_frames_t){0};
}

void quoral_answer_add(quoral_answer_t *self, quoral_bytes_t frame)
{
    if (self && (frame.data || frame.len == 0)) {
        zmq_msg_t *copy = append(&self->frames, frame.len);
        if (frame.len > 0) {
            memcpy(zmq_msg_data(copy), frame.data, frame.len);
        }
    }
}

/* Returns 0 or an errno value. */
static int receive_request(void *socket, served_frames_t *request)
{
    zmq_msg_t *frame = NULL;
    do {
        frame = append(request, 0);
        while (zmq_msg_recv(frame, socket, ZMQ_DONTWAIT) < 0) {
            if (errno != EINTR) {
                return errno;
            }
        }
    } while (zmq_msg_more(frame));
    return 0;
}

/* Returns the number of frames up to and including the first empty one, or of all frames if none is empty. */
static size_t envelope_size(const served_frames_t *request)
{
    size_t n = 0;
    while (n < request->n && zmq_msg_size(&request->items[n++]) > 0) {
    }
    return n;
}

/* Returns 0 or an errno value. A ROUTER socket never blocks: it drops a reply whose caller is gone. */
static int send_frames(void *socket, zmq_msg_t *frames, size_t frames_n, bool has_more)
{
    for (size_t i = 0; i < frames_n; i++) {
        int flags = has_more || i + 1 < frames_n ? ZMQ_SNDMORE : 0;
        while (zmq_msg_send(&frames[i], socket, flags) < 0) {
            if (errno != EINTR) {
                return errno;
            }
        }
    }
    return 0;
}

static bool serve_one(void *socket, quoral_handler_t *handler, void *arg)
{
    served_frames_t request = {0};
    quoral_answer_t answer = {0};
    int error = receive_request(socket, &request);
    size_t envelope_n = envelope_size(&request);
    if (error == 0 && envelope_n < request.n) { /* like REP, ignore a message without an envelope */
        zmq_msg_t *body = request.items + envelope_n;
        size_t frames_n = request.n - envelope_n;
        quoral_bytes_t *frames = xcalloc(frames_n, sizeof *frames);
        for (size_t i = 0; i < frames_n; i++) {
            frames[i] = (quoral_bytes_t){zmq_msg_data(&body[i]), zmq_msg_size(&body[i])};
        }
        handler(arg, frames, frames_n, &answer);
        free(frames);
        if (answer.frames.n == 0) {
            append(&answer.frames, 0);
        }
        error = send_frames(socket, request.items, envelope_n, true);
        error = error ? error : send_frames(socket, answer.frames.items, answer.frames.n, false);
    }
    clear(&request);
    clear(&answer.frames);
    return error == 0 || error == EAGAIN ||
           client_refuse("the worker's socket failed: %s", zmq_strerror(error));
}

/* Avoids two faults of libzmq 4.3.4. A REP socket drops its next reply after a message without an envelope from a
 * caller that has left. And a full receive queue does not answer heartbeats, and aborts the process if one is pending
 * when its caller has left. Pools and REQ sockets bound their own requests. */
static void *new_socket(void *context)
{
    void *socket = zmq_socket(context, ZMQ_ROUTER);
    if (socket) {
        client_borrowed_swap(socket, ZMQ_RCVHWM, 0);
    }
    return socket;
}

bool quoral_serve(quoral_client_t *client, const quoral_service_options_t *service,
                  const quoral_worker_options_t *options, quoral_handler_t *handler)
{
    if (!handler) {
        return client_refuse("the handler is NULL");
    }
    if (client_is_any_thread()) {
        return client_refuse("quoral_serve cannot be called from a callback");
    }
    /* The worker has a context of its own, because only zmq_ctx_term waits until the last replies are sent. */
    void *context = client_context_new();
    void *socket = context ? new_socket(context) : NULL;
    quoral_worker_t *worker =
        socket ? quoral_worker_new(client, socket, service, options)
               : client_refuse("cannot create a socket: %s", zmq_strerror(errno));
    while (worker && quoral_worker_wait(worker) && serve_one(socket, handler, service->arg)) {
    }
    bool has_drained = worker && !quoral_error()[0];
    if (socket) {
        zmq_close(socket);
    }
    while (context && zmq_ctx_term(context) != 0 && errno == EINTR) {
    }
    /* This comes last because it passes the signal to the application's handler, which may exit. */
    quoral_worker_destroy(&worker);
    return has_drained;
}
