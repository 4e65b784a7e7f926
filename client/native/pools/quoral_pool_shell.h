/* quoral_pool_shell: what quoralctl needs from a pool beyond quoral/pool.h. */
#pragma once

#include "client/quoral.h"

/* Ends the log line about a ready worker that a pool has never reached. */
#define CLIENT_POOL_ADDRESS_HINT                                                                   \
    "If callers need another address, set QUORAL_WORKER_ADDRESS for the worker"

/* Like quoral_pool_new, but uses only the instance with this name, even if it is not ready or has weight 0. `instance`
 * must outlive the pool. With NULL, the pool is an ordinary one. */
quoral_pool_t *client_pool_for_instance(quoral_client_t *client, const char *name,
                                        const char *instance, const quoral_pool_options_t *given);
/* Creates a pool for `service run`, whose program cannot set options. It follows each worker's window, and fails while
 * it is denied. The caller must limit the total bytes of its requests. */
quoral_pool_t *client_pool_for_bridge(quoral_client_t *client, const char *name);
/* Like quoral_pool_send, but waiting requests are ordered by `turn`, lowest first. It must be positive, and all
 * requests of the pool need one. */
quoral_code_t client_pool_send_in_turn(quoral_pool_t *self, const quoral_bytes_t *frames,
                                       size_t frames_n, uint32_t timeout_ms, uint64_t turn,
                                       void *tag);
/* Withdraws the request of quoral_pool_send with this tag, as client_pool_cancel does. It still has one result. */
void client_pool_withdraw(quoral_pool_t *self, const void *tag);
/* Returns why the next request has been queued for `wait_us`, which the caller frees, or NULL if it has not. */
char *client_pool_explain_wait(quoral_pool_t *self, uint64_t wait_us);
/* Gives each request its whole timeout again when it is sent to a worker. This is for a caller that waits for workers
 * indefinitely, whose job could otherwise start just before its deadline. */
void client_pool_restart_timeouts(quoral_pool_t *self);
