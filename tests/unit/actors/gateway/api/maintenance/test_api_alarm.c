/* Alarms: the RPC, how status and metrics show them, and which writes a confirmed alarm rejects. */
#include <etcd/raft_internal.pb-c.h>
#include <stdlib.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/raft_log/operations.h"
#include "messages/version.h"
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

enum { OTHER = 5 };

static int setup(void **state)
{
    api_rig_t *rig = api_rig_new_ready();
    api_rig_level(rig, LEVEL_FLOOR);
    api_rig_turn(rig);
    *state = rig;
    return 0;
}

static int teardown(void **state)
{
    api_rig_free((api_rig_t **)state);
    return 0;
}

static uint64_t ask(api_rig_t *rig, int action, uint64_t member_id, int type)
{
    Etcdserverpb__AlarmRequest request = ETCDSERVERPB__ALARM_REQUEST__INIT;
    request.action = (Etcdserverpb__AlarmRequest__AlarmAction)action;
    request.memberid = member_id;
    request.alarm = (Etcdserverpb__AlarmType)type;
    return api_rig_unary(rig, METHOD_ALARM, &request);
}

/* Expects the response to a list request or to a no-op. */
static void expect_alarms(api_rig_t *rig, uint64_t call, size_t count, int first)
{
    api_rig_serve(rig);
    Etcdserverpb__AlarmResponse *got =
        api_rig_expect_answer(rig, call, &etcdserverpb__alarm_response__descriptor);
    api_rig_expect_header(got->header, 1);
    assert_int_equal(got->n_alarms, count);
    if (count) {
        assert_int_equal(got->alarms[0]->alarm, first);
    }
    api_rig_free_message(got);
}

FIXTURE(setup, teardown)

TEST(alarms_are_listed_by_type)
{
    api_rig_t *rig = *state;
    expect_alarms(rig, ask(rig, ALARM_GET, 0, ALARM_NONE), 0, 0);
    api_rig_alarm(rig, (alarm_t){.member_id = OTHER, .type = ALARM_CORRUPT}, true);
    api_rig_alarm(rig, (alarm_t){.member_id = OTHER, .type = ALARM_NOSPACE, .by_server = true},
                  true);
    /* the member id is ignored */
    expect_alarms(rig, ask(rig, ALARM_GET, 99, ALARM_NONE), 2, ALARM_NOSPACE);
    expect_alarms(rig, ask(rig, ALARM_GET, 0, ALARM_CORRUPT), 1, ALARM_CORRUPT);
    expect_alarms(rig, ask(rig, ALARM_GET, 0, 3), 0, 0);
    expect_alarms(rig, ask(rig, ALARM_ACTIVATE, OTHER, ALARM_NONE), 0, 0); /* no-ops */
    expect_alarms(rig, ask(rig, ALARM_DEACTIVATE, OTHER, ALARM_NONE), 0, 0);
    api_rig_expect_error(rig, ask(rig, 3, OTHER, ALARM_NOSPACE), API_ALARM_ACTION);
}

TEST(a_client_cannot_forge_a_server_alarm)
{
    api_rig_t *rig = *state;
    buf_t request = {0};
    alarm_request_append(&request, ALARM_ACTIVATE,
                         &(alarm_t){.member_id = OTHER, .type = ALARM_NOSPACE, .by_server = true});
    uint64_t call = api_rig_begin(rig, METHOD_ALARM);
    api_rig_send_bytes(rig, call, request.data, request.len);
    buf_deinit(&request);
    api_rig_turn(rig);
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    slice_t payload = bytes_slice(msg->u.propose.items[0].payload);
    Etcdserverpb__InternalRaftRequest *entry =
        etcdserverpb__internal_raft_request__unpack(NULL, payload.len, payload.data);
    assert_non_null(entry->alarm);
    assert_true(entry->alarm->memberid == OTHER);
    assert_int_equal(entry->alarm->alarm, ALARM_NOSPACE);
    assert_int_equal(entry->alarm->action, ALARM_ACTIVATE);
    assert_int_equal(entry->alarm->base.n_unknown_fields, 0);
    etcdserverpb__internal_raft_request__free_unpacked(entry, NULL);
    msg_free(&msg);
}

