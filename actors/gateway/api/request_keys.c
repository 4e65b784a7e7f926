#include "actors/gateway/api/request_keys.h"

typedef enum { TXN_ANY_RANGE, TXN_ANY_KEY, TXN_ANY_WRITE, TXN_ANY_PUT } txn_search_t;

static slice_t slice_of(ProtobufCBinaryData bytes)
{
    return slice(bytes.data, bytes.len);
}

static bool find_in_txn(const Etcdserverpb__TxnRequest *txn, txn_search_t search,
                        mvcc_interval_t *out);

static bool find_in_op(const Etcdserverpb__RequestOp *op, txn_search_t search, mvcc_interval_t *out)
{
    switch (op->request_case) {
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT:
        *out = (mvcc_interval_t){.key = slice_of(op->request_put->key)};
        return search != TXN_ANY_RANGE;
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE:
        out->key = slice_of(op->request_range->key);
        out->range_end = slice_of(op->request_range->range_end);
        return search == TXN_ANY_RANGE ? out->range_end.len > 0 : search == TXN_ANY_KEY;
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE:
        out->key = slice_of(op->request_delete_range->key);
        out->range_end = slice_of(op->request_delete_range->range_end);
        return search == TXN_ANY_RANGE ? out->range_end.len > 0 : search != TXN_ANY_PUT;
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN:
        return find_in_txn(op->request_txn, search, out); /* the decoder has bounded the depth */
    default: return false;
    }
}

static bool find_in_txn(const Etcdserverpb__TxnRequest *txn, txn_search_t search,
                        mvcc_interval_t *out)
{
    for (size_t i = 0; i < txn->n_success + txn->n_failure; i++) {
        bool is_success = i < txn->n_success;
        if (find_in_op(is_success ? txn->success[i] : txn->failure[i - txn->n_success], search,
                       out)) {
            return true;
        }
    }
    for (size_t i = 0; i < txn->n_compare && search <= TXN_ANY_KEY; i++) {
        out->key = slice_of(txn->compare[i]->key);
        out->range_end = slice_of(txn->compare[i]->range_end);
        if (search == TXN_ANY_KEY || out->range_end.len > 0) {
            return true;
        }
    }
    return false;
}

static void set_from_txn(const txn_t *txn, txn_search_t preferred, txn_search_t otherwise,
                         load_key_t *out)
{
    mvcc_interval_t keys = {0};
    if (find_in_txn(txn_request(txn), preferred, &keys) ||
        find_in_txn(txn_request(txn), otherwise, &keys)) {
        load_key_set(out, keys.key, keys.range_end);
    }
}

static void set_prefix(slice_t prefix, load_key_t *out)
{
    load_key_set(out, prefix, slice(NULL, 0));
    out->scope = LOAD_KEY_PREFIX;
}

static void set_from_subscription(slice_t subscription, load_key_t *out)
{
    buf_t key = {0};
    buf_t range_end = {0};
    if (native_subscription_interval(subscription, &key, &range_end) == 0) {
        load_key_set(out, buf_slice(&key), buf_slice(&range_end));
    }
    buf_deinit(&key);
    buf_deinit(&range_end);
}

/* Not inlined, so that gets and puts do not pay for its stack frame. */
__attribute__((noinline)) static bool other_keys(method_t method, const request_t *request,
                                                 load_key_t *out)
{
    out->scope = LOAD_NO_KEY;
    out->len = 0;
    switch (method) {
    case METHOD_DELETE_RANGE:
        load_key_set(out, request->delete_range.key, request->delete_range.range_end);
        return true;
    case METHOD_TXN:
        set_from_txn(request->txn, TXN_ANY_RANGE, TXN_ANY_KEY, out);
        return find_in_txn(txn_request(request->txn), TXN_ANY_WRITE, &(mvcc_interval_t){0});
    case METHOD_NATIVE_RESTORE: set_prefix(request->restore.prefix, out); return true;
    case METHOD_WATCH:
        if (request->watch.type == WATCH_REQUEST_CREATE) {
            load_key_set(out, request->watch.create.key, request->watch.create.range_end);
        }
        break;
    case METHOD_LOCK:
    case METHOD_CAMPAIGN:
    case METHOD_LEADER:
    case METHOD_OBSERVE: set_prefix(request->lock.name, out); break;
    case METHOD_NATIVE_SNAPSHOT: set_from_subscription(request->snapshot.subscription, out); break;
    case METHOD_NATIVE_EVENTS: set_from_subscription(request->events.subscription, out); break;
    default: break;
    }
    return false;
}

bool request_keys(method_t method, const request_t *request, load_key_t *out)
{
    if (method == METHOD_RANGE || method == METHOD_RANGE_STREAM) {
        load_key_set(out, request->range.key, request->range.range_end);
        return false;
    }
    if (method == METHOD_PUT) {
        load_key_set(out, request->put.key, slice(NULL, 0));
        return true;
    }
    return other_keys(method, request, out);
}

void request_written_keys(method_t method, const request_t *request, load_key_t *out)
{
    if (method == METHOD_TXN) {
        set_from_txn(request->txn, TXN_ANY_PUT, TXN_ANY_WRITE, out);
    }
}
