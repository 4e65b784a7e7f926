/* quoral/async.h: calls that do not wait, many at a time, without a thread for each.
 *
 * Each function of calls.h has one that returns at once, and says where the result is to go.
 *
 * QUORAL_OK: the call has begun, and exactly one result will come, whatever happens, at the latest when its time is
 * over. Never from within the function itself, though perhaps before it has returned. Anything else: nothing has begun,
 * nothing will come, and quoral_error says why. That is QUORAL_RESOURCE_EXHAUSTED when the client has 10,000 such calls
 * without a result, or requests of 64 MiB among them, or the queue has 10,000 that are not taken: go on when results
 * have come.
 *
 * Writes of a thread are sent in the order in which it begins them. Results come in that of the answers, which is any,
 * and one write may fail where the next succeeds: what has to follow another call is begun when that has its result. */
#pragma once

#include "calls.h"

#ifdef __cplusplus
extern "C" {
#endif

typedef struct quoral_queue quoral_queue_t;

/* Either `on_result` or `queue`, and `arg` as the program likes. */
typedef struct {
    /* On the client's thread, with the rules for callbacks (THREADS in quoral.h); it may begin other calls. The result,
     * which is never NULL, is the program's. */
    void (*on_result)(void *arg, quoral_result_t *result);
    /* There it waits for quoral_queue_next. */
    quoral_queue_t *queue;
    void *arg;
} quoral_reply_t;

/* Of NULL: QUORAL_INVALID_ARGUMENT. */
QUORAL_API QUORAL_MUST_USE quoral_code_t quoral_put_async(quoral_client_t *client,
                                                          quoral_bytes_t key, quoral_bytes_t value,
                                                          const quoral_put_options_t *options,
                                                          const quoral_reply_t *reply);
/* Of NULL: QUORAL_INVALID_ARGUMENT. */
QUORAL_API QUORAL_MUST_USE quoral_code_t quoral_get_async(quoral_client_t *client,
                                                          quoral_bytes_t key,
                                                          const quoral_get_options_t *options,
                                                          const quoral_reply_t *reply);
/* Of NULL: QUORAL_INVALID_ARGUMENT. */
QUORAL_API QUORAL_MUST_USE quoral_code_t quoral_delete_async(quoral_client_t *client,
                                                             quoral_bytes_t key,
                                                             const quoral_delete_options_t *options,
                                                             const quoral_reply_t *reply);
/* Of NULL: QUORAL_INVALID_ARGUMENT. The transaction may be changed or destroyed at once. */
QUORAL_API QUORAL_MUST_USE quoral_code_t quoral_commit_async(quoral_client_t *client,
                                                             const quoral_txn_t *txn,
                                                             uint32_t timeout_ms,
                                                             const quoral_reply_t *reply);
/* Of NULL: QUORAL_INVALID_ARGUMENT. */
QUORAL_API QUORAL_MUST_USE quoral_code_t quoral_call_async(quoral_client_t *client,
                                                           const char *method, quoral_bytes_t body,
                                                           bool is_read, uint32_t timeout_ms,
                                                           const quoral_reply_t *reply);
/* Gives up all calls that were begun with this `arg`. Their results come all the same: QUORAL_CANCELLED, unless the
 * answer was faster. */
QUORAL_API void quoral_cancel(quoral_client_t *client, const void *arg);

/* Results for threads of the program: for its own event loop, and for languages that take no calls from foreign
 * threads. It belongs to no client; several may use it. NULL: there are no more descriptors. */
QUORAL_API QUORAL_MUST_USE quoral_queue_t *quoral_queue_new(void);
/* Throws away the results that are in it or still to come; so whoever needs them all destroys the clients first, then
 * takes them, then destroys the queue. */
QUORAL_API void quoral_queue_destroy(quoral_queue_t **self_p);
/* Readable while there are results, for poll, epoll and the like. It is not to be read or closed. Of NULL: -1. */
QUORAL_API int quoral_queue_fd(const quoral_queue_t *self);
/* The next result, which is the caller's, and its `arg`, unless arg_p is NULL. NULL: none has come in that time. With
 * 0, and in a callback, it does not wait. Of NULL: NULL. */
QUORAL_API QUORAL_MUST_USE quoral_result_t *quoral_queue_next(quoral_queue_t *self,
                                                              uint32_t timeout_ms, void **arg_p);

#ifdef __cplusplus
}
#endif