TEST(status_and_metrics_name_the_alarms)
{
    api_rig_t *rig = *state;
    buf_t page = {0};
    api_space_metrics(rig->api, &page);
    char *before = buf_take_text(&page);
    assert_non_null(strstr(before, "\netcd_server_quota_backend_bytes -1\n"));
    assert_null(strstr(before, "alarms"));
    free(before);
    api_rig_alarm(rig, (alarm_t){.member_id = 0xab, .type = ALARM_NOSPACE}, true);
    api_rig_alarm(rig, (alarm_t){.member_id = OTHER, .type = 7}, true);
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    uint64_t call = api_rig_unary(rig, METHOD_STATUS, &request);
    Etcdserverpb__StatusResponse *got =
        api_rig_expect_answer(rig, call, &etcdserverpb__status_response__descriptor);
    assert_int_equal(got->n_errors, 2);
    assert_string_equal(got->errors[0], "memberID:171  alarm:NOSPACE");
    assert_string_equal(got->errors[1], "memberID:5  alarm:7");
    api_rig_free_message(got);
    api_space_metrics(rig->api, &page);
    char *text = buf_take_text(&page);
    assert_non_null(
        strstr(text, "etcd_debugging_server_alarms{alarm_type=\"NOSPACE\",server_id=\"ab\"} 1\n"));
    assert_non_null(strstr(text, "{alarm_type=\"7\",server_id=\"5\"} 1\n"));
    free(text);
    assert_int_equal(api_status(rig->api).alarms, alarm_bit(ALARM_NOSPACE) | alarm_bit(7));
}

TEST(status_gives_a_reason_once)
{
    api_rig_t *rig = *state;
    slice_t full = slice_str("the quota is used up");
    api_rig_alarm(rig, (alarm_t){.member_id = 1, .type = ALARM_NOSPACE, .note = full}, true);
    api_rig_alarm(rig, (alarm_t){.member_id = 2, .type = ALARM_NOSPACE, .note = full}, true);
    slice_t other = slice_str("a disk is full");
    api_rig_alarm(rig, (alarm_t){.member_id = 3, .type = ALARM_NOSPACE, .note = other}, true);
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    uint64_t call = api_rig_unary(rig, METHOD_STATUS, &request);
    Etcdserverpb__StatusResponse *got =
        api_rig_expect_answer(rig, call, &etcdserverpb__status_response__descriptor);
    assert_int_equal(got->n_errors, 5);
    assert_string_equal(got->errors[0], "memberID:1  alarm:NOSPACE");
    assert_string_equal(got->errors[1], "the quota is used up");
    assert_string_equal(got->errors[2], "memberID:2  alarm:NOSPACE");
    assert_string_equal(got->errors[3], "memberID:3  alarm:NOSPACE");
    assert_string_equal(got->errors[4], "a disk is full");
    api_rig_free_message(got);
}

/* ---- rejected writes ---- */

typedef enum {
    W_PUT,
    W_DELETE,
    W_TXN_PUT,
    W_TXN_DELETE,
    W_NESTED,
    W_COMPACT,
    W_GRANT,
    W_REVOKE,
    W_COUNT
} write_t;

static uint64_t begin_txn(api_rig_t *rig, write_t write)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__DeleteRangeRequest delete = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    put.key = delete.key = rig_text("k");
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
    Etcdserverpb__RequestOp *ops[] = {&op};
    if (write == W_TXN_DELETE) {
        op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        op.request_delete_range = &delete;
    } else {
        op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        op.request_put = &put;
    }
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    txn.n_failure = 1;
    txn.failure = ops;
    if (write != W_NESTED) {
        return api_rig_unary(rig, METHOD_TXN, &txn);
    }
    Etcdserverpb__RequestOp outer_op = ETCDSERVERPB__REQUEST_OP__INIT;
    Etcdserverpb__RequestOp *outer_ops[] = {&outer_op};
    outer_op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN;
    outer_op.request_txn = &txn;
    Etcdserverpb__TxnRequest outer = ETCDSERVERPB__TXN_REQUEST__INIT;
    outer.n_success = 1;
    outer.success = outer_ops;
    return api_rig_unary(rig, METHOD_TXN, &outer);
}

static uint64_t begin(api_rig_t *rig, write_t write)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__DeleteRangeRequest delete = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    Etcdserverpb__CompactionRequest compact = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    Etcdserverpb__LeaseRevokeRequest revoke = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    put.key = delete.key = rig_text("k");
    compact.revision = 1;
    grant.ttl = 10;
    revoke.id = 1;
    switch (write) {
    case W_PUT: return api_rig_unary(rig, METHOD_PUT, &put);
    case W_DELETE: return api_rig_unary(rig, METHOD_DELETE_RANGE, &delete);
    case W_COMPACT: return api_rig_unary(rig, METHOD_COMPACT, &compact);
    case W_GRANT: return api_rig_unary(rig, METHOD_LEASE_GRANT, &grant);
    case W_REVOKE: return api_rig_unary(rig, METHOD_LEASE_REVOKE, &revoke);
    default: return begin_txn(rig, write);
    }
}

