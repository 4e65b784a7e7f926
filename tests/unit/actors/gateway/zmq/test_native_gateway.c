/* The native gateway in a whole member on virtual time: calls through log and store, the same store as the other
 * gateway's, when it attends, events from a watch of its own, and what a crash leaves of it. */
#include <etcd/rpc.pb-c.h>
#include <stdlib.h>

#include "base/buf.h"
#include "messages/zmq/native_event.h"
#include "tests/support/test.h"
#include "tests/support/virtual_node.h"

typedef struct {
    virtual_node_t *node;
    size_t attended, left, told; /* SUBSCRIBE_APPLIED with true and false, APPLIED to the gateway */
    size_t events, marks, closed;
    uint64_t received;
    bytes_t *body; /* of what was heard last */
    native_header_t heard;
} rig_t;

static void on_trace(void *context, const char *line)
{
    rig_t *rig = context;
    bool to_native = strstr(line, "-> zmq_gateway");
    rig->told += to_native && strstr(line, " APPLIED ");
    rig->attended += strstr(line, "SUBSCRIBE_APPLIED wanted=1") != NULL;
    rig->left += strstr(line, "SUBSCRIBE_APPLIED wanted=0") != NULL;
}

static void on_answer(void *context, uint64_t call, slice_t message)
{
    (void)context;
    (void)call;
    (void)message;
}

static void on_end(void *context, uint64_t call, grpc_code_t code, const char *text)
{
    (void)context;
    (void)call;
    (void)text;
    assert_int_equal(code, GRPC_OK);
}

static void on_publication(void *context, const slice_t *frames, size_t count)
{
    rig_t *rig = context;
    assert_true(count >= 2 && frames[0].len > 0);
    bool is_closed = native_closed_read(frames[1]);
    rig->closed += is_closed;
    rig->marks += frames[0].data[0] == NATIVE_MARKS && !is_closed;
    rig->events += frames[0].data[0] == NATIVE_EVENTS;
}

static int setup(void **state)
{
    rig_t *rig = calloc(1, sizeof *rig);
    virtual_node_hooks_t hooks = {.context = rig,
                                  .trace = on_trace,
                                  .answer = on_answer,
                                  .end = on_end,
                                  .publication = on_publication};
    rig->node = virtual_node_new(&hooks, 7);
    virtual_node_start(rig->node);
    *state = rig;
    return 0;
}

static int teardown(void **state)
{
    rig_t *rig = *state;
    virtual_node_destroy(&rig->node);
    bytes_unref(&rig->body);
    free(rig);
    return 0;
}

static void say(rig_t *rig, native_command_t command, uint64_t call, const char *method,
                const buf_t *body)
{
    uint8_t bytes[NATIVE_HEADER_BYTES];
    native_header_t header = {.command = command,
                              .call = call,
                              .flags = command == NATIVE_CALL ? NATIVE_FLAG_END : 0,
                              .octets = command == NATIVE_HELLO ? 0 : rig->received};
    native_header_write(bytes, &header);
    slice_t frames[3] = {slice(bytes, sizeof bytes)};
    size_t count = 1;
    if (method) {
        frames[count++] = slice_str(method);
        frames[count++] = buf_slice(body);
    }
    sessions_input(zmq_gateway_sessions(virtual_node_native(rig->node)), slice_str("client"),
                   frames, count, virtual_node_now_us(rig->node));
    virtual_node_native_turn(rig->node);
}

/* The next message; fails when there is none. */
static void hear(rig_t *rig, native_command_t command)
{
    native_output_t out;
    assert_true(sessions_output(zmq_gateway_sessions(virtual_node_native(rig->node)), &out));
    bytes_unref(&rig->body);
    rig->body = out.body;
    slice_t frames[2] = {slice(out.header, sizeof out.header), bytes_slice(out.body)};
    native_message_t message;
    assert_int_equal(native_decode(NATIVE_FROM_SERVER, frames, out.body ? 2 : 1, &message),
                     NATIVE_OK);
    assert_int_equal(message.header.command, command);
    rig->heard = message.header;
    if (command == NATIVE_DONE || command == NATIVE_REPLY) {
        assert_true(message.header.octets == rig->received);
        rig->received += native_octets(message.body.len);
    }
    virtual_node_native_turn(rig->node);
}

static void greet(rig_t *rig)
{
    rig->received = 0;
    say(rig, NATIVE_HELLO, 1, NULL, NULL);
    hear(rig, NATIVE_WELCOME);
}

static void key_value(buf_t *out, const char *key, const char *value)
{
    buf_clear(out);
    buf_field_bytes(out, 1, slice_str(key));
    if (value) {
        buf_field_bytes(out, 2, slice_str(value));
    }
}

static void put(rig_t *rig, uint64_t call, const char *key, const char *value)
{
    buf_t body = {0};
    key_value(&body, key, value);
    say(rig, NATIVE_CALL, call, "etcdserverpb.KV/Put", &body);
    hear(rig, NATIVE_DONE);
    assert_true(rig->heard.call == call && rig->heard.argument == GRPC_OK);
    buf_deinit(&body);
}

