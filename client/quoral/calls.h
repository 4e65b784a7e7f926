/* quoral/calls.h: synchronous requests.
 *
 * These functions block until the response arrives or the timeout expires. They always return a result, never NULL, and
 * the caller destroys it. Called from a callback, they fail with QUORAL_FAILED_PRECONDITION. Reads are retried until
 * the timeout; a write that may have been applied is never retried (see quoral_result_may_have_happened). */
#pragma once

#include "client.h"

#ifdef __cplusplus
extern "C" {
#endif

/* Options of a put. Passing NULL is the same as setting all fields to zero. */
typedef struct {
    int64_t lease;       /* lease to attach the key to, or 0 */
    bool previous;       /* return the old key-value pair */
    uint32_t timeout_ms; /* 0 uses the client's default */
} quoral_put_options_t;

/* Options of a get. Passing NULL is the same as setting all fields to zero. */
typedef struct {
    bool prefix;       /* match all keys that start with the key; an empty key matches every key */
    int64_t limit;     /* maximum number of keys to return; 0 means no limit */
    int64_t revision;  /* read at this revision; 0 means the latest */
    bool serializable; /* read from the connected member alone: faster, but possibly stale */
    bool keys_only;    /* omit the values */
    bool count_only;   /* return only quoral_result_count */
    uint32_t timeout_ms; /* 0 uses the client's default */
} quoral_get_options_t;

/* Options of a delete. Passing NULL is the same as setting all fields to zero. */
typedef struct {
    bool prefix;   /* delete all keys that start with the key; an empty key matches every key */
    bool previous; /* return the deleted key-value pairs */
    uint32_t timeout_ms; /* 0 uses the client's default */
} quoral_delete_options_t;

/* Sets `key` to `value`. On success, quoral_result_revision is the revision of the write. */
QUORAL_API QUORAL_MUST_USE quoral_result_t *quoral_put(quoral_client_t *client, quoral_bytes_t key,
                                                       quoral_bytes_t value,
                                                       const quoral_put_options_t *options);

/* Like quoral_put, but the key expires after `ttl_s` seconds (1 to 1,000,000,000), even if this program has exited. By
 * the members' clocks, it is never early, and at most 2 seconds or 5% late. No election, restart or restore extends
 * that. Such keys share leases, so do not revoke theirs. `options` must not have a lease. */
QUORAL_API QUORAL_MUST_USE quoral_result_t *quoral_put_ttl(quoral_client_t *client,
                                                           quoral_bytes_t key, quoral_bytes_t value,
                                                           int64_t ttl_s,
                                                           const quoral_put_options_t *options);

/* Reads a key, or all keys under a prefix. The read is linearizable unless `serializable` is set. A missing key is not
 * an error: the result is OK and quoral_result_size is 0. */
QUORAL_API QUORAL_MUST_USE quoral_result_t *quoral_get(quoral_client_t *client, quoral_bytes_t key,
                                                       const quoral_get_options_t *options);

/* Deletes a key, or all keys under a prefix. quoral_result_count is the number of deleted keys, which may be 0. */
QUORAL_API QUORAL_MUST_USE quoral_result_t *
quoral_delete(quoral_client_t *client, quoral_bytes_t key, const quoral_delete_options_t *options);

/* Calls any unary method. `method` is its gRPC path without the leading slash, such as "etcdserverpb.KV/Compact", and
 * `body` is the serialized protobuf request. Get the response with quoral_result_body. Set `is_read` only if the
 * request is safe to retry. A `timeout_ms` of 0 uses the client's default. */
QUORAL_API QUORAL_MUST_USE quoral_result_t *quoral_call(quoral_client_t *client, const char *method,
                                                        quoral_bytes_t body, bool is_read,
                                                        uint32_t timeout_ms);

/* ---- transactions ---- */

/* A transaction under construction. If all of its conditions hold, the server executes the QUORAL_THEN operations, and
 * otherwise the QUORAL_ELSE operations, atomically.
 *
 * The functions that add to a transaction copy their arguments and report no errors. After an invalid argument,
 * quoral_commit fails with QUORAL_INVALID_ARGUMENT and executes nothing. A transaction is not tied to a client. It has
 * no lock, so do not change it while another thread uses it. */
typedef struct quoral_txn quoral_txn_t;

/* The property of a key that a condition compares. All of them are 0 for a key that does not exist. */
typedef enum {
    QUORAL_IF_VERSION = 0,  /* its version */
    QUORAL_IF_CREATED = 1,  /* its create_revision */
    QUORAL_IF_MODIFIED = 2, /* its mod_revision */
    QUORAL_IF_LEASE = 4     /* its lease id */
} quoral_target_t;

/* The operator of a condition. The key's property is the left operand. */
typedef enum {
    QUORAL_EQUAL = 0,
    QUORAL_GREATER = 1,
    QUORAL_LESS = 2,
    QUORAL_NOT_EQUAL = 3
} quoral_relation_t;

/* The branch of a transaction that an operation belongs to. */
typedef enum { QUORAL_THEN = 2, QUORAL_ELSE = 3 } quoral_branch_t;

/* Returns an empty transaction. Never fails. */
QUORAL_API quoral_txn_t *quoral_txn_new(void);

/* Frees a transaction and sets *self_p to NULL. */
QUORAL_API void quoral_txn_destroy(quoral_txn_t **self_p);

/* Adds a condition that compares `target` of `key` with `number`. To require that a key does not exist, compare its
 * version with 0. */
QUORAL_API void quoral_txn_if(quoral_txn_t *self, quoral_bytes_t key, quoral_target_t target,
                              quoral_relation_t relation, int64_t number);

/* Adds a condition that compares the value of `key` with `value`, byte by byte. It is false if the key does not
 * exist. */
QUORAL_API void quoral_txn_if_value(quoral_txn_t *self, quoral_bytes_t key,
                                    quoral_relation_t relation, quoral_bytes_t value);

/* Appends a put to `branch`. The arguments are those of quoral_put, but `timeout_ms` is ignored. */
QUORAL_API void quoral_txn_put(quoral_txn_t *self, quoral_branch_t branch, quoral_bytes_t key,
                               quoral_bytes_t value, const quoral_put_options_t *options);

/* Like quoral_txn_put, for a key that expires as with quoral_put_ttl. The TTL starts with each commit. */
QUORAL_API void quoral_txn_put_ttl(quoral_txn_t *self, quoral_branch_t branch, quoral_bytes_t key,
                                   quoral_bytes_t value, int64_t ttl_s,
                                   const quoral_put_options_t *options);

/* Appends a get to `branch`. The arguments are those of quoral_get, but `timeout_ms` is ignored. */
QUORAL_API void quoral_txn_get(quoral_txn_t *self, quoral_branch_t branch, quoral_bytes_t key,
                               const quoral_get_options_t *options);

/* Appends a delete to `branch`. The arguments are those of quoral_delete, but `timeout_ms` is ignored. */
QUORAL_API void quoral_txn_delete(quoral_txn_t *self, quoral_branch_t branch, quoral_bytes_t key,
                                  const quoral_delete_options_t *options);

/* Executes a transaction. quoral_result_succeeded reports which branch ran, and quoral_result_response returns the
 * results of its operations. `txn` is not changed and can be committed again. A `timeout_ms` of 0 uses the client's
 * default. */
QUORAL_API QUORAL_MUST_USE quoral_result_t *
quoral_commit(quoral_client_t *client, const quoral_txn_t *txn, uint32_t timeout_ms);

#ifdef __cplusplus
}
#endif