static void expect_read(api_rig_t *rig)
{
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_READ);
    msg_t *answer = msg_new(MSG_READ_AT);
    answer->u.read = msg->u.read;
    answer->u.read.index = rig->index;
    msg_free(&msg);
    core_test_send(&rig->core, ACTOR_REPLICATOR, &answer);
    api_rig_turn(rig);
}

static void expect_proposed(api_rig_t *rig)
{
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    assert_int_equal(msg->u.propose.count, 1);
    msg_free(&msg);
    core_test_expect_nothing(&rig->core);
}

TEST(each_alarm_refuses_its_writes)
{
    api_rig_t *rig = *state;
    static const bool no_space[W_COUNT] = {
        [W_PUT] = true, [W_TXN_PUT] = true, [W_NESTED] = true, [W_GRANT] = true};
    static const struct {
        bool has_nospace, has_corrupt;
    } alarms[] = {{false, false}, {true, false}, {true, true}, {false, true}};
    for (size_t i = 0; i < sizeof alarms / sizeof *alarms; i++) {
        if (i > 0 && alarms[i].has_nospace != alarms[i - 1].has_nospace) {
            api_rig_alarm(rig, (alarm_t){.member_id = OTHER, .type = ALARM_NOSPACE},
                          alarms[i].has_nospace);
        }
        if (i > 0 && alarms[i].has_corrupt != alarms[i - 1].has_corrupt) {
            api_rig_alarm(rig, (alarm_t){.member_id = OTHER, .type = ALARM_CORRUPT},
                          alarms[i].has_corrupt);
        }
        for (write_t write = 0; write < W_COUNT; write++) {
            uint64_t call = begin(rig, write);
            if (!alarms[i].has_corrupt && !(alarms[i].has_nospace && no_space[write])) {
                expect_proposed(rig);
                continue;
            }
            expect_read(rig);
            api_rig_expect_error(rig, call, alarms[i].has_corrupt ? API_CORRUPT : API_NO_SPACE);
            core_test_expect_nothing(&rig->core);
        }
    }
}

static alarm_t waiting_alarm(void)
{
    return (alarm_t){
        .member_id = OTHER, .type = ALARM_NOSPACE, .by_server = true, .note = slice_str(CAPACITY_WAIT_NOTE)};
}

static void pass(api_rig_t *rig, uint64_t us)
{
    rig->core.now_us += us;
    api_rig_turn(rig);
}

static void expect_operation(const proposal_t *proposal, uint32_t op)
{
    assert_true(wire_get_bytes(bytes_slice(proposal->payload), op).len > 0);
}

TEST(writes_wait_in_order_while_another_member_reclaims_space)
{
    api_rig_t *rig = *state;
    api_rig_alarm(rig, waiting_alarm(), true);
    begin(rig, W_REVOKE);
    expect_proposed(rig);
    uint64_t cancelled = begin(rig, W_GRANT);
    uint64_t put = begin(rig, W_PUT);
    begin(rig, W_DELETE);
    api_call_cancel(rig->api, cancelled);
    pass(rig, CAPACITY_WAIT_US / 2);
    api_rig_expect_open(rig, put);
    core_test_expect_nothing(&rig->core);

    api_rig_alarm(rig, waiting_alarm(), false);
    pass(rig, CAPACITY_WAIT_US / 4);
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    assert_int_equal(msg->u.propose.count, 2);
    expect_operation(&msg->u.propose.items[0], OP_PUT);
    expect_operation(&msg->u.propose.items[1], OP_DELETE_RANGE);
    msg_free(&msg);
}

TEST(a_write_stops_waiting_for_a_member_that_never_clears_its_alarm)
{
    api_rig_t *rig = *state;
    api_rig_alarm(rig, waiting_alarm(), true);
    uint64_t put = begin(rig, W_PUT);
    pass(rig, CAPACITY_WAIT_US);
    expect_read(rig);
    api_rig_expect_error(rig, put, API_NO_SPACE);
}

static void set_reachable(api_rig_t *rig, bool is_active)
{
    msg_t *msg = msg_new(MSG_PEER_STATUS);
    msg->u.peer_status = (msg_peer_status_t){.member = OTHER, .is_active = is_active, .since_us = rig->core.now_us};
    core_test_send(&rig->core, ACTOR_PEER, &msg);
}