static void put_over_grpc(rig_t *rig, const char *key, const char *value)
{
    buf_t body = {0};
    key_value(&body, key, value);
    virtual_node_call(rig->node, METHOD_PUT, buf_slice(&body), false);
    buf_deinit(&body);
}

static void expect_stored(rig_t *rig, uint64_t call, const char *key, const char *value)
{
    buf_t body = {0};
    key_value(&body, key, NULL);
    say(rig, NATIVE_CALL, call, "etcdserverpb.KV/Range", &body);
    hear(rig, NATIVE_DONE);
    slice_t bytes = bytes_slice(rig->body);
    Etcdserverpb__RangeResponse *range =
        etcdserverpb__range_response__unpack(NULL, bytes.len, bytes.data);
    assert_non_null(range);
    assert_int_equal(range->n_kvs, 1);
    assert_int_equal(range->kvs[0]->value.len, strlen(value));
    assert_memory_equal(range->kvs[0]->value.data, value, strlen(value));
    etcdserverpb__range_response__free_unpacked(range, NULL);
    buf_deinit(&body);
}

FIXTURE(setup, teardown)

TEST(both_gateways_show_one_store)
{
    rig_t *rig = *state;
    greet(rig);
    put(rig, 1, "a", "native");
    expect_stored(rig, 2, "a", "native");
    put_over_grpc(rig, "a", "grpc");
    expect_stored(rig, 3, "a", "grpc");
}

/* Spans do not wake a gateway without clients; who comes hears at once how far the store is. */
TEST(it_attends_while_somebody_is_there)
{
    rig_t *rig = *state;
    for (int i = 0; i < 10; i++) {
        put_over_grpc(rig, "a", "1");
    }
    assert_int_equal(rig->told, 0);
    greet(rig);
    assert_int_equal(rig->attended, 1);
    assert_int_equal(rig->told, 1);
    expect_stored(rig, 1, "a", "1");
    put_over_grpc(rig, "a", "2");
    assert_int_equal(rig->told, 2);
    say(rig, NATIVE_BYE, 0, NULL, NULL);
    assert_int_equal(rig->left, 1);
    put_over_grpc(rig, "a", "3");
    assert_int_equal(rig->told, 2);
    greet(rig);
    expect_stored(rig, 1, "a", "3");
    virtual_node_advance(rig->node, 10000000); /* it says nothing more, and is gone */
    assert_int_equal(rig->left, 2);
    assert_int_equal(rig->attended, 2);
}

static void subscribe(rig_t *rig, uint8_t first, const char *key)
{
    buf_t message = {0};
    buf_t subscription = {0};
    native_subscription(&subscription, NATIVE_EVENTS, slice_str(key), false);
    buf_byte(&message, first);
    buf_append(&message, subscription.data, subscription.len);
    publisher_subscription(zmq_gateway_publisher(virtual_node_native(rig->node)),
                           buf_slice(&message), virtual_node_now_us(rig->node));
    virtual_node_native_turn(rig->node);
    buf_deinit(&subscription);
    buf_deinit(&message);
}

TEST(events_are_published_for_who_subscribes)
{
    rig_t *rig = *state;
    put_over_grpc(rig, "k/1", "before");
    assert_int_equal(rig->events, 0);
    subscribe(rig, 1, "k/");
    assert_int_equal(rig->attended, 1);
    put_over_grpc(rig, "k/1", "1");
    put_over_grpc(rig, "other", "1");
    assert_int_equal(rig->events, 1);
    greet(rig);
    put(rig, 1, "k/2", "over the same gateway");
    assert_int_equal(rig->events, 2);
    say(rig, NATIVE_BYE, 0, NULL, NULL);
    assert_int_equal(rig->left, 0); /* the subscription is still there */
    size_t marks = rig->marks;
    virtual_node_advance(rig->node, 3000000);
    assert_true(rig->marks >= marks + 2);
    subscribe(rig, 0, "k/");
    virtual_node_advance(rig->node, 6000000); /* it has lingered */
    put_over_grpc(rig, "k/1", "2");
    assert_int_equal(rig->events, 2);
    marks = rig->marks;
    virtual_node_advance(rig->node, 3000000);
    assert_int_equal(rig->marks, marks);
}

/* ---- users ---- */

static void change_users(rig_t *rig, method_t method, const char *name, const char *role)
{
    buf_t body = {0};
    if (name) {
        key_value(&body, name, role);
    }
    virtual_node_call(rig->node, method, buf_slice(&body), false);
    buf_deinit(&body);
}

static void enforce_users(rig_t *rig)
{
    static const uint8_t add_root[] = "\x0a\x04root\x1a\x02\x08\x01"; /* without a password */
    virtual_node_call(rig->node, METHOD_AUTH_USER_ADD, slice(add_root, sizeof add_root - 1), false);
    change_users(rig, METHOD_AUTH_USER_GRANT_ROLE, "root", "root");
    change_users(rig, METHOD_AUTH_ENABLE, NULL, NULL);
    virtual_node_be(rig->node, "root");
}

