/* What a gateway reports about its clients' work, and when. */
#include <stdlib.h>

#include "actors/gateway/api/load_estimates.h"
#include "base/xalloc.h"
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

enum { SECOND = 1000000 };

typedef struct {
    api_rig_t *api;
    buf_t report; /* of the last interval */
} rig_t;

static int setup(void **state)
{
    rig_t *rig = xcalloc(1, sizeof *rig);
    rig->api = api_rig_new(&(rig_options_t){.counts_load = true});
    api_rig_ready(rig->api);
    rig->api->connection = 1;
    *state = rig;
    return 0;
}

static int teardown(void **state)
{
    rig_t *rig = *state;
    api_rig_free(&rig->api);
    buf_deinit(&rig->report);
    free(rig);
    return 0;
}

static void end_interval(rig_t *rig)
{
    rig->api->core.now_us += SECOND;
    assert_true(api_ops.deadline(rig->api->api) <= rig->api->core.now_us);
    api_rig_turn(rig->api);
    buf_clear(&rig->report);
    actor_id_t to = ACTOR_NONE;
    for (msg_t *msg; (msg = core_test_take(&rig->api->core, &to)); msg_free(&msg)) {
        if (msg->kind == MSG_LOAD) {
            slice_t report = bytes_slice(msg->u.load.report);
            buf_append(&rig->report, report.data, report.len);
        }
    }
}

static uint64_t load(const rig_t *rig, load_measure_t measure, const char *client, const char *key)
{
    slice_t rest = buf_slice(&rig->report);
    uint64_t sum = 0;
    for (load_sample_t sample; load_report_next(&rest, &sample);) {
        bool matches = sample.measure == measure && slice_equal(sample.source.key, slice_str(key)) &&
                       slice_equal(sample.source.client, slice_str(client));
        sum += matches ? sample.amount : 0;
    }
    return sum;
}