/* Its full disk may have stopped it. Deletes would then queue behind the puts until an operator disarms the alarm. */
TEST(writes_do_not_wait_for_a_member_that_is_down)
{
    api_rig_t *rig = *state;
    set_reachable(rig, true);
    api_rig_alarm(rig, waiting_alarm(), true);
    set_reachable(rig, false);
    pass(rig, CAPACITY_WAIT_US / 2);
    uint64_t put = begin(rig, W_PUT);
    core_test_expect_nothing(&rig->core);
    pass(rig, CAPACITY_WAIT_US / 2);
    expect_read(rig);
    api_rig_expect_error(rig, put, API_NO_SPACE);
    begin(rig, W_DELETE);
    expect_proposed(rig);
}

static bool has_alarm_metric(api_rig_t *rig)
{
    buf_t page = {0};
    api_space_metrics(rig->api, &page);
    char *text = buf_take_text(&page);
    bool has = strstr(text, "etcd_debugging_server_alarms{") != NULL;
    free(text);
    return has;
}

TEST(metrics_report_a_waiting_alarm_only_if_it_rejects_writes)
{
    api_rig_t *rig = *state;
    set_reachable(rig, true);
    api_rig_alarm(rig, waiting_alarm(), true);
    assert_false(has_alarm_metric(rig));
    set_reachable(rig, false);
    pass(rig, CAPACITY_WAIT_US);
    assert_true(has_alarm_metric(rig));
}

TEST(a_compaction_overtakes_the_writes_that_wait_for_its_space)
{
    api_rig_t *rig = *state;
    api_rig_alarm(rig, waiting_alarm(), true);
    uint64_t put = begin(rig, W_PUT);
    begin(rig, W_COMPACT);
    expect_proposed(rig);
    api_rig_expect_open(rig, put);
}

TEST(a_write_does_not_wait_if_another_alarm_refuses_it)
{
    api_rig_t *rig = *state;
    api_rig_alarm(rig, waiting_alarm(), true);
    api_rig_alarm(rig, (alarm_t){.member_id = OTHER + 1, .type = ALARM_NOSPACE}, true);
    uint64_t put = begin(rig, W_PUT);
    expect_read(rig);
    api_rig_expect_error(rig, put, API_NO_SPACE);
}

/* Another member has answered that the alarm is disarmed; this one has not applied that yet. */
TEST(a_write_after_an_alarm_is_disarmed_is_not_refused)
{
    api_rig_t *rig = *state;
    const alarm_t alarm = {.member_id = OTHER, .type = ALARM_NOSPACE};
    for (write_t write = 0; write < W_COUNT; write++) {
        if (write != W_PUT && write != W_TXN_PUT && write != W_GRANT) {
            continue;
        }
        api_rig_alarm(rig, alarm, true);
        uint64_t call = begin(rig, write);
        msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_READ);
        msg_t *answer = msg_new(MSG_READ_AT);
        answer->u.read = msg->u.read;
        answer->u.read.index = rig->index + 1; /* the entry that disarms it */
        msg_free(&msg);
        core_test_send(&rig->core, ACTOR_REPLICATOR, &answer);
        api_rig_turn(rig);
        api_rig_expect_open(rig, call);
        core_test_expect_nothing(&rig->core);
        api_rig_alarm(rig, alarm, false);
        api_rig_turn(rig);
        expect_proposed(rig);
        api_rig_expect_open(rig, call);
    }
}

TEST(reads_work_under_any_alarm)
{
    api_rig_t *rig = *state;
    api_rig_alarm(rig, (alarm_t){.member_id = OTHER, .type = ALARM_CORRUPT}, true);
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = rig_text("k");
    uint64_t call = api_rig_unary(rig, METHOD_RANGE, &range);
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
    Etcdserverpb__RequestOp *ops[] = {&op};
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    op.request_range = &range;
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    txn.n_success = 1;
    txn.success = ops;
    uint64_t other = api_rig_unary(rig, METHOD_TXN, &txn);
    api_rig_serve(rig);
    api_rig_free_message(
        api_rig_expect_answer(rig, call, &etcdserverpb__range_response__descriptor));
    api_rig_free_message(
        api_rig_expect_answer(rig, other, &etcdserverpb__txn_response__descriptor));
}

FIXTURE(NULL, NULL)

TEST(alarms_are_listed_at_any_feature_level)
{
    api_rig_t *rig = api_rig_new_ready();
    expect_alarms(rig, ask(rig, ALARM_GET, 0, ALARM_NONE), 0, 0);
    api_rig_free(&rig);
}

