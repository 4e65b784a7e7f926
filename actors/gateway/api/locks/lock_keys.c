#include "actors/gateway/api/locks/lock_keys.h"

#include <assert.h>

enum { DEFAULT_TTL_S = 60 };

bytes_t *lock_keys_prefix(slice_t name)
{
    uint8_t *data = NULL;
    bytes_t *prefix = bytes_alloc(name.len + 1, &data);
    if (name.len) {
        memcpy(data, name.data, name.len);
    }
    data[name.len] = '/';
    return prefix;
}

/* Increments the final '/' to '0'. */
bytes_t *lock_keys_end(slice_t prefix)
{
    assert(prefix.len && prefix.data[prefix.len - 1] == '/');
    uint8_t *data = NULL;
    bytes_t *end = bytes_alloc(prefix.len, &data);
    memcpy(data, prefix.data, prefix.len);
    data[prefix.len - 1]++;
    return end;
}

static Etcdserverpb__RangeRequest by_creation(slice_t prefix, const bytes_t *end)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = lock_keys_binary(prefix);
    range.range_end = lock_keys_binary(bytes_slice(end));
    range.sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__CREATE;
    return range;
}

void lock_keys_read_first(composite_t *self, slice_t prefix, int64_t revision)
{
    bytes_t *end = lock_keys_end(prefix);
    Etcdserverpb__RangeRequest range = by_creation(prefix, end);
    range.sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__ASCEND;
    range.limit = 1;
    range.revision = revision;
    composite_call(self, METHOD_RANGE, &range.base);
    bytes_unref(&end);
}

void lock_keys_read_front(composite_t *self, slice_t prefix)
{
    bytes_t *end = lock_keys_end(prefix);
    Etcdserverpb__RangeRequest range = by_creation(prefix, end);
    range.sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__ASCEND;
    range.limit = LOCK_FRONT_KEYS;
    range.keys_only = true;
    composite_call(self, METHOD_RANGE, &range.base);
    bytes_unref(&end);
}

void lock_keys_read_before(composite_t *self, slice_t prefix, int64_t created, int64_t revision)
{
    bytes_t *end = lock_keys_end(prefix);
    Etcdserverpb__RangeRequest range = by_creation(prefix, end);
    range.sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    range.limit = 2;
    range.max_create_revision = created;
    range.revision = revision;
    composite_call(self, METHOD_RANGE, &range.base);
    bytes_unref(&end);
}

/* ---- transactions ---- */

static Etcdserverpb__RequestOp range_op(Etcdserverpb__RangeRequest *range)
{
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    op.request_range = range;
    return op;
}

static Etcdserverpb__RequestOp put_op(const Etcdserverpb__PutRequest *put)
{
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    op.request_put = (Etcdserverpb__PutRequest *)(uintptr_t)put;
    return op;
}

static Etcdserverpb__Compare created_at(ProtobufCBinaryData key, int64_t revision)
{
    Etcdserverpb__Compare compare = ETCDSERVERPB__COMPARE__INIT;
    compare.key = key;
    compare.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE;
    compare.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION;
    compare.create_revision = revision;
    return compare;
}

void lock_keys_read_listed(composite_t *self, const front_key_t *keys, size_t count)
{
    Etcdserverpb__RangeRequest ranges[LOCK_FRONT_READS + 1];
    Etcdserverpb__RequestOp ops[LOCK_FRONT_READS + 1];
    Etcdserverpb__RequestOp *pointers[LOCK_FRONT_READS + 1];
    assert(count <= LOCK_FRONT_READS + 1);
    for (size_t i = 0; i < count; i++) {
        etcdserverpb__range_request__init(&ranges[i]);
        ranges[i].key = lock_keys_binary(bytes_slice(keys[i].key));
        ops[i] = range_op(&ranges[i]);
        pointers[i] = &ops[i];
    }
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    txn.success = pointers;
    txn.n_success = count;
    composite_call(self, METHOD_TXN, &txn.base);
}

/* Even a range with a limit counts its keys, which walks up to two blocks of them (store/mvcc/write/mvcc_blocks.h). It
 * is therefore skipped if the likely key exists. */
