/* quoral_serve_shell: quoral_serve for a host, such as quoralctl, whose handlers pass their jobs to another process.
 * Not pure. */
#pragma once

#include <stdatomic.h>

#include "client/quoral.h"

typedef struct {
    /* Both run on the serving thread, unless the worker cannot start. The registration is valid until on_end returns,
     * which is called after the last reply has been sent. */
    void (*on_start)(void *arg, quoral_service_t *service);
    void (*on_end)(void *arg);
    void *arg;        /* also for the handler */
    bool serves_http; /* the handler obeys client_answer_head; otherwise it gets no heads */
    bool is_secured;  /* the worker sets this before on_start */
    /* The host sets this when the other process has died, and then deregisters. The worker hands back its queue, and
     * the requests that arrive until its callers disconnect, for at most CLIENT_WORKER_QUIET_MS. It then closes its
     * socket without answering the jobs that fail, so that pools retry the idempotent ones. */
    atomic_bool is_lost;
    struct serving *serving; /* the worker's own */
} client_serve_host_t;

/* Like quoral_serve. `host` may be NULL. */
bool client_serve_hosted(quoral_client_t *client, const quoral_service_options_t *service,
                         const quoral_worker_options_t *options, quoral_handler_t *handler,
                         client_serve_host_t *host);

/* For a handler whose job is slow: returns whether other requests wait for a handler. Finding that out can take a round
 * trip, so ask again later. */
bool client_serve_has_waiting(const client_serve_host_t *host);

/* Returns the request's head, whose syntax is valid and whose strings are not NULL, or NULL if it has none. */
const quoral_head_t *client_answer_head(const quoral_answer_t *self);
/* Returns whether the caller is a pool, which can take the request back. */
bool client_answer_is_for_pool(const quoral_answer_t *self);

/* A handler may call one of the following, unless it has already failed the request. */

/* Gives the reply a status and headers. The request must have a head. */
void client_answer_respond(quoral_answer_t *self, int status, const quoral_header_t *headers,
                           size_t headers_n);
/* Returns the request to its pool, which sends it again even if it is not idempotent. No byte of it may have reached
 * the other process. */
void client_answer_hand_back(quoral_answer_t *self, const char *why);
/* Fails the request with QUORAL_UNAVAILABLE, and lets its pool retry it if it is idempotent. */
void client_answer_fail_retryable(quoral_answer_t *self, const char *text);