static void finish(api_rig_t *rig, uint64_t request)
{
    msg_t *msg = msg_new(MSG_RESULT);
    msg->u.result.items = xcalloc(1, sizeof(result_t));
    msg->u.result.items[0].req_id = request;
    msg->u.result.count = 1;
    core_test_send(&rig->core, ACTOR_APPLIER, &msg);
}

/* The first rejected write gets its error only after the alarm is committed. */
TEST(a_store_at_its_quota_refuses_writes_and_raises_the_alarm)
{
    enum { QUOTA = 100000 };
    api_rig_t *rig = api_rig_new(&(rig_options_t){.quota_bytes = QUOTA});
    api_rig_ready(rig);
    char *value = xcalloc(1, QUOTA);
    memset(value, 'x', QUOTA - 1);
    api_rig_put(rig, "large", value);
    free(value);
    begin(rig, W_PUT);
    expect_proposed(rig); /* there is no quota below LEVEL_ALARMS */
    api_rig_level(rig, LEVEL_FLOOR);
    begin(rig, W_DELETE);
    expect_proposed(rig);

    uint64_t first = begin(rig, W_PUT);
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    uint64_t request = msg->u.propose.items[0].req_id;
    slice_t payload = bytes_slice(msg->u.propose.items[0].payload);
    Etcdserverpb__InternalRaftRequest *entry =
        etcdserverpb__internal_raft_request__unpack(NULL, payload.len, payload.data);
    assert_non_null(entry->alarm);
    assert_true(entry->alarm->memberid == RIG_MEMBER_ID);
    assert_int_equal(entry->alarm->alarm, ALARM_NOSPACE);
    assert_int_equal(entry->alarm->base.n_unknown_fields, 1); /* the by_server field */
    etcdserverpb__internal_raft_request__free_unpacked(entry, NULL);
    msg_free(&msg);
    api_rig_expect_open(rig, first);
    api_rig_expect_error(rig, begin(rig, W_TXN_PUT), API_NO_SPACE);
    api_rig_expect_error(rig, begin(rig, W_GRANT), API_NO_SPACE);
    core_test_expect_nothing(&rig->core);
    api_rig_alarm(
        rig, (alarm_t){.member_id = RIG_MEMBER_ID, .type = ALARM_NOSPACE, .by_server = true}, true);
    finish(rig, request);
    api_rig_expect_error(rig, first, API_NO_SPACE);

    api_rig_delete(rig, "large"); /* the in-memory store keeps only history */
    api_rig_compact(rig, mvcc_current(rig->mvcc)->revision);
    size_t removed = 0;
    while (mvcc_compact_step(rig->mvcc, 100, &removed) == MVCC_MORE_WORK) {
    }
    api_rig_alarm(rig, (alarm_t){.member_id = RIG_MEMBER_ID, .type = ALARM_NOSPACE}, false);
    begin(rig, W_PUT);
    expect_proposed(rig);
    api_rig_free(&rig);
}

TEST(with_compact_when_full_a_write_waits_before_it_raises_the_alarm)
{
    api_rig_t *rig = api_rig_new(&(rig_options_t){.has_full_disk = true, .compacts_when_full = true});
    api_rig_ready(rig);
    api_rig_level(rig, LEVEL_FLOOR);
    begin(rig, W_PUT);
    pass(rig, CAPACITY_WAIT_US / 2);
    core_test_expect_nothing(&rig->core);
    pass(rig, CAPACITY_WAIT_US / 2);
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    expect_operation(&msg->u.propose.items[0], OP_ALARM);
    msg_free(&msg);
    api_rig_free(&rig);
}

/* The call that proposed the alarm has ended. An earlier request in flight must not be mistaken for it. */
TEST(the_next_write_raises_the_alarm_if_none_is_in_flight)
{
    enum { QUOTA = 100000 };
    api_rig_t *rig = api_rig_new(&(rig_options_t){.quota_bytes = QUOTA});
    api_rig_ready(rig);
    char *value = xcalloc(1, QUOTA);
    memset(value, 'x', QUOTA - 1);
    api_rig_put(rig, "large", value);
    free(value);
    api_rig_level(rig, LEVEL_FLOOR);
    begin(rig, W_DELETE);
    expect_proposed(rig); /* and stays in flight */
    uint64_t cancelled = begin(rig, W_PUT); /* proposes the alarm */
    expect_proposed(rig);
    api_call_cancel(rig->api, cancelled);
    uint64_t call = begin(rig, W_PUT);
    expect_proposed(rig);
    api_rig_expect_open(rig, call);
    api_rig_free(&rig);
}