void lock_keys_create(composite_t *self, slice_t prefix, const Etcdserverpb__PutRequest *put,
                      slice_t likely)
{
    bytes_t *end = lock_keys_end(prefix);
    Etcdserverpb__Compare is_new = created_at(put->key, 0);
    Etcdserverpb__RangeRequest keys = ETCDSERVERPB__RANGE_REQUEST__INIT;
    keys.key = lock_keys_binary(prefix);
    keys.range_end = lock_keys_binary(bytes_slice(end));
    keys.limit = 2;
    Etcdserverpb__RangeRequest own = ETCDSERVERPB__RANGE_REQUEST__INIT;
    own.key = put->key;
    Etcdserverpb__RequestOp make = put_op(put);
    Etcdserverpb__RequestOp read_keys = range_op(&keys);
    Etcdserverpb__RequestOp read_own = range_op(&own);
    Etcdserverpb__Compare is_missing = created_at(lock_keys_binary(likely), 0);
    Etcdserverpb__TxnRequest unless_likely = ETCDSERVERPB__TXN_REQUEST__INIT;
    unless_likely.compare = (Etcdserverpb__Compare *[]){&is_missing};
    unless_likely.n_compare = 1;
    unless_likely.success = (Etcdserverpb__RequestOp *[]){&read_keys};
    unless_likely.n_success = 1;
    Etcdserverpb__RequestOp nested = ETCDSERVERPB__REQUEST_OP__INIT;
    nested.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN;
    nested.request_txn = &unless_likely;
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    txn.compare = (Etcdserverpb__Compare *[]){&is_new};
    txn.n_compare = 1;
    txn.success = (Etcdserverpb__RequestOp *[]){&make, likely.len ? &nested : &read_keys};
    txn.n_success = 2;
    txn.failure = (Etcdserverpb__RequestOp *[]){&read_own};
    txn.n_failure = 1;
    composite_call(self, METHOD_TXN, &txn.base);
    bytes_unref(&end);
}

bool lock_keys_has_others(const Etcdserverpb__TxnResponse *created)
{
    const Etcdserverpb__ResponseOp *read = created->responses[1];
    if (read->response_case == ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_TXN) {
        if (!read->response_txn->succeeded) {
            return true;
        }
        read = read->response_txn->responses[0];
    }
    return read->response_range->n_kvs > 1;
}

static void call_guarded(composite_t *self, Etcdserverpb__RequestOp *op, ProtobufCBinaryData key,
                         int64_t created, int64_t written)
{
    Etcdserverpb__Compare is_same = created_at(key, created);
    Etcdserverpb__Compare is_ours = ETCDSERVERPB__COMPARE__INIT;
    is_ours.key = key;
    is_ours.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    is_ours.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
    is_ours.mod_revision = written;
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    txn.compare = (Etcdserverpb__Compare *[]){&is_same, &is_ours};
    txn.n_compare = written ? 2 : 1;
    txn.success = &op;
    txn.n_success = 1;
    composite_call(self, METHOD_TXN, &txn.base);
}

void lock_keys_put(composite_t *self, const Etcdserverpb__PutRequest *put, int64_t created,
                   int64_t written)
{
    Etcdserverpb__RequestOp op = put_op(put);
    call_guarded(self, &op, put->key, created, written);
}

void lock_keys_delete(composite_t *self, slice_t key, int64_t created, int64_t written)
{
    Etcdserverpb__DeleteRangeRequest deletion = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    deletion.key = lock_keys_binary(key);
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
    op.request_delete_range = &deletion;
    call_guarded(self, &op, deletion.key, created, written);
}

void lock_keys_grant(composite_t *self)
{
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    grant.ttl = DEFAULT_TTL_S;
    composite_call(self, METHOD_LEASE_GRANT, &grant.base);
}

/* ---- watches ---- */

void lock_keys_watch(composite_t *self, slice_t key, slice_t range_end, int64_t start_revision,
                     bool only_deletions)
{
    Etcdserverpb__WatchCreateRequest__FilterType no_puts =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NOPUT;
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    create.key = lock_keys_binary(key);
    create.range_end = lock_keys_binary(range_end);
    create.start_revision = start_revision;
    create.filters = &no_puts;
    create.n_filters = only_deletions;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    composite_send(self, &request.base);
}

void lock_keys_append(buf_t *out, uint32_t field, const Mvccpb__KeyValue *kv)
{
    size_t len = mvccpb__key_value__get_packed_size(kv);
    buf_field_header(out, field, len);
    mvccpb__key_value__pack(kv, buf_reserve(out, len));
    buf_advance(out, len);
}
