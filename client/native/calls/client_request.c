#include "client/native/calls/client_request.h"

#include <stdlib.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"

_Static_assert(PB_RANGE_REQUEST_KEY == PB_DELETE_RANGE_REQUEST_KEY &&
                   PB_RANGE_REQUEST_RANGE_END == PB_DELETE_RANGE_REQUEST_RANGE_END,
               "one code path serves these messages");

/* Everything that begins with the key, as the API spells it: an end that is the next key which does not. */
static void put_range(buf_t *out, slice_t key)
{
    size_t len = key.len;
    while (len > 0 && key.data[len - 1] == UINT8_MAX) {
        len--;
    }
    buf_field_bytes(out, PB_RANGE_REQUEST_KEY, key.len > 0 ? key : slice("", 1));
    if (len == 0) {
        buf_field_bytes(out, PB_RANGE_REQUEST_RANGE_END, slice("", 1)); /* no end */
        return;
    }
    buf_field_header(out, PB_RANGE_REQUEST_RANGE_END, len);
    buf_append(out, key.data, len);
    out->data[out->len - 1]++;
}

static void put_keys(buf_t *out, quoral_bytes_t key, bool prefix)
{
    if (prefix) {
        put_range(out, slice_of(key));
    } else {
        buf_field_bytes(out, PB_RANGE_REQUEST_KEY, slice_of(key));
    }
}

void client_request_put(buf_t *out, quoral_bytes_t key, quoral_bytes_t value,
                        const quoral_put_options_t *options)
{
    enum { FIELDS_BYTES = 40 };
    buf_reserve(out, key.len + value.len + FIELDS_BYTES); /* at once, so that nothing is moved */
    buf_field_bytes(out, PB_PUT_REQUEST_KEY, slice_of(key));
    buf_field_bytes(out, PB_PUT_REQUEST_VALUE, slice_of(value));
    if (options) {
        buf_field_u64(out, PB_PUT_REQUEST_LEASE, (uint64_t)options->lease);
        buf_field_u64(out, PB_PUT_REQUEST_PREV_KV, options->previous);
    }
}

const char *client_request_ttl_error(int64_t ttl_s, const quoral_put_options_t *options)
{
    enum { TTL_MAX_S = 1000000000 }; /* rejects a Unix time that was passed by mistake */
    if (ttl_s < 1 || ttl_s > TTL_MAX_S) {
        return "quoral: ttl_s must be between 1 and 1000000000";
    }
    return options && options->lease ? "quoral: a put takes either a lease or a TTL, not both"
                                     : NULL;
}

void client_request_lease_slot(buf_t *out)
{
    buf_field_u64(out, PB_PUT_REQUEST_LEASE, UINT64_MAX);
}

void client_request_get(buf_t *out, quoral_bytes_t key, const quoral_get_options_t *options)
{
    put_keys(out, key, options && options->prefix);
    if (options) {
        buf_field_u64(out, PB_RANGE_REQUEST_LIMIT, (uint64_t)options->limit);
        buf_field_u64(out, PB_RANGE_REQUEST_REVISION, (uint64_t)options->revision);
        buf_field_u64(out, PB_RANGE_REQUEST_SERIALIZABLE, options->serializable);
        buf_field_u64(out, PB_RANGE_REQUEST_KEYS_ONLY, options->keys_only);
        buf_field_u64(out, PB_RANGE_REQUEST_COUNT_ONLY, options->count_only);
    }
}

void client_request_delete(buf_t *out, quoral_bytes_t key, const quoral_delete_options_t *options)
{
    put_keys(out, key, options && options->prefix);
    buf_field_u64(out, PB_DELETE_RANGE_REQUEST_PREV_KV, options && options->previous);
}

/* ---- transactions ---- */

struct quoral_txn {
    buf_t request;
    client_lease_slot_t *slots;
    size_t slots_n;
    size_t slots_capacity;
    const char *error; /* the first argument that could not be used; NULL: none */
};

quoral_txn_t *quoral_txn_new(void)
{
    return xcalloc(1, sizeof(quoral_txn_t));
}

void quoral_txn_destroy(quoral_txn_t **self_p)
{
    if (self_p && *self_p) {
        buf_deinit(&(*self_p)->request);
        free((*self_p)->slots);
        free(*self_p);
        *self_p = NULL;
    }
}

slice_t client_request_txn(const quoral_txn_t *txn)
{
    return buf_slice(&txn->request);
}

const client_lease_slot_t *client_request_txn_slots(const quoral_txn_t *txn, size_t *count)
{
    *count = txn->slots_n;
    return txn->slots;
}

const char *client_request_txn_error(const quoral_txn_t *txn)
{
    return txn ? txn->error : "quoral: the transaction is NULL";
}

/* Whether there is a transaction that goes on. A condition or an operation that is left out would make another one of
 * it, so the first wrong argument is kept, and the whole is refused when it is committed. */
static bool accepts(quoral_txn_t *self, bool is_usable, const char *error)
{
    if (self && !self->error && !is_usable) {
        self->error = error;
    }
    return self && !self->error;
}

static bool accepts_bytes(quoral_txn_t *self, quoral_bytes_t key, quoral_bytes_t value)
{
    return accepts(self, !is_missing(key) && !is_missing(value),
                   "quoral: a key or value in the transaction is NULL but has a nonzero length");
}

static bool accepts_branch(quoral_txn_t *self, quoral_branch_t branch)
{
    return accepts(
        self, branch == QUORAL_THEN || branch == QUORAL_ELSE,
        "quoral: an operation in the transaction is in neither the THEN nor the ELSE branch");
}

