/* quoral/calls.h: calls that wait for their answer; the result is never NULL. */
#pragma once

#include "client.h"

#ifdef __cplusplus
extern "C" {
#endif

typedef struct {
    int64_t lease;       /* 0: none */
    bool previous;       /* the answer has what was there */
    uint32_t timeout_ms; /* 0: the client's */
} quoral_put_options_t;

typedef struct {
    bool prefix; /* all keys that begin so; an empty key then means all */
    int64_t limit;
    int64_t revision;  /* as of then; 0: the newest */
    bool serializable; /* of the member alone: fast, and possibly old */
    bool keys_only;
    bool count_only;
    uint32_t timeout_ms;
} quoral_get_options_t;

typedef struct {
    bool prefix;
    bool previous;
    uint32_t timeout_ms;
} quoral_delete_options_t;

/* Options may be NULL: all zero. */
QUORAL_API QUORAL_MUST_USE quoral_result_t *quoral_put(quoral_client_t *client, quoral_bytes_t key,
                                                       quoral_bytes_t value,
                                                       const quoral_put_options_t *options);
QUORAL_API QUORAL_MUST_USE quoral_result_t *quoral_get(quoral_client_t *client, quoral_bytes_t key,
                                                       const quoral_get_options_t *options);
QUORAL_API QUORAL_MUST_USE quoral_result_t *
quoral_delete(quoral_client_t *client, quoral_bytes_t key, const quoral_delete_options_t *options);

/* Any method that answers with one message, by its gRPC path without the slash in front. With `is_read` it may be sent
 * more than once. */
QUORAL_API QUORAL_MUST_USE quoral_result_t *quoral_call(quoral_client_t *client, const char *method,
                                                        quoral_bytes_t body, bool is_read,
                                                        uint32_t timeout_ms);

/* ---- transactions: if all conditions hold, then the one list of operations, else the other ---- */

typedef struct quoral_txn quoral_txn_t;

typedef enum {
    QUORAL_IF_VERSION = 0,
    QUORAL_IF_CREATED = 1,
    QUORAL_IF_MODIFIED = 2,
    QUORAL_IF_LEASE = 4
} quoral_target_t;
typedef enum {
    QUORAL_EQUAL = 0,
    QUORAL_GREATER = 1,
    QUORAL_LESS = 2,
    QUORAL_NOT_EQUAL = 3
} quoral_relation_t;
typedef enum { QUORAL_THEN = 2, QUORAL_ELSE = 3 } quoral_branch_t;

QUORAL_API quoral_txn_t *quoral_txn_new(void);
QUORAL_API void quoral_txn_destroy(quoral_txn_t **self_p);
/* Once one of these had a wrong argument, committing fails: nothing is carried out in part. */
/* A key that does not exist has version 0. */
QUORAL_API void quoral_txn_if(quoral_txn_t *self, quoral_bytes_t key, quoral_target_t target,
                              quoral_relation_t relation, int64_t number);
QUORAL_API void quoral_txn_if_value(quoral_txn_t *self, quoral_bytes_t key,
                                    quoral_relation_t relation, quoral_bytes_t value);
QUORAL_API void quoral_txn_put(quoral_txn_t *self, quoral_branch_t branch, quoral_bytes_t key,
                               quoral_bytes_t value, const quoral_put_options_t *options);
QUORAL_API void quoral_txn_get(quoral_txn_t *self, quoral_branch_t branch, quoral_bytes_t key,
                               const quoral_get_options_t *options);
QUORAL_API void quoral_txn_delete(quoral_txn_t *self, quoral_branch_t branch, quoral_bytes_t key,
                                  const quoral_delete_options_t *options);
/* May be committed again: it stays as it is. */
QUORAL_API QUORAL_MUST_USE quoral_result_t *
quoral_commit(quoral_client_t *client, const quoral_txn_t *txn, uint32_t timeout_ms);

#ifdef __cplusplus
}
#endif
