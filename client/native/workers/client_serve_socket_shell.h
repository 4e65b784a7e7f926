/* client_serve_socket_shell: the socket and the messages of quoral_serve. Uses libzmq; one thread at a time may use a
 * socket. */
#pragma once

#include <zmq.h>

#include "client/native/calls/client_head.h"
#include "client/native/workers/client_serve.h"

typedef struct {
    zmq_msg_t *items; /* libzmq's messages hold no pointers to themselves, so the array may move */
    size_t n;
    size_t capacity;
} served_frames_t;

struct quoral_answer {
    served_frames_t frames; /* the reply, or the error message */
    quoral_code_t code;
    uint64_t deadline_us;
    const char *user;    /* NULL unless the worker is secured */
    client_head_t *head; /* of the request, or NULL */
    int status;          /* of an HTTP response, or 0 */
    buf_t extension;     /* for the reply's header */
    bool is_for_pool, is_handed_back;
};

typedef struct {
    void *context; /* its own, because only zmq_ctx_term waits until the last replies are sent */
    void *router;
    int fd;         /* ZMQ_FD */
    bool is_unread; /* it must be read before waiting for `fd`, which signals only changes */
    int error;      /* an errno value once the socket has failed */
    served_frames_t input;
} client_serve_socket_t;

/* Returns false and sets errno on failure. Call client_serve_socket_close in either case. */
bool client_serve_socket_open(client_serve_socket_t *self) __attribute__((warn_unused_result));
/* Blocks until the last replies have been sent. */
void client_serve_socket_close(client_serve_socket_t *self);

/* Returns the next message, or NULL if there is none. */
client_serve_job_t *client_serve_socket_receive(client_serve_socket_t *self);
void client_serve_socket_send(client_serve_socket_t *self, slice_t frame, bool has_more);
void client_serve_socket_free_job(client_serve_job_t *job);
/* Returns the User-Id that the ZAP handler gave the job's connection, or NULL. */
const char *client_serve_socket_key(const client_serve_job_t *job);
/* Sends the body of a reply. */
void client_serve_socket_send_answer(client_serve_socket_t *self, quoral_answer_t *answer);

/* Runs the handler, which leaves at least one frame in *answer. Release that with client_answer_deinit. */
void client_answer_compute(quoral_answer_t *answer, const client_serve_job_t *job, const char *user,
                           quoral_handler_t *handler, void *arg);
/* The result points into the answer. */
client_serve_outcome_t client_answer_outcome(const quoral_answer_t *answer);
void client_answer_deinit(quoral_answer_t *answer);
