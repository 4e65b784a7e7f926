/* quoral/async.h: asynchronous requests.
 *
 * Each request in calls.h has an `_async` variant that returns immediately. Its `reply` argument selects where the
 * result is delivered.
 *
 * QUORAL_OK means that the request has started. Exactly one result is then delivered, at the latest when the timeout
 * expires. It is never delivered from within the function, but it may arrive before the function returns. Any other
 * code means that nothing has started and no result will follow; quoral_error gives the reason. The code is
 * QUORAL_RESOURCE_EXHAUSTED if the client has 10,000 outstanding asynchronous requests or 64 MiB of them, or if the
 * queue has 10,000 results that are outstanding or not yet taken. Retry after some results have been consumed.
 *
 * A thread's puts, deletes and transactions are applied in the order in which it starts them. The exception is a write
 * with an unknown outcome, which can be applied after those on a later connection. Results can arrive in any order, and
 * one write can fail while the next succeeds. If a request depends on another, start it after the other's result has
 * arrived. */
#pragma once

#include "calls.h"

#ifdef __cplusplus
extern "C" {
#endif

/* A completion queue, which hands results to the application's own threads. This suits event loops and languages that
 * cannot accept callbacks from foreign threads. Several clients and threads may share one queue. */
typedef struct quoral_queue quoral_queue_t;

/* The destination of a result. Set either `on_result` or `queue`, but not both. The structure is copied. */
typedef struct {
    /* Called on the client's thread, under the rules for callbacks (THREADS in quoral.h). It may start other
     * asynchronous requests. `result` is never NULL, and the application destroys it. */
    void (*on_result)(void *arg, quoral_result_t *result);
    quoral_queue_t *queue; /* holds the result for quoral_queue_next */
    void *arg;             /* returned with the result, and matched by quoral_cancel */
} quoral_reply_t;

/* Starts a quoral_put. Returns QUORAL_INVALID_ARGUMENT if a required argument is NULL. */
QUORAL_API QUORAL_MUST_USE quoral_code_t quoral_put_async(quoral_client_t *client,
                                                          quoral_bytes_t key, quoral_bytes_t value,
                                                          const quoral_put_options_t *options,
                                                          const quoral_reply_t *reply);

/* Starts a quoral_put_ttl. Returns QUORAL_INVALID_ARGUMENT if a required argument is NULL. */
QUORAL_API QUORAL_MUST_USE quoral_code_t quoral_put_ttl_async(quoral_client_t *client,
                                                              quoral_bytes_t key,
                                                              quoral_bytes_t value, int64_t ttl_s,
                                                              const quoral_put_options_t *options,
                                                              const quoral_reply_t *reply);

/* Starts a quoral_get. Returns QUORAL_INVALID_ARGUMENT if a required argument is NULL. */
QUORAL_API QUORAL_MUST_USE quoral_code_t quoral_get_async(quoral_client_t *client,
                                                          quoral_bytes_t key,
                                                          const quoral_get_options_t *options,
                                                          const quoral_reply_t *reply);

/* Starts a quoral_delete. Returns QUORAL_INVALID_ARGUMENT if a required argument is NULL. */
QUORAL_API QUORAL_MUST_USE quoral_code_t quoral_delete_async(quoral_client_t *client,
                                                             quoral_bytes_t key,
                                                             const quoral_delete_options_t *options,
                                                             const quoral_reply_t *reply);

/* Starts a quoral_commit. `txn` may be changed or destroyed as soon as the function returns. Returns
 * QUORAL_INVALID_ARGUMENT if a required argument is NULL. */
QUORAL_API QUORAL_MUST_USE quoral_code_t quoral_commit_async(quoral_client_t *client,
                                                             const quoral_txn_t *txn,
                                                             uint32_t timeout_ms,
                                                             const quoral_reply_t *reply);

/* Starts a quoral_call. Returns QUORAL_INVALID_ARGUMENT if a required argument is NULL. */
QUORAL_API QUORAL_MUST_USE quoral_code_t quoral_call_async(quoral_client_t *client,
                                                           const char *method, quoral_bytes_t body,
                                                           bool is_read, uint32_t timeout_ms,
                                                           const quoral_reply_t *reply);

/* Cancels all outstanding asynchronous requests whose reply has this `arg`. Each still delivers its result, which is
 * QUORAL_CANCELLED unless the response arrived first. A cancelled write may still be applied. */
QUORAL_API void quoral_cancel(quoral_client_t *client, const void *arg);

/* Creates an empty queue. Returns NULL if no file descriptor is available. */
QUORAL_API QUORAL_MUST_USE quoral_queue_t *quoral_queue_new(void);

/* Frees a queue and sets *self_p to NULL. Results that are in the queue, or arrive later, are discarded. To receive all
 * results, destroy the clients first, then drain the queue, then destroy it. */
QUORAL_API void quoral_queue_destroy(quoral_queue_t **self_p);

/* Returns a file descriptor for poll or epoll that is readable while the queue has results. Do not read from it or
 * close it. Returns -1 if `self` is NULL. */
QUORAL_API int quoral_queue_fd(const quoral_queue_t *self);

/* Takes the next result, waiting up to `timeout_ms` for one. It does not wait if `timeout_ms` is 0 or if it is called
 * from a callback. The caller destroys the result. Unless `arg_p` is NULL, *arg_p receives the `arg` of the request's
 * reply. Returns NULL on timeout. Returns NULL if `self` is NULL. */
QUORAL_API QUORAL_MUST_USE quoral_result_t *quoral_queue_next(quoral_queue_t *self,
                                                              uint32_t timeout_ms, void **arg_p);

#ifdef __cplusplus
}
#endif
