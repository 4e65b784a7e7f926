/* api, Txn: every reason to refuse one, in etcd's order; which ones are proposed; and what those that
 * only read answer. */
#include <etcd/raft_internal.pb-c.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/buf.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "store/kv/kv_budget.h"
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

typedef Etcdserverpb__RequestOp op_t;
typedef Etcdserverpb__Compare compare_t;
typedef Etcdserverpb__TxnRequest txn_request_t;

enum { POOL = 1024 };

/* Requests are built from pools, so that tests read like the requests they make. */
static op_t ops[POOL];
static Etcdserverpb__RangeRequest ranges[POOL];
static Etcdserverpb__PutRequest put_requests[POOL];
static Etcdserverpb__DeleteRangeRequest deletes[POOL];
static txn_request_t txns[POOL];
static op_t *lists[POOL];
static size_t used_ops, used_ranges, used_puts, used_deletes, used_txns, used_lists;

static int setup(void **state)
{
    used_ops = used_ranges = used_puts = used_deletes = used_txns = used_lists = 0;
    *state = api_rig_new_ready();
    return 0;
}

static int teardown(void **state)
{
    api_rig_free((api_rig_t **)state);
    return 0;
}

static op_t *new_op(Etcdserverpb__RequestOp__RequestCase kind)
{
    assert_true(used_ops < POOL);
    op_t *op = &ops[used_ops++];
    etcdserverpb__request_op__init(op);
    op->request_case = kind;
    return op;
}

static op_t *put(const char *key)
{
    op_t *op = new_op(ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT);
    op->request_put = &put_requests[used_puts++];
    etcdserverpb__put_request__init(op->request_put);
    op->request_put->key = rig_text(key);
    return op;
}

static ProtobufCBinaryData end_of(const char *end)
{
    if (!end) {
        return (ProtobufCBinaryData){0};
    }
    return (ProtobufCBinaryData){.data = (uint8_t *)(uintptr_t)end,
                                 .len = end[0] ? strlen(end) : 1};
}

static op_t *erase(const char *key, const char *end)
{
    op_t *op = new_op(ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE);
    op->request_delete_range = &deletes[used_deletes++];
    etcdserverpb__delete_range_request__init(op->request_delete_range);
    op->request_delete_range->key = rig_text(key);
    op->request_delete_range->range_end = end_of(end);
    return op;
}

static op_t *range(const char *key, const char *end)
{
    op_t *op = new_op(ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE);
    op->request_range = &ranges[used_ranges++];
    etcdserverpb__range_request__init(op->request_range);
    op->request_range->key = rig_text(key);
    op->request_range->range_end = end_of(end);
    return op;
}

/* Lists end with NULL. */
static size_t list(op_t ***out, op_t **items)
{
    size_t count = 0;
    *out = &lists[used_lists];
    while (items[count]) {
        lists[used_lists++] = items[count++];
    }
    return count;
}

static txn_request_t *txn(op_t **success, op_t **failure)
{
    txn_request_t *self = &txns[used_txns++];
    etcdserverpb__txn_request__init(self);
    self->n_success = list(&self->success, success);
    self->n_failure = list(&self->failure, failure);
    return self;
}

static op_t *nested(txn_request_t *inner)
{
    op_t *op = new_op(ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN);
    op->request_txn = inner;
    return op;
}

#define LIST(...) ((op_t *[]){__VA_ARGS__, NULL})
#define NOTHING   ((op_t *[]){NULL})

static uint64_t run(api_rig_t *rig, const txn_request_t *request)
{
    return api_rig_unary(rig, METHOD_TXN, request);
}

static void expect_refused(api_rig_t *rig, const txn_request_t *request, api_error_t error)
{
    api_rig_expect_error(rig, run(rig, request), error);
    core_test_expect_nothing(&rig->core);
}

static void expect_proposed(api_rig_t *rig, const txn_request_t *request)
{
    uint64_t call = run(rig, request);
    api_rig_expect_open(rig, call);
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    msg_free(&msg);
    api_call_cancel(rig->api, call);
}

/* ---- refused ---- */

FIXTURE(setup, teardown)

