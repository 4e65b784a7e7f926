/* How local calls differ from a client's calls. */
#include <stdio.h>

#include "actors/gateway/api/local_calls.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

typedef struct {
    size_t messages, bytes;
    unsigned ends;
    grpc_code_t code;
} received_t;

static void on_message(void *context, slice_t message)
{
    received_t *received = context;
    received->messages++;
    received->bytes += message.len;
}

static void on_finish(void *context, grpc_code_t code, const char *text)
{
    received_t *received = context;
    (void)text;
    received->ends++;
    received->code = code;
}

static bytes_t *range_of_a(void)
{
    return bytes_new("\x0a\x01"
                     "a",
                     3);
}

TEST(a_local_call_is_answered_but_not_counted)
{
    api_rig_t *rig = api_rig_new_ready();
    received_t received = {0};
    local_call_t call = {.context = &received, .message = on_message, .finish = on_finish};
    bytes_t *request = range_of_a();
    local_call_unary(&call, rig->api, METHOD_RANGE, &request, rig->core.now_us);
    assert_null(request);
    assert_true(call.id != 0 && received.ends == 0);
    api_rig_serve(rig);
    assert_true(call.id == 0 && received.messages == 1 && received.ends == 1 &&
                received.code == GRPC_OK);
    const rpc_metrics_t *rpc = api_rpc_metrics(rig->api);
    assert_int_equal(rpc->started[METHOD_RANGE], 0);
    assert_int_equal(rpc->received[METHOD_RANGE], 0);
    assert_int_equal(rpc->sent[METHOD_RANGE], 0);
    assert_int_equal(rpc->handled[METHOD_RANGE][GRPC_OK], 0);
    assert_int_equal(rpc->client_count, 0);
    api_rig_free(&rig);
}

/* Begins a long read of a revision that has no keys. Then memory is exhausted, and each turn has a write. Returns the
 * read's status. */
static grpc_code_t read_while_exhausted(method_t method, bool is_own)
{
    api_rig_t *rig = api_rig_new_ready();
    rig->memory.limit = 256 << 20;
    for (int i = 0; i < 20000; i++) {
        char key[16];
        snprintf(key, sizeof key, "k%05d", i);
        api_rig_put(rig, key, "v");
    }
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = rig_text("k");
    range.range_end = rig_text("l");
    range.revision = 1;
    range.count_only = range.serializable = true;
    uint8_t packed[32];
    bytes_t *request = bytes_new(packed, etcdserverpb__range_request__pack(&range, packed));
    received_t received = {0};
    local_call_t call = {.context = &received, .finish = on_finish, .is_own = is_own};
    local_call_unary(&call, rig->api, method, &request, rig->core.now_us);
    api_rig_turn(rig);
    assert_int_equal(received.ends, 0);
    rig->memory.allocated = 192 << 20;
    for (int turn = 0; turn < 100 && received.ends == 0; turn++) {
        api_rig_put(rig, "a", "b");
        api_rig_turn(rig);
    }
    assert_int_equal(received.ends, 1);
    api_rig_free(&rig);
    return received.code;
}

TEST(a_count_does_not_start_over_in_each_turn_while_memory_is_exhausted)
{
    assert_int_equal(read_while_exhausted(METHOD_RANGE, true), GRPC_OK);
}

/* Each client of an event stream makes such a call. */
TEST(only_the_member_s_own_streams_continue_while_memory_is_exhausted)
{
    assert_int_equal(read_while_exhausted(METHOD_RANGE_STREAM, true), GRPC_OK);
    assert_int_equal(read_while_exhausted(METHOD_RANGE_STREAM, false),
                     api_error_code(API_TOO_MANY_REQUESTS));
}

/* Returns the status of a read whose index is `behind` entries ahead of an applier that never finishes an entry. */
static grpc_code_t read_during_large_entry(unsigned flags, uint64_t behind, bool is_progressing)
{
    api_rig_t *rig = api_rig_new(&(rig_options_t){.counts_load = true});
    api_rig_ready(rig);
    rig->applier_metrics.parts_written++; /* before the check, so it proves nothing */
    rig->core.now_us++;
    received_t received = {0};
    local_call_t call = {.context = &received, .finish = on_finish, .is_own = true, .flags = flags};
    bytes_t *request = range_of_a();
    local_call_unary(&call, rig->api, METHOD_RANGE, &request, rig->core.now_us);
    api_rig_turn(rig);
    msg_t *read = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_READ);
    msg_t *reply = msg_new(MSG_READ_AT);
    reply->u.read = (msg_read_t){.read_id = read->u.read.read_id, .index = rig->index + behind};
    core_test_send(&rig->core, ACTOR_REPLICATOR, &reply);
    msg_free(&read);
    for (int turn = 0; received.ends == 0; turn++) {
        assert_true(turn < 1000);
        rig->applier_metrics.parts_written += is_progressing;
        rig->core.now_us += 50000;
        api_rig_turn(rig);
    }
    api_rig_free(&rig);
    return received.code;
}

