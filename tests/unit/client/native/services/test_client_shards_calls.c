/* client_shards_calls: the transactions that decide shard ownership. Each needs all of its conditions: without one,
 * nearly everything still works, but a shard occasionally has two owners. */
#include <stdio.h>

#include "client/native/services/client_shards_calls.h"
#include "etcd/rpc.pb-c.h"
#include "tests/support/test.h"

enum { SHARDS = 64, LEASE = 77 };

/* Formats a transaction with one condition or operation per line. */
static char text[2000];

static void write_compare(buf_t *out, const Etcdserverpb__Compare *compare)
{
    static const char *const targets[] = {"version", "created", "modified", "value", "lease"};
    buf_printf(out, "if %s(%.*s", targets[compare->target], (int)compare->key.len,
               compare->key.data);
    if (compare->range_end.len > 0) {
        buf_printf(out, " to %.*s", (int)compare->range_end.len, compare->range_end.data);
    }
    assert_int_equal(compare->result, ETCDSERVERPB__COMPARE__COMPARE_RESULT__EQUAL);
    if (compare->target == ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE) {
        buf_printf(out, ") = %.*s\n", (int)compare->value.len, compare->value.data);
    } else {
        int64_t number = compare->target == ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE
                             ? compare->create_revision
                         : compare->target == ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD
                             ? compare->mod_revision
                             : compare->lease;
        buf_printf(out, ") = %lld\n", (long long)number);
    }
}

static void write_operation(buf_t *out, const Etcdserverpb__RequestOp *operation)
{
    if (operation->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) {
        const Etcdserverpb__PutRequest *put = operation->request_put;
        buf_printf(out, "put %.*s %.*s lease %lld\n", (int)put->key.len, put->key.data,
                   (int)put->value.len, put->value.data, (long long)put->lease);
    } else {
        const Etcdserverpb__DeleteRangeRequest *range = operation->request_delete_range;
        assert_int_equal(range->range_end.len, 0);
        buf_printf(out, "delete %.*s\n", (int)range->key.len, range->key.data);
    }
}

static const char *request_of(const client_shards_want_t *want)
{
    client_shards_view_t view;
    client_shards_view_init(&view, "s", SHARDS);
    buf_t request = {0};
    client_shards_request(&request, &view, "i\"1", LEASE, want, 5000);
    Etcdserverpb__TxnRequest *txn =
        etcdserverpb__txn_request__unpack(NULL, request.len, request.data);
    assert_non_null(txn);
    assert_int_equal(txn->n_failure, 0);
    buf_t out = {0};
    for (size_t i = 0; i < txn->n_compare; i++) {
        write_compare(&out, txn->compare[i]);
    }
    for (size_t i = 0; i < txn->n_success; i++) {
        write_operation(&out, txn->success[i]);
    }
    snprintf(text, sizeof text, "%.*s", (int)out.len, (const char *)out.data);
    etcdserverpb__txn_request__free_unpacked(txn, NULL);
    client_shards_view_deinit(&view);
    buf_deinit(&request);
    buf_deinit(&out);
    return text;
}

TEST(a_claim_needs_a_free_shard_and_an_instance_that_takes_part)
{
    client_shards_want_t want = {.kind = CLIENT_SHARDS_WANTS_CLAIM, .shards = {0, 63}, .n = 2};
    assert_string_equal(request_of(&want),
                        "if value(/shards/s/count) = 64\n"
                        "if lease(/shards/s/instances/i\"1) = 77\n"
                        "if created(/shards/s/0) = 0\n"
                        "if created(/shards/s/63) = 0\n"
                        "put /shards/s/0 {\"instance\":\"i\\\"1\",\"since_ms\":5000} lease 77\n"
                        "put /shards/s/63 {\"instance\":\"i\\\"1\",\"since_ms\":5000} lease 77\n");
}

TEST(a_shard_is_given_up_only_with_its_token)
{
    client_shards_want_t want = {
        .kind = CLIENT_SHARDS_WANTS_DELETE, .shards = {5}, .tokens = {99}, .n = 1};
    assert_string_equal(request_of(&want), "if created(/shards/s/5) = 99\n"
                                           "delete /shards/s/5\n");
}

TEST(joining_requires_the_known_key_revision_and_shard_count)
{
    client_shards_want_t want = {.kind = CLIENT_SHARDS_WANTS_JOIN, .revision = 12, .weight = 3};
    assert_string_equal(request_of(&want), "if value(/shards/s/count) = 64\n"
                                           "if modified(/shards/s/instances/i\"1) = 12\n"
                                           "put /shards/s/instances/i\"1 3 lease 77\n");
}

TEST(the_shard_count_changes_only_without_instances)
{
    client_shards_want_t want = {.kind = CLIENT_SHARDS_WANTS_NUMBER, .revision = 12, .weight = 3};
    assert_string_equal(request_of(&want),
                        "if created(/shards/s/0 to /shards/s/:) = 0\n"
                        "if created(/shards/s/instances/ to /shards/s/instances0) = 0\n"
                        "if modified(/shards/s/count) = 12\n"
                        "put /shards/s/count 64 lease 0\n"
                        "put /shards/s/instances/i\"1 3 lease 77\n");
    want = (client_shards_want_t){.kind = CLIENT_SHARDS_WANTS_REPAIR};
    assert_string_equal(request_of(&want), "if modified(/shards/s/count) = 0\n"
                                           "put /shards/s/count 64 lease 0\n");
}