TEST(operations_are_checked_like_requests)
{
    api_rig_t *rig = *state;
    op_t *valued = put("k");
    valued->request_put->ignore_value = true;
    valued->request_put->value = rig_text("v");
    op_t *leased = put("k");
    leased->request_put->ignore_lease = true;
    leased->request_put->lease = 1;
    op_t *sorted = range("k", NULL);
    sorted->request_range->sort_order = (Etcdserverpb__RangeRequest__SortOrder)7;
    op_t *empty = new_op(ETCDSERVERPB__REQUEST_OP__REQUEST__NOT_SET);
    const struct {
        op_t *op;
        api_error_t error;
    } cases[] = {
        {put(""), API_EMPTY_KEY},         {range("", NULL), API_EMPTY_KEY},
        {erase("", NULL), API_EMPTY_KEY}, {valued, API_VALUE_PROVIDED},
        {leased, API_LEASE_PROVIDED},     {sorted, API_INVALID_SORT_OPTION},
        {empty, API_KEY_NOT_FOUND},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        expect_refused(rig, txn(LIST(cases[i].op), NOTHING), cases[i].error);
        expect_refused(rig, txn(NOTHING, LIST(cases[i].op)), cases[i].error);
        expect_refused(rig, txn(LIST(nested(txn(NOTHING, LIST(cases[i].op)))), NOTHING),
                       cases[i].error);
    }
}

TEST(compares_need_a_key)
{
    api_rig_t *rig = *state;
    compare_t compare = ETCDSERVERPB__COMPARE__INIT;
    compare_t *compares[] = {&compare};
    txn_request_t *request = txn(LIST(put("")), NOTHING);
    request->n_compare = 1;
    request->compare = compares;
    expect_refused(rig, request, API_EMPTY_KEY);
}

TEST(the_number_of_operations_is_bounded)
{
    api_rig_t *rig = *state;
    op_t *many[LIMIT_TXN_OPS + 2] = {0};
    for (size_t i = 0; i < LIMIT_TXN_OPS; i++) {
        many[i] = range("k", NULL);
    }
    txn_request_t *full = txn(many, NOTHING);
    api_rig_expect_open(rig, run(rig, full));
    msg_t *read = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_READ);
    msg_free(&read);
    many[LIMIT_TXN_OPS] = put(""); /* too many wins over what is in them */
    expect_refused(rig, txn(many, NOTHING), API_TOO_MANY_OPS);
    expect_refused(rig, txn(NOTHING, many), API_TOO_MANY_OPS);
}

/* A nested Txn gets what its parent's widest list leaves. */
TEST(nested_operations_share_the_budget)
{
    api_rig_t *rig = api_rig_new(&(rig_options_t){.max_txn_ops = 5});
    api_rig_ready(rig);
    txn_request_t *three = txn(LIST(put("a"), put("b"), put("c")), NOTHING);
    expect_proposed(rig, txn(LIST(nested(three), put("x")), NOTHING));
    expect_refused(rig, txn(LIST(nested(three), put("x"), put("y")), NOTHING), API_TOO_MANY_OPS);
    txn_request_t *deep = txn(LIST(nested(three)), NOTHING);
    expect_proposed(rig, txn(LIST(nested(deep)), NOTHING));
    expect_refused(rig, txn(LIST(nested(txn(LIST(nested(deep)), NOTHING))), NOTHING),
                   API_TOO_MANY_OPS);
    api_rig_free(&rig);
}

TEST(a_key_is_written_once_per_branch)
{
    api_rig_t *rig = *state;
    const struct {
        txn_request_t *request;
        bool duplicate;
    } cases[] = {
        {txn(LIST(put("a"), put("a")), NOTHING), true},
        {txn(NOTHING, LIST(put("b"), put("a"), put("b"))), true},
        {txn(LIST(put("a")), LIST(put("a"))), false},
        {txn(LIST(put("a"), put("b")), NOTHING), false},
        {txn(LIST(put("b"), erase("a", "c")), NOTHING), true},
        {txn(LIST(erase("a", "c"), put("b")), NOTHING), true},
        {txn(LIST(erase("a", "c"), put("c")), NOTHING), false},
        {txn(LIST(erase("a", "c"), put("a")), NOTHING), true},
        {txn(LIST(erase("a", NULL), put("a")), NOTHING), true},
        {txn(LIST(erase("a", NULL), put("aa")), NOTHING), false},
        {txn(LIST(erase("a", "c"), erase("b", "d")), NOTHING), false},
        {txn(LIST(erase("a", "c"), erase("b", "d"), put("c")), NOTHING), true},
        {txn(LIST(erase("a", "z"), erase("c", NULL), put("x")), NOTHING), true},
        {txn(LIST(erase("a", ""), put("b")), NOTHING), false}, /* "\0" is not open here */
        {txn(LIST(erase("c", "a"), put("b")), NOTHING), false},
        {txn(LIST(range("a", "z"), put("b")), NOTHING), false},
        /* children */
        {txn(LIST(nested(txn(LIST(put("a")), LIST(put("a"))))), NOTHING), false},
        {txn(LIST(nested(txn(LIST(put("a")), NOTHING)), put("a")), NOTHING), true},
        {txn(LIST(put("a"), nested(txn(NOTHING, LIST(put("a"))))), NOTHING), true},
        {txn(LIST(nested(txn(LIST(put("a")), NOTHING)), nested(txn(LIST(put("a")), NOTHING))),
             NOTHING),
         true},
        {txn(LIST(nested(txn(LIST(put("a")), NOTHING)), nested(txn(NOTHING, LIST(put("b"))))),
             NOTHING),
         false},
        {txn(LIST(erase("a", "c"), nested(txn(LIST(put("b")), NOTHING))), NOTHING), true},
        {txn(LIST(nested(txn(LIST(erase("a", "c")), NOTHING)), put("b")), NOTHING), true},
        {txn(LIST(nested(txn(LIST(erase("a", "c")), LIST(put("b"))))), NOTHING), false},
        {txn(LIST(nested(txn(LIST(erase("a", "c")), NOTHING)),
                  nested(txn(LIST(put("b")), NOTHING))),
             NOTHING),
         true},
        /* in etcd the order of the children counts */
        {txn(LIST(nested(txn(LIST(put("b")), NOTHING)),
                  nested(txn(LIST(erase("a", "c")), NOTHING))),
             NOTHING),
         false},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        if (cases[i].duplicate) {
            expect_refused(rig, cases[i].request, API_DUPLICATE_KEY);
        } else {
            expect_proposed(rig, cases[i].request);
        }
    }
}