static bool accepts_condition(quoral_txn_t *self, quoral_target_t target,
                              quoral_relation_t relation)
{
    bool is_target = target == QUORAL_IF_VERSION || target == QUORAL_IF_CREATED ||
                     target == QUORAL_IF_MODIFIED || target == QUORAL_IF_LEASE;
    return accepts(self, is_target && (unsigned)relation <= QUORAL_NOT_EQUAL,
                   "quoral: a condition in the transaction is invalid");
}

_Static_assert(PB_COMPARE_VERSION + QUORAL_IF_CREATED == PB_COMPARE_CREATE_REVISION &&
                   PB_COMPARE_VERSION + QUORAL_IF_MODIFIED == PB_COMPARE_MOD_REVISION &&
                   PB_COMPARE_VERSION + QUORAL_IF_LEASE == PB_COMPARE_LEASE,
               "a target is the offset of its operand's field");
_Static_assert((int)QUORAL_THEN == PB_TXN_REQUEST_SUCCESS &&
                   (int)QUORAL_ELSE == PB_TXN_REQUEST_FAILURE,
               "a branch is the number of its field");

/* Starts a Compare message. The caller appends the operand in the target's own field. */
static void begin_compare(buf_t *out, quoral_bytes_t key, int target, quoral_relation_t relation)
{
    buf_field_u64(out, PB_COMPARE_RESULT, (uint64_t)relation);
    buf_field_u64(out, PB_COMPARE_TARGET, (uint64_t)target);
    buf_field_bytes(out, PB_COMPARE_KEY, slice_of(key));
}

static void add_compare(quoral_txn_t *self, buf_t *compare)
{
    buf_field_bytes(&self->request, PB_TXN_REQUEST_COMPARE, buf_slice(compare));
    buf_deinit(compare);
}

void quoral_txn_if(quoral_txn_t *self, quoral_bytes_t key, quoral_target_t target,
                   quoral_relation_t relation, int64_t number)
{
    if (!accepts_bytes(self, key, quoral_str("")) || !accepts_condition(self, target, relation)) {
        return;
    }
    buf_t compare = {0};
    begin_compare(&compare, key, (int)target, relation);
    buf_varint(&compare, (uint64_t)((PB_COMPARE_VERSION + (int)target) << 3 |
                                    WIRE_VARINT)); /* also when it is zero */
    buf_varint(&compare, (uint64_t)number);
    add_compare(self, &compare);
}

void quoral_txn_if_value(quoral_txn_t *self, quoral_bytes_t key, quoral_relation_t relation,
                         quoral_bytes_t value)
{
    enum { TARGET_VALUE = 3 };
    if (!accepts_bytes(self, key, value) || !accepts_condition(self, QUORAL_IF_VERSION, relation)) {
        return;
    }
    buf_t compare = {0};
    begin_compare(&compare, key, TARGET_VALUE, relation);
    buf_field_bytes(&compare, PB_COMPARE_VALUE, slice_of(value));
    add_compare(self, &compare);
}

/* RequestOp: range = 1, put = 2, delete = 3. */
static void add_operation(quoral_txn_t *self, quoral_branch_t branch, uint32_t kind, buf_t *request)
{
    buf_t operation = {0};
    buf_field_bytes(&operation, kind, buf_slice(request));
    buf_field_bytes(&self->request, (uint32_t)branch, buf_slice(&operation));
    buf_deinit(&operation);
    buf_deinit(request);
}

void quoral_txn_put(quoral_txn_t *self, quoral_branch_t branch, quoral_bytes_t key,
                    quoral_bytes_t value, const quoral_put_options_t *options)
{
    if (accepts_bytes(self, key, value) && accepts_branch(self, branch)) {
        buf_t request = {0};
        client_request_put(&request, key, value, options);
        add_operation(self, branch, PB_REQUEST_OP_REQUEST_PUT, &request);
    }
}

void quoral_txn_put_ttl(quoral_txn_t *self, quoral_branch_t branch, quoral_bytes_t key,
                        quoral_bytes_t value, int64_t ttl_s, const quoral_put_options_t *options)
{
    const char *error = client_request_ttl_error(ttl_s, options);
    if (accepts_bytes(self, key, value) && accepts_branch(self, branch) &&
        accepts(self, !error, error)) {
        buf_t request = {0};
        client_request_put(&request, key, value, options);
        client_request_lease_slot(&request);
        add_operation(self, branch, PB_REQUEST_OP_REQUEST_PUT, &request);
        self->slots =
            xgrow(self->slots, &self->slots_capacity, self->slots_n + 1, sizeof *self->slots);
        self->slots[self->slots_n++] = (client_lease_slot_t){self->request.len, ttl_s};
    }
}

void quoral_txn_get(quoral_txn_t *self, quoral_branch_t branch, quoral_bytes_t key,
                    const quoral_get_options_t *options)
{
    if (accepts_bytes(self, key, quoral_str("")) && accepts_branch(self, branch)) {
        buf_t request = {0};
        client_request_get(&request, key, options);
        add_operation(self, branch, PB_REQUEST_OP_REQUEST_RANGE, &request);
    }
}

void quoral_txn_delete(quoral_txn_t *self, quoral_branch_t branch, quoral_bytes_t key,
                       const quoral_delete_options_t *options)
{
    if (accepts_bytes(self, key, quoral_str("")) && accepts_branch(self, branch)) {
        buf_t request = {0};
        client_request_delete(&request, key, options);
        add_operation(self, branch, PB_REQUEST_OP_REQUEST_DELETE_RANGE, &request);
    }
}
