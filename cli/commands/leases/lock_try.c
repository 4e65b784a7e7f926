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

/* Returns whether `holder` is NAME/LEASE and the suffix, for the lock whose own key is `key`. */
static bool is_key_of_lock(const Mvccpb__KeyValue *holder, const char *key, const char *suffix)
{
    char *expected = key_of(key, holder->lease, suffix);
    bool is_same = slice_equal(kv_slice(holder->key), slice_str(expected));
    free(expected);
    return is_same;
}

static int refuse_name(cli_t *cli, const Mvccpb__KeyValue *holder)
{
    char *quoted = go_quoted(holder->key.data, holder->key.len);
    int code = cli_fail(cli, EXIT_ERROR,
                        "the key %s blocks the lock and %s: choose a lock name with no "
                        "other keys under it",
                        quoted, holder->lease ? "does not belong to it" : "never expires");
    free(quoted);
    return code;
}

/* Sets *holder_p to the key that blocks the lock, or to NULL if the session holds it. That key is part of *answer_p,
 * which the caller frees. */
static int try_once(cli_session_t *session, const char *key, const char *value,
                    ProtobufCMessage **answer_p, const Mvccpb__KeyValue **holder_p)
{
    int code = put_if_free(session, key, value, answer_p);
    const Etcdserverpb__TxnResponse *txn = (const void *)*answer_p;
    if (code != EXIT_DONE || txn->succeeded) {
        return code;
    }
    const Mvccpb__KeyValue *holder = kv_txn_key(txn, 0);
    if (!holder) {
        return cli_fail(session->cli, EXIT_ERROR, "the server did not report the lock's holder");
    }
    /* After a failover, the holder may be this call's first attempt. */
    *holder_p = slice_equal(kv_slice(holder->key), slice_str(key)) ? NULL : holder;
    return holder->lease == 0 ? refuse_name(session->cli, holder) : EXIT_DONE;
}

int lock_try(cli_session_t *session, const char *key, const char *value, bool *is_held_p)
{
    ProtobufCMessage *answer = NULL;
    const Mvccpb__KeyValue *holder = NULL;
    int code = try_once(session, key, value, &answer, &holder);
    *is_held_p = code == EXIT_DONE && !holder;
    protobuf_c_message_free_unpacked(answer, NULL);
    return code;
}

/* ---- cron jobs ---- */

static int put_marker(cli_session_t *session, const char *key, const char *value, int64_t ttl_s)
{
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    grant.ttl = ttl_s;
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

static int delete_key(cli_session_t *session, ProtobufCBinaryData key)
{
    Etcdserverpb__DeleteRangeRequest request = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    request.key = key;
    ProtobufCMessage *answer = NULL;
    int code =
        cli_session_call(session, "/etcdserverpb.KV/DeleteRange", &request.base,
                         &etcdserverpb__delete_range_response__descriptor, LOCK_LOST, &answer);
    protobuf_c_message_free_unpacked(answer, NULL);
    return code;
}

/* Deals with the key that blocks a run. Sets *is_repeat_p if the run is to be skipped. */
static int handle_holder(cli_session_t *session, const char *key, cron_run_t run,
                         const Mvccpb__KeyValue *holder, bool *is_repeat_p)
{
    bool is_marker = is_key_of_lock(holder, key, MARKER);
    /* Any other key under the name, such as one of the lock NAME/db, would make a job skip every run silently. */
    if (!is_marker && !is_key_of_lock(holder, key, "")) {
        return refuse_name(session->cli, holder);
    }
    *is_repeat_p = cron_rule_is_repeat(run, kv_slice(holder->value));
    if (*is_repeat_p) {
        return EXIT_DONE;
    }
    /* A marker outlives its use, because a restart or an election extends its lease. */
    return is_marker
               ? delete_key(session, holder->key)
               : cli_fail(session->cli, EXIT_LOCK_BUSY,
                          "the job was not started, because an earlier run still holds the lock");
}

int lock_try_cron(cli_session_t *session, const char *key, const char *value, cron_run_t run,
                  bool *is_held_p)
{
    char *dated = cron_rule_value(run, value);
    bool is_repeat = false;
    int code = EXIT_DONE;
    *is_held_p = false;
    while (code == EXIT_DONE && !*is_held_p && !is_repeat) {
        ProtobufCMessage *answer = NULL;
        const Mvccpb__KeyValue *holder = NULL;
        code = try_once(session, key, dated, &answer, &holder);
        *is_held_p = code == EXIT_DONE && !holder;
        if (code == EXIT_DONE) {
            code = holder ? handle_holder(session, key, run, holder, &is_repeat)
                          : put_marker(session, key, dated, cron_rule_keep_s(run));
        }
        protobuf_c_message_free_unpacked(answer, NULL);
    }
    free(dated);
    return code;
}