TEST(nesting_is_bounded)
{
    api_rig_t *rig = *state;
    buf_t message = {0};
    for (int i = 0; i < 5000;
         i++) { /* TxnRequest.success = RequestOp.request_txn = TxnRequest ... */
        buf_t outer = {0};
        buf_field_bytes(&outer, i % 2 ? 2 : 4, buf_slice(&message));
        buf_deinit(&message);
        message = outer;
    }
    uint64_t call = api_rig_begin(rig, METHOD_TXN);
    api_rig_send_bytes(rig, call, message.data, message.len);
    api_rig_expect_error(rig, call, API_TOO_MANY_OPS);
    buf_deinit(&message);
}

TEST(too_many_fields_and_garbage_are_refused)
{
    api_rig_t *rig = *state;
    buf_t message = {0};
    for (int i = 0; i <= LIMIT_MESSAGE_FIELDS; i++) {
        buf_field_bytes(&message, 1, slice(NULL, 0)); /* an empty compare */
    }
    uint64_t call = api_rig_begin(rig, METHOD_TXN);
    api_rig_send_bytes(rig, call, message.data, message.len);
    api_rig_expect_error(rig, call, API_TOO_MANY_OPS);
    buf_deinit(&message);
    call = api_rig_begin(rig, METHOD_TXN);
    api_rig_send_bytes(rig, call, "\x0a\x09", 2);
    assert_int_equal(rig->calls[call].code, GRPC_INTERNAL);
}

/* success { request_put { key: "k" value: "x" } request_put { key: "merged" } }, and a field 15 */
TEST(a_txn_in_pieces_is_proposed_whole)
{
    api_rig_t *rig = *state;
    static const char bytes[] = "\x12\x12\x12\x06\x0a\x01k\x12\x01x"
                                "\x12\x08\x0a\x06merged"
                                "\x78\x01";
    uint64_t call = api_rig_begin(rig, METHOD_TXN);
    api_rig_send_bytes(rig, call, bytes, sizeof bytes - 1);
    api_rig_turn(rig);
    api_rig_expect_open(rig, call);
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    slice_t payload = bytes_slice(msg->u.propose.items[0].payload);
    Etcdserverpb__InternalRaftRequest *entry =
        etcdserverpb__internal_raft_request__unpack(NULL, payload.len, payload.data);
    assert_non_null(entry);
    assert_int_equal(entry->txn->n_success, 1);
    const Etcdserverpb__PutRequest *whole = entry->txn->success[0]->request_put;
    assert_memory_equal(whole->key.data, "merged", 6);
    assert_memory_equal(whole->value.data, "x", 1);
    etcdserverpb__internal_raft_request__free_unpacked(entry, NULL);
    msg_free(&msg);
}

/* ---- proposed or read ---- */

TEST(only_ranges_make_a_txn_a_read)
{
    api_rig_t *rig = *state;
    expect_proposed(rig, txn(LIST(range("a", NULL), put("b")), NOTHING));
    expect_proposed(rig, txn(LIST(range("a", NULL)), LIST(erase("b", NULL))));
    /* even a nested Txn without any operation is a write */
    expect_proposed(rig, txn(LIST(nested(txn(NOTHING, NOTHING))), NOTHING));
    uint64_t call = run(rig, txn(LIST(range("a", NULL)), LIST(range("b", NULL))));
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_READ);
    msg_free(&msg);
    api_rig_expect_open(rig, call);
}

