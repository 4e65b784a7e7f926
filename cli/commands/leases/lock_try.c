#include "cli/commands/leases/lock_try.h"

#include <stdlib.h>

#include "base/text/go_quote.h"
#include "base/xalloc.h"
#include "cli/kv_requests.h"

#define MARKER ".cron"

/* Returns NAME/LEASE and the suffix, for the lock that `key` belongs to. The caller frees it. */
static char *key_of(const char *key, int64_t lease, const char *suffix)
{
    return xasprintf("%.*s/%llx%s", (int)(strrchr(key, '/') - key), key, (unsigned long long)lease,
                     suffix);
}

static Etcdserverpb__PutRequest put_of(const char *key, const char *value, int64_t lease)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = kv_borrow(slice_str(key));
    put.value = kv_borrow(slice_str(value));
    put.lease = lease;
    return put;
}

/* Writes the key if the lock has none, and otherwise reads the oldest. */
static int put_if_free(cli_session_t *session, const char *key, const char *value,
                       ProtobufCMessage **answer_p)
{
    char *prefix = xstrndup(key, (size_t)(strrchr(key, '/') + 1 - key));
    Etcdserverpb__Compare is_free = ETCDSERVERPB__COMPARE__INIT;
    Etcdserverpb__RangeRequest oldest = ETCDSERVERPB__RANGE_REQUEST__INIT;
    is_free.key = oldest.key = kv_borrow(slice_str(prefix));
    is_free.range_end = oldest.range_end = kv_prefix_end(prefix);
    is_free.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE;
    is_free.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION;
    oldest.sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__CREATE;
    oldest.sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__ASCEND;
    oldest.limit = 1;
    Etcdserverpb__PutRequest put = put_of(key, value, session->renewer.id);
    Etcdserverpb__RequestOp success = ETCDSERVERPB__REQUEST_OP__INIT;
    success.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    success.request_put = &put;
    Etcdserverpb__RequestOp failure = kv_range_op(&oldest);
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    txn.n_compare = txn.n_success = txn.n_failure = 1;
    txn.compare = (Etcdserverpb__Compare *[]){&is_free};
    txn.success = (Etcdserverpb__RequestOp *[]){&success};
    txn.failure = (Etcdserverpb__RequestOp *[]){&failure};
    int code = cli_session_call(session, "/etcdserverpb.KV/Txn", &txn.base,
                                &etcdserverpb__txn_response__descriptor, LOCK_LOST, answer_p);
    free(oldest.range_end.data);
    free(prefix);
    return code;
}

/* Returns whether `holder` is NAME/LEASE or its marker, for the lock whose own key is `key`. Any other key under the
 * name, such as one of the lock NAME/db, would make a job skip every run silently. */
static bool is_same_lock(const Mvccpb__KeyValue *holder, const char *key)
{
    char *own = key_of(key, holder->lease, "");
    char *marker = key_of(key, holder->lease, MARKER);
    bool is_same = slice_equal(kv_slice(holder->key), slice_str(own)) ||
                   slice_equal(kv_slice(holder->key), slice_str(marker));
    free(marker);
    free(own);
    return is_same;
}

int lock_try(cli_session_t *session, const char *key, const char *value, bool *is_held_p)
{
    ProtobufCMessage *answer = NULL;
    int code = put_if_free(session, key, value, &answer);
    if (code != EXIT_DONE) {
        return code;
    }
    const Etcdserverpb__TxnResponse *txn = (const void *)answer;
    const Mvccpb__KeyValue *holder = kv_txn_key(txn, 0);
    /* After a failover, the holder may be this call's first attempt. */
    *is_held_p = txn->succeeded || (holder && slice_equal(kv_slice(holder->key), slice_str(key)));
    bool is_cron = flags_bool(&session->cli->flags, "cron");
    if (holder && (holder->lease == 0 || (is_cron && !is_same_lock(holder, key)))) {
        char *quoted = go_quoted(holder->key.data, holder->key.len);
        code = cli_fail(session->cli, EXIT_ERROR,
                        "the key %s blocks the lock and %s: choose a lock name with no "
                        "other keys under it",
                        quoted, holder->lease ? "does not belong to it" : "never expires");
        free(quoted);
    }
    protobuf_c_message_free_unpacked(answer, NULL);
    return code;
}

int lock_keep_busy(cli_session_t *session, const char *key, const char *value, int64_t window_s)
{
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    grant.ttl = window_s;
    ProtobufCMessage *lease = NULL;
    int code = cli_session_call(session, "/etcdserverpb.Lease/LeaseGrant", &grant.base,
                                &etcdserverpb__lease_grant_response__descriptor, LOCK_LOST, &lease);
    if (code != EXIT_DONE) {
        return code;
    }
    int64_t id = ((Etcdserverpb__LeaseGrantResponse *)lease)->id;
    char *marker = key_of(key, id, MARKER);
    Etcdserverpb__PutRequest put = put_of(marker, value, id);
    ProtobufCMessage *answer = NULL;
    code = cli_session_call(session, "/etcdserverpb.KV/Put", &put.base,
                            &etcdserverpb__put_response__descriptor, LOCK_LOST, &answer);
    protobuf_c_message_free_unpacked(answer, NULL);
    protobuf_c_message_free_unpacked(lease, NULL);
    free(marker);
    return code;
}