TEST(a_health_check_passes_during_a_large_entry_only_if_the_applier_makes_progress)
{
    assert_int_equal(read_during_large_entry(CALL_HEALTH_CHECK, 1, true), GRPC_OK);
    assert_int_equal(read_during_large_entry(CALL_HEALTH_CHECK, 1, false), GRPC_UNAVAILABLE);
    assert_int_equal(read_during_large_entry(CALL_HEALTH_CHECK, LIMIT_APPLY_BACKLOG + 1, true),
                     GRPC_UNAVAILABLE);
    assert_int_equal(read_during_large_entry(0, 1, true), GRPC_UNAVAILABLE);
}

TEST(a_learner_serves_it)
{
    api_rig_t *rig = api_rig_new_ready();
    rig_member_t members[] = {{.id = 5, .name = "m5", .peer_url = "http://a:1"},
                              {.name = "m1", .peer_url = "http://b:1", .learner = true}};
    api_rig_role(rig, ROLE_FOLLOWER, 5);
    api_rig_members(rig, members, 2);
    api_rig_turn(rig);
    assert_true(api_status(rig->api).is_learner);
    received_t received = {0};
    local_call_t call = {.context = &received, .finish = on_finish}; /* discards responses */
    bytes_t *request = range_of_a();
    local_call_unary(&call, rig->api, METHOD_RANGE, &request, rig->core.now_us);
    api_rig_serve(rig);
    assert_true(received.ends == 1 && received.code == GRPC_OK);
    api_rig_free(&rig);
}

/* Responses count as consumed immediately, and the watch actor is notified at the end of the turn. */
TEST(its_responses_count_as_consumed)
{
    api_rig_t *rig = api_rig_new_ready();
    received_t received = {0};
    local_call_t call = {.context = &received, .message = on_message, .finish = on_finish};
    local_call_begin(&call, rig->api, METHOD_WATCH, rig->core.now_us);
    bytes_t *request = bytes_new("\x0a\x03\x0a\x01"
                                 "a",
                                 5);
    api_call_message(rig->api, call.id, &request, rig->core.now_us);
    api_rig_turn(rig);
    msg_t *msg = core_test_expect(&rig->core, ACTOR_WATCH, MSG_WATCH_CREATE);
    assert_int_equal(msg->u.watch_create.stream, call.id);
    msg_free(&msg);
    const watch_item_t items[] = {{.type = WATCH_ITEM_CREATED, .stream = call.id, .revision = 1},
                                  {.type = WATCH_ITEM_EVENTS,
                                   .stream = call.id,
                                   .revision = 2,
                                   .events = bytes_new("\x5a\x05\x12\x03\x0a\x01"
                                                       "a",
                                                       7)}};
    msg = msg_new(MSG_WATCH_OUT);
    msg->u.watch_out.items = xcalloc(2, sizeof *items);
    memcpy(msg->u.watch_out.items, items, sizeof items);
    msg->u.watch_out.count = 2;
    core_test_send(&rig->core, ACTOR_WATCH, &msg);
    assert_int_equal(received.messages, 2);
    api_rig_turn(rig);
    msg = core_test_expect(&rig->core, ACTOR_WATCH, MSG_WATCH_CONSUMED);
    assert_int_equal(msg->u.watch_stream.bytes, 7);
    msg_free(&msg);
    local_call_cancel(&call, rig->api);
    local_call_cancel(&call, rig->api);
    assert_true(call.id == 0 && received.ends == 0);
    api_rig_free(&rig);
}

TEST(it_can_fail_at_its_start)
{
    api_rig_t *rig = api_rig_new_ready();
    msg_t *msg = msg_new(MSG_STOP);
    core_test_send(&rig->core, ACTOR_NONE, &msg);
    received_t received = {0};
    local_call_t call = {.context = &received, .message = on_message, .finish = on_finish};
    bytes_t *request = range_of_a();
    local_call_unary(&call, rig->api, METHOD_RANGE, &request, rig->core.now_us);
    assert_true(call.id == 0 && received.ends == 1 && received.code == api_error_code(API_STOPPED));
    api_rig_free(&rig);
}