TEST(only_serializable_ranges_skip_the_read_index)
{
    api_rig_t *rig = *state;
    op_t *local = range("a", NULL);
    local->request_range->serializable = true;
    uint64_t call = run(rig, txn(LIST(local), NOTHING));
    core_test_expect_nothing(&rig->core);
    api_rig_free_message(api_rig_expect_answer(rig, call, &etcdserverpb__txn_response__descriptor));
    run(rig, txn(LIST(local), LIST(range("b", NULL))));
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_READ);
    msg_free(&msg);
}

static Etcdserverpb__TxnResponse *read_txn(api_rig_t *rig, const txn_request_t *request)
{
    uint64_t call = api_rig_begin(rig, METHOD_TXN);
    api_rig_send(rig, call, request);
    api_rig_serve(rig);
    return api_rig_expect_answer(rig, call, &etcdserverpb__txn_response__descriptor);
}

TEST(a_read_answers_each_range_of_its_branch)
{
    api_rig_t *rig = *state;
    api_rig_put(rig, "a", "1");
    api_rig_put(rig, "b", "2");
    op_t *old = range("a", "z");
    old->request_range->revision = 2;
    Etcdserverpb__TxnResponse *answer = read_txn(
        rig, txn(LIST(range("a", NULL), old, range("none", NULL)), LIST(range("b", NULL))));
    api_rig_expect_header(answer->header, 3);
    assert_true(answer->succeeded);
    assert_int_equal(answer->n_responses, 3);
    static const size_t counts[] = {1, 1, 0};
    for (size_t i = 0; i < 3; i++) {
        const Etcdserverpb__RangeResponse *inner = answer->responses[i]->response_range;
        assert_int_equal(inner->count, counts[i]);
        assert_int_equal(inner->n_kvs, counts[i]);
        assert_non_null(inner->header); /* present, with the revision alone */
        assert_int_equal(inner->header->revision, 3);
        assert_true(inner->header->cluster_id == 0);
        assert_true(inner->header->member_id == 0);
        assert_true(inner->header->raft_term == 0);
    }
    api_rig_free_message(answer);
}

TEST(revisions_are_checked_on_the_chosen_path_only)
{
    api_rig_t *rig = *state;
    for (int i = 0; i < 5; i++) {
        api_rig_put(rig, "a", "1"); /* revisions 2..6 */
    }
    api_rig_compact(rig, 4);
    static const struct {
        int64_t revision;
        api_error_t error;
    } cases[] = {{7, API_FUTURE_REVISION},
                 {3, API_COMPACTED},
                 {4, API_NONE},
                 {0, API_NONE},
                 {-1, API_COMPACTED}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        op_t *old = range("a", NULL);
        old->request_range->revision = cases[i].revision;
        uint64_t call = api_rig_begin(rig, METHOD_TXN);
        api_rig_send(rig, call, txn(LIST(range("a", NULL), old), NOTHING));
        api_rig_serve(rig);
        if (cases[i].error) {
            api_rig_expect_error(rig, call, cases[i].error);
        } else {
            api_rig_free_message(
                api_rig_expect_answer(rig, call, &etcdserverpb__txn_response__descriptor));
        }
        api_rig_free_message(read_txn(rig, txn(LIST(range("a", NULL)), LIST(old))));
    }
}

/* ---- compares ---- */

typedef struct {
    const char *key, *end;
    int target, result;
    int64_t number;
    const char *value; /* for target VALUE */
    bool holds;
} compare_case_t;

enum { VERSION, CREATE, MOD, VALUE, LEASE };
enum { EQUAL, GREATER, LESS, NOT_EQUAL };

static compare_t compare_of(const compare_case_t *row)
{
    static const Etcdserverpb__Compare__TargetUnionCase unions[] = {
        ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION,
        ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION,
        ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION,
        ETCDSERVERPB__COMPARE__TARGET_UNION_VALUE,
        ETCDSERVERPB__COMPARE__TARGET_UNION_LEASE,
    };
    compare_t compare = ETCDSERVERPB__COMPARE__INIT;
    compare.key = rig_text(row->key);
    compare.range_end = end_of(row->end);
    compare.target = (Etcdserverpb__Compare__CompareTarget)row->target;
    compare.result = (Etcdserverpb__Compare__CompareResult)row->result;
    compare.target_union_case = unions[row->target];
    if (row->target == VALUE) {
        compare.value = rig_text(row->value);
    } else {
        compare.version = row->number;
    }
    return compare;
}