/* The publish socket does not know who reads. */
TEST(while_users_are_enforced_no_events_are_published)
{
    rig_t *rig = *state;
    subscribe(rig, 1, "k/");
    put_over_grpc(rig, "k/1", "1");
    assert_int_equal(rig->events, 1);
    enforce_users(rig);
    put_over_grpc(rig, "k/1", "secret");
    size_t marks = rig->marks;
    virtual_node_advance(rig->node, 3000000);
    assert_int_equal(rig->events, 1);
    assert_int_equal(rig->marks, marks);
    assert_in_range(rig->closed, 2, 4); /* it says so each second */
    change_users(rig, METHOD_AUTH_DISABLE, NULL, NULL);
    put_over_grpc(rig, "k/1", "2");
    virtual_node_advance(rig->node, 3000000);
    assert_true(rig->events > 1);
}

/* Every call that needs a user, by a native client, which has none. */
TEST(native_clients_are_refused_like_others_without_a_user)
{
    rig_t *rig = *state;
    buf_t body = {0}, txn = {0};
    uint64_t call = 0;
    enforce_users(rig);
    greet(rig);
    key_value(&body, "a", "1");
    buf_append(&txn,
               "\x12\x05\x0a\x03\x0a\x01"
               "a",
               7); /* that reads a key: an empty one is everybody's */
    for (int i = 0; i < METHOD_COUNT; i++) {
        const method_info_t *method = method_info((method_t)i);
        bool is_open = strstr(method->service, "Health") || i == METHOD_AUTH_STATUS ||
                       i == METHOD_AUTHENTICATE;
        if (is_open || method->type != RPC_UNARY || i == METHOD_NATIVE_RESTORE) {
            continue;
        }
        buf_t empty = {0};
        bool has_key = i == METHOD_RANGE || i == METHOD_PUT || i == METHOD_DELETE_RANGE;
        say(rig, NATIVE_CALL, ++call, method->path + 1,
            has_key           ? &body
            : i == METHOD_TXN ? &txn
                              : &empty);
        virtual_node_advance(rig->node, 1000);
        hear(rig, NATIVE_DONE);
        if (rig->heard.argument == GRPC_OK) {
            fail_msg("%s is open", method->path);
        }
    }
    buf_deinit(&txn);
    buf_deinit(&body);
}

static const char *sender(void *context)
{
    return *(const char **)context;
}

/* The allowed key of a client says who it is. */
TEST(keys_name_users)
{
    rig_t *rig = *state;
    const char *who = "root";
    const sessions_log_t log = {.slow.from_us = UINT64_MAX, .user = sender, .context = &who};
    sessions_set_log(zmq_gateway_sessions(virtual_node_native(rig->node)), &log);
    enforce_users(rig);
    greet(rig);
    put(rig, 1, "a", "1");
    who = "alice";
    buf_t key = {0};
    key_value(&key, "a", NULL);
    sessions_left(zmq_gateway_sessions(virtual_node_native(rig->node)), slice_str("client"));
    greet(rig);
    say(rig, NATIVE_CALL, 3, "etcdserverpb.KV/Range", &key);
    hear(rig, NATIVE_DONE);
    assert_int_equal(rig->heard.argument, GRPC_PERMISSION_DENIED);
    buf_deinit(&key);
}

TEST(sessions_end_with_the_process)
{
    rig_t *rig = *state;
    greet(rig);
    put(rig, 1, "a", "kept");
    virtual_node_crash(rig->node, CRASH_PROCESS, 0);
    virtual_node_start(rig->node);
    say(rig, NATIVE_PING, 0, NULL, NULL);
    hear(rig, NATIVE_ERROR);
    assert_int_equal(rig->heard.argument, NATIVE_HELLO_FIRST);
    greet(rig);
    expect_stored(rig, 1, "a", "kept");
}

static void count_close(void *context, slice_t route)
{
    assert_true(slice_equal(route, slice_str("client")));
    ++*(size_t *)context;
}

TEST(a_member_that_stays_behind_disconnects_its_clients_once)
{
    static const struct {
        bool is_timed_out;
        size_t closes;
    } steps[] = {{false, 0}, {true, 1}, {true, 1}, {false, 1}, {true, 2}};
    rig_t *rig = *state;
    zmq_gateway_t *gateway = virtual_node_native(rig->node);
    size_t closes = 0;
    greet(rig);
    sessions_set_transport(zmq_gateway_sessions(gateway),
                           &(sessions_transport_t){.close = count_close, .context = &closes});
    for (size_t i = 0; i < sizeof steps / sizeof *steps; i++) {
        msg_t *msg = msg_new(MSG_BEHIND);
        msg->u.behind = (behind_t){.cause = BEHIND_DISK,
                                   .others_serve = true,
                                   .is_sustained = true,
                                   .is_unanswered = true,
                                   .is_timed_out = steps[i].is_timed_out};
        zmq_gateway_ops.step(
            gateway, &(step_in_t){.msg = msg, .now_us = virtual_node_now_us(rig->node)}, NULL);
        msg_free(&msg);
        assert_int_equal(closes, steps[i].closes);
    }
}