/* Returns the request id of the proposal. */
static uint64_t propose(rig_t *rig, method_t method, const void *request, uint64_t *call)
{
    *call = api_rig_unary(rig->api, method, request);
    msg_t *msg = core_test_expect(&rig->api->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    uint64_t request_id = msg->u.propose.items[0].req_id;
    msg_free(&msg);
    return request_id;
}

static uint64_t propose_delete(rig_t *rig, uint64_t *call)
{
    Etcdserverpb__DeleteRangeRequest request = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    request.key = rig_text("old/");
    request.range_end = rig_text("old0");
    return propose(rig, METHOD_DELETE_RANGE, &request, call);
}

static void apply(rig_t *rig, uint64_t request_id, uint64_t work_us)
{
    msg_t *msg = msg_new(MSG_RESULT);
    result_t result = {.req_id = request_id, .revision = 1, .work_us = work_us};
    msg->u.result = (msg_result_t){.items = xmemdup(&result, sizeof result), .count = 1};
    rig->api->applier_metrics.applying = 0;
    core_test_send(&rig->api->core, ACTOR_APPLIER, &msg);
    api_rig_turn(rig->api);
}

FIXTURE(setup, teardown)

TEST(a_read_is_charged_to_its_connection_and_an_idle_gateway_sleeps)
{
    rig_t *rig = *state;
    rig->api->metrics.clock_us = core_test_clock_us;
    api_rig_put(rig->api, "a/1", "value");
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.serializable = true;
    request.key = rig_text("a/1");
    uint64_t get = api_rig_unary(rig->api, METHOD_RANGE, &request);
    rig->api->connection = 2;
    request.range_end = rig_text("a0");
    uint64_t list = api_rig_unary(rig->api, METHOD_RANGE, &request);
    end_interval(rig);
    assert_int_equal(load(rig, LOAD_REQUESTS, "host:1", "a/1"), 1);
    assert_int_equal(load(rig, LOAD_REQUESTS, "host:2", "a/"), 1);
    assert_int_equal(load(rig, LOAD_READ_BYTES, "host:1", "a/1"), bytes_len(api_rig_call(rig->api, get)->messages[0]));
    assert_int_equal(load(rig, LOAD_READ_BYTES, "host:2", "a/"), bytes_len(api_rig_call(rig->api, list)->messages[0]));
    assert_true(load(rig, LOAD_TIME_US, "host:1", "a/1") > 0 && load(rig, LOAD_TIME_US, "host:2", "a/") > 0);
    end_interval(rig);
    assert_int_equal(rig->report.len, 0);
    assert_true(api_ops.deadline(rig->api->api) > rig->api->core.now_us + SECOND);
}

TEST(a_slow_entry_shows_while_it_is_applied_and_its_victim_does_not)
{
    rig_t *rig = *state;
    uint64_t call = 0;
    uint64_t culprit = propose_delete(rig, &call);
    rig->api->connection = 2;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = rig_text("k");
    uint64_t victim = propose(rig, METHOD_PUT, &put, &call);
    rig->api->applier_metrics.applying = load_request_tag(RIG_ORIGIN, culprit);
    end_interval(rig);
    assert_int_equal(load(rig, LOAD_WRITTEN_BYTES, "host:2", "k"), 3);
    end_interval(rig);
    assert_int_equal(load(rig, LOAD_TIME_US, "host:1", "old/"), SECOND);
    assert_int_equal(load(rig, LOAD_TIME_US, "host:2", "k"), 0);
    apply(rig, culprit, 2 * SECOND);
    apply(rig, victim, 5);
    end_interval(rig);
    assert_int_equal(load(rig, LOAD_TIME_US, "host:1", "old/"), SECOND);
    assert_int_equal(load(rig, LOAD_TIME_US, "host:2", "k"), 5);
}

TEST(an_entry_of_another_gateway_is_not_charged_here)
{
    rig_t *rig = *state;
    uint64_t call = 0;
    uint64_t request_id = propose_delete(rig, &call);
    rig->api->applier_metrics.applying = load_request_tag(RIG_ORIGIN ^ 2, request_id);
    end_interval(rig);
    end_interval(rig);
    assert_int_equal(rig->report.len, 0);
}

TEST(a_client_that_gives_up_is_still_charged)
{
    rig_t *rig = *state;
    uint64_t call = 0;
    uint64_t request_id = propose_delete(rig, &call);
    api_call_cancel(rig->api->api, call);
    apply(rig, request_id, 700);
    end_interval(rig);
    assert_int_equal(load(rig, LOAD_TIME_US, "host:1", "old/"), 700);
}

TEST(a_transaction_counts_for_its_range_and_its_bytes_for_its_put)
{
    rig_t *rig = *state;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = rig_text("k");
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = rig_text("list/");
    range.range_end = rig_text("list0");
    Etcdserverpb__RequestOp ops[] = {ETCDSERVERPB__REQUEST_OP__INIT, ETCDSERVERPB__REQUEST_OP__INIT};
    ops[0].request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    ops[0].request_put = &put;
    ops[1].request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    ops[1].request_range = &range;
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    txn.success = (Etcdserverpb__RequestOp *[]){&ops[0], &ops[1]};
    txn.n_success = 2;
    uint64_t call = 0;
    apply(rig, propose(rig, METHOD_TXN, &txn, &call), 9);
    end_interval(rig);
    assert_int_equal(load(rig, LOAD_WRITTEN_BYTES, "host:1", "k"), etcdserverpb__txn_request__get_packed_size(&txn));
    assert_int_equal(load(rig, LOAD_TIME_US, "host:1", "list/"), 9);
}

TEST(watch_events_count_for_the_watched_prefix)
{
    rig_t *rig = *state;
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    uint64_t call = api_rig_begin(rig->api, METHOD_WATCH);
    create.key = rig_text("w/");
    create.range_end = rig_text("w0");
    api_rig_send(rig->api, call, &request);
    create.key = rig_text("x/");
    create.range_end = rig_text("x0");
    api_rig_send(rig->api, call, &request);
    api_rig_turn(rig->api);
    const watch_item_t items[] = {
        {.type = WATCH_ITEM_CREATED, .stream = call},
        {.type = WATCH_ITEM_EVENTS, .stream = call, .events = bytes_new("\x5a\0\x5a\0\x5a\0", 6)}};
    msg_t *msg = msg_new(MSG_WATCH_OUT);
    msg->u.watch_out = (msg_watch_out_t){.items = xmemdup(items, sizeof items), .count = 2};
    core_test_send(&rig->api->core, ACTOR_WATCH, &msg);
    end_interval(rig);
    assert_int_equal(load(rig, LOAD_WATCH_EVENTS, "host:1", "w/"), 3);
    assert_int_equal(load(rig, LOAD_TIME_US, "host:1", "w/"), 3 * LOAD_EVENT_US);
}

TEST(the_first_request_of_a_connection_pays_for_it)
{
    rig_t *rig = *state;
    api_load_on_connection(rig->api->api, 1, true);
    api_load_on_connection(rig->api->api, 2, false);
    for (uint64_t i = 0; i < 6; i++) {
        uint64_t call = 0;
        rig->api->connection = 1 + i % 2;
        propose_delete(rig, &call);
    }
    end_interval(rig);
    assert_int_equal(load(rig, LOAD_TIME_US, "host:1", "old/"), LOAD_HANDSHAKE_US);
    assert_int_equal(load(rig, LOAD_TIME_US, "host:2", "old/"), LOAD_CONNECTION_US);
}