TEST(compares_follow_etcd)
{
    api_rig_t *rig = *state;
    api_rig_put(rig, "a", "x"); /* 2 */
    api_rig_put(rig, "a", "y"); /* 3 */
    api_rig_put(rig, "b", "y"); /* 4 */
    static const compare_case_t rows[] = {
        {"a", NULL, VERSION, EQUAL, 2, NULL, true},
        {"a", NULL, VERSION, GREATER, 2, NULL, false},
        {"a", NULL, CREATE, EQUAL, 2, NULL, true},
        {"a", NULL, MOD, EQUAL, 3, NULL, true},
        {"a", NULL, MOD, LESS, 4, NULL, true},
        {"a", NULL, MOD, NOT_EQUAL, 3, NULL, false},
        {"a", NULL, LEASE, EQUAL, 0, NULL, true},
        {"a", NULL, VALUE, EQUAL, 0, "y", true},
        {"a", NULL, VALUE, GREATER, 0, "x", true},
        {"a", NULL, VALUE, LESS, 0, "yy", true},
        {"a", NULL, VALUE, NOT_EQUAL, 0, "y", false},
        /* a missing key: zeros, but no value */
        {"none", NULL, CREATE, EQUAL, 0, NULL, true},
        {"none", NULL, MOD, LESS, 1, NULL, true},
        {"none", NULL, VERSION, NOT_EQUAL, 0, NULL, false},
        {"none", NULL, VALUE, EQUAL, 0, "", false},
        {"none", NULL, VALUE, NOT_EQUAL, 0, "x", false},
        /* intervals: all of them; an empty one is like a missing key */
        {"a", "z", VALUE, EQUAL, 0, "y", true},
        {"a", "z", VERSION, EQUAL, 2, NULL, false},
        {"a", "z", MOD, GREATER, 2, NULL, true},
        {"a", "", MOD, GREATER, 3, NULL, false}, /* "\0": to the end */
        {"x", "z", CREATE, EQUAL, 0, NULL, true},
        {"x", "z", VALUE, EQUAL, 0, "", false},
        {"z", "a", CREATE, EQUAL, 0, NULL, true},
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        compare_t compare = compare_of(&rows[i]);
        compare_t *compares[] = {&compare};
        txn_request_t *request = txn(LIST(range("a", NULL)), NOTHING);
        request->n_compare = 1;
        request->compare = compares;
        Etcdserverpb__TxnResponse *answer = read_txn(rig, request);
        if (answer->succeeded != rows[i].holds) {
            fail_msg("row %zu", i);
        }
        assert_int_equal(answer->n_responses, rows[i].holds ? 1 : 0);
        api_rig_free_message(answer);
    }
}

TEST(a_union_that_fits_another_target_counts_as_zero)
{
    api_rig_t *rig = *state;
    api_rig_put(rig, "a", "x");
    compare_t compare = ETCDSERVERPB__COMPARE__INIT;
    compare.key = rig_text("a");
    compare.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    compare.result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__GREATER;
    compare.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION;
    compare.version = 1000000;
    compare_t *compares[] = {&compare};
    txn_request_t *request = txn(NOTHING, NOTHING);
    request->n_compare = 1;
    request->compare = compares;
    Etcdserverpb__TxnResponse *answer = read_txn(rig, request);
    assert_true(answer->succeeded);
    api_rig_free_message(answer);
}

TEST(large_reads_go_in_slices)
{
    api_rig_t *rig = *state;
    const int count = 2 * LIMIT_TURN_KEYS;
    for (int i = 0; i < count; i++) {
        char key[16];
        snprintf(key, sizeof key, "k%06d", i);
        api_rig_put(rig, key, "v");
    }
    compare_t compare = ETCDSERVERPB__COMPARE__INIT;
    compare.key = rig_text("k");
    compare.range_end = rig_text("l");
    compare.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE;
    compare.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VALUE;
    compare.value = rig_text("v");
    compare_t *compares[] = {&compare};
    op_t *local = range("k", "l");
    local->request_range->serializable = true;
    txn_request_t *request = txn(LIST(local), NOTHING);
    request->n_compare = 1;
    request->compare = compares;
    uint64_t call = run(rig, request);
    int turns = 1;
    for (; !api_rig_call(rig, call)->finished; turns++) {
        assert_true(api_ops.deadline(rig->api) <= rig->core.now_us);
        api_rig_turn(rig);
    }
    assert_true(turns >= 4); /* twice through all keys */
    Etcdserverpb__TxnResponse *answer =
        api_rig_expect_answer(rig, call, &etcdserverpb__txn_response__descriptor);
    assert_true(answer->succeeded);
    assert_int_equal(answer->responses[0]->response_range->n_kvs, count);
    api_rig_free_message(answer);
}

/* Ranges are read into the response before the size of their field headers is known. These take 4 to 10 bytes. */
TEST(ranges_of_every_size_are_framed_correctly)
{
    static const size_t sizes[] = {1, 100, 110, 16350, 16364, 16400, 700000, 700000, 700000, 5};
    static char value[700001];
    enum { COUNT = sizeof sizes / sizeof *sizes };
    api_rig_t *rig = *state;
    char keys[COUNT][2] = {0};
    op_t *success[COUNT + 2] = {range("a", "z")};
    for (size_t i = 0; i < COUNT; i++) {
        keys[i][0] = (char)('a' + i);
        memset(value, keys[i][0], sizes[i]);
        value[sizes[i]] = '\0';
        api_rig_put(rig, keys[i], value);
        success[i + 1] = range(keys[i], NULL);
    }
    Etcdserverpb__TxnResponse *answer = read_txn(rig, txn(success, NOTHING));
    assert_int_equal(answer->n_responses, COUNT + 1);
    assert_int_equal(answer->responses[0]->response_range->n_kvs, COUNT);
    for (size_t i = 0; i < COUNT; i++) {
        ProtobufCBinaryData among_all = answer->responses[0]->response_range->kvs[i]->value;
        ProtobufCBinaryData alone = answer->responses[i + 1]->response_range->kvs[0]->value;
        memset(value, keys[i][0], sizes[i]);
        assert_true(slice_equal(slice(among_all.data, among_all.len), slice(value, sizes[i])));
        assert_true(slice_equal(slice(alone.data, alone.len), slice(value, sizes[i])));
    }
    api_rig_free_message(answer);
}

/* ---- the work of comparisons in a transaction that writes ---- */

enum { LARGE_VALUES = 128, COMPARES_MAX = 120 };

static void put_large_values(api_rig_t *rig)
{
    static char value[(1 << 20) + 1];
    memset(value, 'v', sizeof value - 1);
    for (int i = 0; i < LARGE_VALUES; i++) {
        api_rig_put(rig, (char[]){'k', (char)('0' + i), 0}, value);
    }
}

/* Requires `count` times that all values are greater than `than`. The ranges end at "l" and `other_end` in turn. */
static txn_request_t *comparing(size_t count, const char *than, const char *other_end)
{
    static compare_t compares[2];
    static compare_t *pointers[COMPARES_MAX];
    for (size_t i = 0; i < count; i++) {
        compare_t *compare = pointers[i] = &compares[i % 2];
        etcdserverpb__compare__init(compare);
        compare->key = rig_text("k");
        compare->range_end = rig_text(i % 2 ? other_end : "l");
        compare->result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__GREATER;
        compare->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE;
        compare->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VALUE;
        compare->value = rig_text(than);
    }
    txn_request_t *request = txn(LIST(erase("a", NULL)), NOTHING);
    request->compare = pointers;
    request->n_compare = count;
    return request;
}

static uint64_t run_until_idle(api_rig_t *rig, const txn_request_t *request)
{
    uint64_t call = run(rig, request);
    while (api_ops.deadline(rig->api) <= rig->core.now_us) {
        api_rig_turn(rig);
    }
    return call;
}

static void expect_too_much_work(api_rig_t *rig, const txn_request_t *request)
{
    const rig_call_t *call = api_rig_call(rig, run_until_idle(rig, request));
    assert_int_equal(call->code, GRPC_INVALID_ARGUMENT);
    assert_non_null(strstr(call->text, "the limit is 50000000 keys"));
    core_test_expect_nothing(&rig->core);
}

TEST(comparisons_that_read_gigabytes_are_refused_before_the_log)
{
    api_rig_t *rig = *state;
    put_large_values(rig);
    expect_too_much_work(rig, comparing(COMPARES_MAX, "a", "m"));
    op_t *half = nested(comparing(COMPARES_MAX / 2, "a", "m"));
    expect_too_much_work(rig, txn(NOTHING, LIST(half, half)));
}

/* Returns its request ID. */
static uint64_t take_proposal(api_rig_t *rig)
{
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    assert_int_equal(msg->u.propose.count, 1);
    uint64_t id = msg->u.propose.items[0].req_id;
    msg_free(&msg);
    return id;
}

/* Without a result, a proposal must time out like any other. */
static void expect_proposed_after_measuring(api_rig_t *rig, const txn_request_t *request)
{
    uint64_t call = run_until_idle(rig, request);
    api_rig_expect_open(rig, call);
    take_proposal(rig);
    rig->core.now_us += 60 * 1000 * 1000;
    api_rig_turn(rig);
    assert_int_equal(api_rig_call(rig, call)->code, GRPC_UNAVAILABLE);
}

TEST(comparisons_of_the_same_range_read_it_once)
{
    put_large_values(*state);
    expect_proposed_after_measuring(*state, comparing(COMPARES_MAX, "a", "l"));
}

TEST(comparisons_that_fail_at_their_first_key_are_accepted_over_any_range)
{
    put_large_values(*state);
    expect_proposed_after_measuring(*state, comparing(COMPARES_MAX, "z", "m"));
}

TEST(a_transaction_that_is_canceled_while_it_is_measured_is_not_proposed)
{
    api_rig_t *rig = *state;
    put_large_values(rig);
    api_call_cancel(rig->api, run(rig, comparing(1, "a", "l")));
    api_rig_turn(rig);
    assert_true(api_ops.deadline(rig->api) > rig->core.now_us);
    core_test_expect_nothing(&rig->core);
}

static void expect_one_proposal(api_rig_t *rig)
{
    take_proposal(rig);
    core_test_expect_nothing(&rig->core);
}

TEST(expensive_comparisons_are_proposed_one_at_a_time)
{
    api_rig_t *rig = *state;
    put_large_values(rig);
    run(rig, comparing(1, "a", "l"));
    api_rig_expect_open(rig, run_until_idle(rig, comparing(1, "a", "l")));
    expect_one_proposal(rig);
}

TEST(a_postponed_comparison_continues_when_the_one_before_it_is_canceled)
{
    api_rig_t *rig = *state;
    put_large_values(rig);
    rig->memory.limit = 256 << 20;
    rig->memory.allocated = 128 << 20;
    uint64_t first = run(rig, comparing(COMPARES_MAX, "a", "m"));
    run(rig, comparing(1, "a", "l"));
    for (int i = 0; i < 4 * LARGE_VALUES; i++) {
        api_rig_turn(rig);
    }
    core_test_expect_nothing(&rig->core);
    api_call_cancel(rig->api, first);
    do {
        api_rig_turn(rig);
    } while (api_ops.deadline(rig->api) <= rig->core.now_us);
    expect_one_proposal(rig);
}

TEST(queued_comparisons_keep_no_old_views_while_memory_is_low)
{
    api_rig_t *rig = *state;
    put_large_values(rig);
    rig->memory.limit = 256 << 20;
    rig->memory.allocated = 128 << 20;
    for (int turn = 0; turn < 5; turn++) {
        for (int i = 0; i < 20; i++) {
            api_rig_send(rig, api_rig_begin(rig, METHOD_TXN), comparing(2, "a", "m"));
        }
        api_rig_turn(rig);
        api_rig_put(rig, "z", "1");
    }
    assert_in_range(metrics_get(&rig->metrics, METRIC_OPEN_READS), 1, 2);
}

TEST(a_comparison_gives_up_its_old_view_when_memory_is_exhausted)
{
    api_rig_t *rig = *state;
    put_large_values(rig);
    rig->memory.limit = 256 << 20;
    uint64_t call = run(rig, comparing(COMPARES_MAX, "a", "m"));
    rig->memory.allocated = 191 << 20;
    api_rig_put(rig, "z", "1");
    api_rig_turn(rig);
    api_rig_turn(rig);
    api_rig_expect_open(rig, call);
    rig->memory.allocated = 192 << 20;
    api_rig_turn(rig);
    api_rig_expect_error(rig, call, API_TOO_MANY_REQUESTS);
    core_test_expect_nothing(&rig->core);
}

TEST(a_short_read_only_transaction_waits_while_memory_is_exhausted)
{
    api_rig_t *rig = *state;
    api_rig_put(rig, "a", "1");
    rig->memory.limit = 256 << 20;
    txn_request_t *request = txn(NOTHING, NOTHING);
    uint64_t call = api_rig_begin(rig, METHOD_TXN);
    api_rig_send(rig, call, request);
    rig->memory.allocated = 192 << 20;
    api_rig_serve(rig);
    api_rig_put(rig, "a", "2");
    api_rig_serve(rig);
    api_rig_expect_open(rig, call);
    rig->memory.allocated = 0;
    rig->core.now_us += MEMORY_RETRY_US;
    api_rig_serve(rig);
    assert_true(api_rig_call(rig, call)->finished);
    assert_int_equal(api_rig_call(rig, call)->code, GRPC_OK);
}

/* Each request has 2 KiB, so together they would count as light. Unpacked, they are several times as large. */
enum { WAITING_CALLS = 12, WAITING_COMPARES = COMPARES_MAX };

static void start_waiting_comparisons(api_rig_t *rig, uint64_t *calls, size_t count)
{
    put_large_values(rig);
    rig->memory.limit = 256 << 20;
    for (size_t i = 0; i < count; i++) {
        calls[i] = run(rig, comparing(WAITING_COMPARES, "a", "m"));
    }
}

TEST(waiting_comparisons_count_with_their_unpacked_size)
{
    api_rig_t *rig = *state;
    uint64_t calls[WAITING_CALLS];
    rig->memory.allocated = 180 << 20; /* only light clients are admitted */
    start_waiting_comparisons(rig, calls, WAITING_CALLS);
    api_rig_expect_open(rig, calls[1]);
    api_rig_expect_error(rig, calls[WAITING_CALLS - 1], API_TOO_MANY_REQUESTS);
}

/* Queues `count` comparisons, and returns how many are refused once 5/8 of the budget is in use. */
static size_t refused_under_pressure(api_rig_t *rig, size_t count)
{
    uint64_t calls[RIG_CALLS_MAX] = {0};
    rig->memory.allocated = 128 << 20;
    start_waiting_comparisons(rig, calls, count);
    api_rig_expect_open(rig, calls[count - 1]);
    rig->memory.allocated = 160 << 20;
    for (int i = 0; i < 2 * WAITING_CALLS; i++) {
        api_rig_turn(rig);
    }
    size_t refused = 0;
    for (size_t i = 0; i < count; i++) {
        refused += api_rig_call(rig, calls[i])->code == api_error_code(API_TOO_MANY_REQUESTS);
    }
    return refused;
}

/* Each holds 32 to 40 KiB, and SHARE_QUEUED_REQUESTS is 4 MiB here. */
TEST(memory_pressure_ends_waiting_comparisons_until_they_hold_little)
{
    assert_in_range(refused_under_pressure(*state, 400), 400 - 4096 / 32, 400 - 4096 / 40);
}

TEST(memory_pressure_from_other_work_spares_a_short_queue_of_comparisons)
{
    assert_int_equal(refused_under_pressure(*state, 50), 0);
}

TEST(memory_pressure_spares_a_burst_of_short_reads)
{
    api_rig_t *rig = *state;
    rig->memory.limit = 256 << 20;
    rig->memory.allocated = 165 << 20;
    txn_request_t *request = txn(LIST(range("a", NULL)), NOTHING);
    request->success[0]->request_range->serializable = true;
    uint64_t calls[100];
    for (size_t i = 0; i < sizeof calls / sizeof *calls; i++) {
        calls[i] = api_rig_begin(rig, METHOD_TXN);
        api_rig_send(rig, calls[i], request);
    }
    api_rig_serve(rig);
    for (size_t i = 0; i < sizeof calls / sizeof *calls; i++) {
        assert_true(api_rig_call(rig, calls[i])->finished);
        assert_int_equal(api_rig_call(rig, calls[i])->code, GRPC_OK);
    }
}

/* ---- long keys ---- */

/* The budget has room for the reservation of one such key. */
static uint64_t put_long_key(api_rig_t *rig)
{
    static char key[1200000];
    memset(key, 'k', sizeof key - 1);
    rig->memory.limit = 128 << 20;
    return run(rig, txn(LIST(put(key)), NOTHING));
}

TEST(a_long_key_waits_until_a_canceled_write_has_been_applied)
{
    api_rig_t *rig = *state;
    api_call_cancel(rig->api, put_long_key(rig));
    msg_t *result = msg_new(MSG_RESULT);
    result->u.result.count = 1;
    result->u.result.items = xcalloc(1, sizeof(result_t));
    result->u.result.items[0].req_id = take_proposal(rig);
    api_rig_turn(rig);
    assert_int_equal(
        kv_long_keys_reserve(rig->kv, &rig->memory, 1, kv_long_keys_limit(&rig->memory)),
        KV_KEYS_BUSY);
    api_rig_expect_open(rig, put_long_key(rig));
    core_test_expect_nothing(&rig->core);
    core_test_send(&rig->core, ACTOR_APPLIER, &result);
    api_rig_turn(rig);
    assert_true(api_ops.deadline(rig->api) <= rig->core.now_us + MEMORY_RETRY_US);
    api_rig_turn(rig);
    expect_one_proposal(rig);
}

TEST(a_long_key_that_waits_in_vain_is_refused_before_it_times_out)
{
    api_rig_t *rig = *state;
    put_long_key(rig);
    uint64_t second = put_long_key(rig);
    api_rig_expect_open(rig, second);
    rig->core.now_us += 4 * 1000 * 1000;
    api_rig_turn(rig);
    api_rig_expect_error(rig, second, API_TOO_MANY_REQUESTS);
    expect_one_proposal(rig);
}
