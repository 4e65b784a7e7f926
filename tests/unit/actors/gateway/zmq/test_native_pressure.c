/* Clients that accept no parts: their large responses wait for memory, and their connections are paused when they send
 * too much. The transport is a fake that knows the routes "a" to "c". */
#include "messages/field_numbers.h"
#include "messages/zmq/native_pace.h"
#include "tests/support/sessions_rig.h"

FIXTURE(setup, teardown)

enum { MIB = 1 << 20, LARGE = 3 * MIB, PART = 100000 };

typedef struct {
    size_t unsent;
    bool is_paused, is_closed;
} fake_connection_t;

static fake_connection_t connections[3];

static fake_connection_t *connection_of(slice_t route)
{
    static fake_connection_t none;
    return route.len ? &connections[route.data[0] - 'a'] : &none;
}

static size_t on_unsent(void *context, slice_t route)
{
    (void)context;
    return connection_of(route)->unsent;
}

static void on_pause(void *context, slice_t route, bool is_paused)
{
    (void)context;
    connection_of(route)->is_paused = is_paused;
}

static void on_close(void *context, slice_t route)
{
    (void)context;
    *connection_of(route) = (fake_connection_t){.is_closed = true};
}

static void leave_room(rig_t *rig, size_t bytes)
{
    rig->memory.overhead = 0;
    rig->memory.overhead = memory_room(&rig->memory) - bytes;
}

static rig_t *start(void **state)
{
    rig_t *rig = rig_of(state);
    memset(connections, 0, sizeof connections);
    const sessions_transport_t transport = {
        .unsent = on_unsent, .pause = on_pause, .close = on_close};
    sessions_set_transport(rig->sessions, &transport);
    rig->api->hold = true;
    greet(rig, "a");
    greet(rig, "b");
    greet(rig, "c");
    return rig;
}

/* A response that the request core produces one part at a time. */
typedef struct {
    fake_call_t *call;
    size_t len, produced;
} producer_t;

static producer_t ask(rig_t *rig, const char *route, uint64_t id, const char *method, size_t len)
{
    call_with(rig, route, id, method, "", NATIVE_FLAG_END);
    assert_true(sessions_begin_parts(rig->sessions, last_call(rig)->id, len));
    return (producer_t){.call = last_call(rig), .len = len};
}

static producer_t list(rig_t *rig, const char *route, size_t len)
{
    return ask(rig, route, 1, "etcdserverpb.KV/Range", len);
}

/* Returns true if the response is complete, and false if it has to wait. */
static bool produce(rig_t *rig, producer_t *self)
{
    sessions_tick(rig->sessions, rig->now_us);
    while (self->produced < self->len && self->produced == self->call->sent_bytes) {
        size_t len = self->len - self->produced < PART ? self->len - self->produced : PART;
        uint8_t *data = NULL;
        bytes_t *part = bytes_alloc(len, &data);
        memset(data, (int)(self->produced / PART), len);
        self->produced += len;
        sessions_part(rig->sessions, self->call->id, &part);
        sessions_tick(rig->sessions, rig->now_us);
    }
    return self->produced == self->len;
}

static void complete(rig_t *rig, producer_t *self, const char *route)
{
    assert_true(produce(rig, self));
    hear_all(rig);
    fake_finish(rig->api, self->call->id, GRPC_OK, "");
    slice_t body = hear(rig, route, NATIVE_DONE)->body;
    assert_int_equal(body.len, self->len);
    for (size_t i = 0; i < body.len; i += PART / 2) {
        assert_int_equal(body.data[i], i / PART);
    }
    connection_of(slice_str(route))->unsent += body.len;
}

/* All clients stay alive, but acknowledge nothing. */
static void pass_ms(rig_t *rig, int ms)
{
    for (; ms > 0; ms -= 100) {
        rig->now_us += 100000;
        say(rig, "a", NATIVE_PONG, 0);
        say(rig, "b", NATIVE_PONG, 0);
        say(rig, "c", NATIVE_PONG, 0);
        sessions_tick(rig->sessions, rig->now_us);
    }
}

TEST(large_responses_get_their_memory_in_turn_and_small_ones_at_once)
{
    rig_t *rig = start(state);
    leave_room(rig, WHOLE_MAX);
    producer_t a = list(rig, "a", LARGE);
    producer_t b = list(rig, "b", LARGE);
    producer_t c = list(rig, "c", MIB);
    assert_false(produce(rig, &b));
    complete(rig, &c, "c");
    complete(rig, &a, "a");
    assert_false(produce(rig, &b));
    connections[0].unsent = 0;
    complete(rig, &b, "b");
}

TEST(a_response_that_can_never_fit_is_left_to_the_request_core)
{
    rig_t *rig = start(state);
    call_with(rig, "a", 1, "etcdserverpb.KV/Range", "", NATIVE_FLAG_END);
    assert_false(sessions_begin_parts(rig->sessions, last_call(rig)->id, WHOLE_MAX + 1));
}

TEST(a_response_that_fails_or_loses_its_client_frees_its_memory)
{
    rig_t *rig = start(state);
    leave_room(rig, WHOLE_MAX);
    producer_t a = list(rig, "a", LARGE);
    producer_t b = ask(rig, "b", 1, "etcdserverpb.KV/Txn", LARGE);
    producer_t c = list(rig, "c", LARGE);
    assert_true(produce(rig, &a));
    fake_finish(rig->api, a.call->id, GRPC_UNAVAILABLE, "no");
    hear_failed(rig, "a", 1, GRPC_UNAVAILABLE, "no");
    assert_false(produce(rig, &c));
    sessions_left(rig->sessions, slice_str("b"));
    assert_true(b.call->cancelled);
    complete(rig, &c, "c");
}

TEST(a_slow_client_blocks_nobody_while_the_budget_lasts)
{
    rig_t *rig = start(state);
    leave_room(rig, WHOLE_MAX);
    producer_t a = list(rig, "a", WHOLE_MAX - LARGE);
    complete(rig, &a, "a");
    pass_ms(rig, 5000);
    producer_t b = list(rig, "b", LARGE);
    complete(rig, &b, "b");
    assert_int_equal(metric(rig, METRIC_NATIVE_CLIENTS), 3);
}

TEST(when_memory_runs_out_the_largest_holder_loses_its_session_and_not_the_oldest)
{
    rig_t *rig = start(state);
    leave_room(rig, 2 * WHOLE_MAX);
    producer_t a = list(rig, "a", LARGE);
    complete(rig, &a, "a");
    pass_ms(rig, 5000);
    producer_t b = list(rig, "b", WHOLE_MAX);
    complete(rig, &b, "b");
    producer_t c = list(rig, "c", LARGE);
    leave_room(rig, WHOLE_MAX);
    pass_ms(rig, 2900);
    assert_int_equal(metric(rig, METRIC_NATIVE_CLIENTS), 3);
    pass_ms(rig, 100);
    assert_true(!connections[0].is_closed && connections[1].is_closed);
    complete(rig, &c, "c");
}

TEST(a_stream_of_joined_messages_pauses_while_the_window_is_full)
{
    rig_t *rig = start(state);
    producer_t a = ask(rig, "a", 1, "etcdserverpb.KV/RangeStream", 2 * PART);
    assert_true(produce(rig, &a));
    assert_int_equal(hear(rig, "a", NATIVE_REPLY)->body.len, 2 * PART);
    assert_int_equal(a.call->sent_bytes, PART);
    acknowledge(rig, "a", native_octets(2 * PART));
    sessions_tick(rig->sessions, rig->now_us);
    assert_int_equal(a.call->sent_bytes, 2 * PART);
}

/* Opens a stream that the request core does not want more of. */
static void become_busy(rig_t *rig, const char *route)
{
    call_with(rig, route, 1, "etcdserverpb.Watch/Watch", NULL, 0);
    rig->api->busy_connection = last_call(rig)->info.connection;
}

static void send_large_request(rig_t *rig, const char *route)
{
    static const uint8_t body[MESSAGE_MAX];
    slice_t frame = slice(body, sizeof body);
    say_parts(rig, route, &(native_header_t){.command = NATIVE_DATA, .call = 1}, &frame, 1);
}

TEST(a_connection_over_its_share_is_paused_and_its_silence_is_no_timeout)
{
    rig_t *rig = start(state);
    become_busy(rig, "a");
    size_t sent = 0;
    for (; !connections[0].is_paused; sent++) {
        assert_true(sent * MESSAGE_MAX < LIMIT_NATIVE_WAITING_BYTES);
        send_large_request(rig, "a");
    }
    call_with(rig, "a", 2, "etcdserverpb.Lease/LeaseKeepAlive", "x", 0);
    put(rig, "b", 1, "x");
    assert_int_equal(rig->api->count, 3);
    for (int i = 0; i < 10; i++) {
        rig->now_us += SECOND / 2;
        sessions_tick(rig->sessions, rig->now_us);
    }
    assert_int_equal(metric(rig, METRIC_NATIVE_CLIENTS), 1);
    hear(rig, "a", NATIVE_PING);
    sessions_resume(rig->sessions, rig->api->busy_connection);
    rig->api->busy_connection = 0;
    hear_all(rig);
    assert_false(connections[0].is_paused);
    assert_int_equal(rig->api->calls[0].messages, sent);
}

TEST(a_paused_connection_is_read_again_when_acknowledgements_are_needed)
{
    rig_t *rig = start(state);
    become_busy(rig, "a");
    while (!connections[0].is_paused) {
        send_large_request(rig, "a");
    }
    static const uint8_t events[WINDOW];
    fake_message(rig->api, last_call(rig)->id, events, sizeof events);
    hear_all(rig);
    assert_false(connections[0].is_paused);
}

/* Replaces the rig's sessions with ones that have the real window and many clients, of which "a" accepts parts. */
static rig_t *start_full_size(void **state)
{
    rig_t *rig = rig_of(state);
    sessions_destroy(&rig->sessions);
    rig->sessions = sessions_new(&(sessions_cfg_t){.heartbeat_us = SECOND,
                                                   .window_octets = LIMIT_NATIVE_WINDOW_OCTETS,
                                                   .calls_max = CALLS_MAX,
                                                   .clients_max = 100,
                                                   .memory = &rig->memory,
                                                   .message_bytes_max = MIB},
                                 &rig->metrics);
    sessions_attach(rig->sessions, rig->api);
    sessions_set_ready(rig->sessions, true, rig->now_us);
    start(state);
    static const uint8_t hello[] = {PB_NATIVE_HELLO_ACCEPTS_PARTS << 3, 1};
    slice_t body = slice(hello, sizeof hello);
    say_parts(rig, "a", &(native_header_t){.command = NATIVE_HELLO}, &body, 1);
    hear(rig, "a", NATIVE_WELCOME);
    return rig;
}

/* Held requests may wait for reads, which wait for the memory of responses that the pace holds back. */
TEST(a_paused_connection_is_read_again_when_its_paced_responses_need_acknowledgements)
{
    rig_t *rig = start_full_size(state);
    become_busy(rig, "a");
    while (!connections[0].is_paused) {
        send_large_request(rig, "a");
    }
    static const uint8_t events[2 * NATIVE_PACE_BYTES_MIN];
    fake_message(rig->api, last_call(rig)->id, events, sizeof events);
    hear_all(rig);
    assert_false(connections[0].is_paused);
}

static void put_mib(rig_t *rig, const char *route, uint64_t id)
{
    static const uint8_t body[MIB];
    slice_t frames[] = {slice_str("etcdserverpb.KV/Put"), slice(body, sizeof body)};
    say_parts(rig, route, &(native_header_t){.command = NATIVE_CALL, .call = id}, frames, 2);
}

TEST(one_large_request_does_not_pause_a_connection_beside_many_floods)
{
    rig_t *rig = start_full_size(state);
    leave_room(rig, 200 * MIB);
    sessions_set_ready(rig->sessions, false, rig->now_us); /* all requests are held */
    for (int i = '0'; i < '0' + 40; i++) {
        const char route[] = {'b', (char)i, 0};
        say(rig, route, NATIVE_HELLO, 1);
        put_mib(rig, route, 1);
        put_mib(rig, route, 2);
    }
    assert_true(connections[1].is_paused);
    put_mib(rig, "c", 1);
    put(rig, "c", 2, "x");
    assert_false(connections[2].is_paused);
    put_mib(rig, "c", 3);
    assert_true(connections[2].is_paused);
}

TEST(a_whole_response_that_gets_no_memory_fails_without_inviting_a_retry)
{
    rig_t *rig = start(state);
    leave_room(rig, MIB);
    producer_t a = ask(rig, "a", 1, "etcdserverpb.KV/Txn", LARGE);
    pass_ms(rig, 29900);
    hear_nothing(rig);
    pass_ms(rig, 100);
    assert_int_equal(hear(rig, "a", NATIVE_DONE)->header.argument, GRPC_UNKNOWN);
    assert_true(a.call->cancelled);
}

TEST(a_shrunken_window_pauses_a_stream_and_asks_for_an_acknowledgement)
{
    static const uint8_t events[PART];
    rig_t *rig = start_full_size(state);
    leave_room(rig, 0);
    call_with(rig, "b", 1, "etcdserverpb.Watch/Watch", NULL, 0);
    fake_message(rig->api, last_call(rig)->id, events, PART);
    hear(rig, "b", NATIVE_REPLY);
    hear(rig, "b", NATIVE_PING);
    hear_nothing(rig);
    assert_int_equal(last_call(rig)->sent_bytes, 0);
    assert_int_equal(rig->api->backlogged, 1);
    acknowledge(rig, "b", native_octets(PART));
    assert_int_equal(last_call(rig)->sent_bytes, PART);
    hear_all(rig);
    assert_int_equal(rig->api->backlogged, 0);
}

TEST(an_upload_gets_no_pongs_until_it_has_memory)
{
    rig_t *rig = start_full_size(state);
    leave_room(rig, MIB / 2);
    slice_t piece = slice_str("piece");
    say_parts(rig, "a", &(native_header_t){.command = NATIVE_PART, .call = 1}, &piece, 1);
    say(rig, "a", NATIVE_PING, 0);
    pass_ms(rig, 100);
    hear_nothing(rig);
    leave_room(rig, MIB);
    pass_ms(rig, 100);
    hear(rig, "a", NATIVE_PONG);
}

TEST(a_modest_client_with_a_lease_is_not_paused_for_memory)
{
    rig_t *rig = start_full_size(state);
    call_with(rig, "a", 1, "etcdserverpb.Lease/LeaseKeepAlive", "x", 0);
    leave_room(rig, 0);
    sessions_set_ready(rig->sessions, false, rig->now_us); /* all requests are held */
    put_mib(rig, "a", 2);
    put_mib(rig, "b", 2);
    assert_true(!connections[0].is_paused && connections[1].is_paused);
    put_mib(rig, "a", 3);
    assert_true(connections[0].is_paused);
}

TEST(a_small_request_behind_one_large_one_is_never_refused)
{
    rig_t *rig = start_full_size(state);
    sessions_set_ready(rig->sessions, false, rig->now_us);
    put_mib(rig, "a", 1);
    rig->memory.overhead = rig->memory.limit;
    put(rig, "a", 2, "x");
    hear_nothing(rig);
}

static const char *no_user(void *context)
{
    (void)context;
    return NULL;
}

TEST(the_encrypted_copy_is_reserved_and_must_fit_the_budget)
{
    rig_t *rig = start(state);
    sessions_set_log(rig->sessions, &(sessions_log_t){.user = no_user});
    rig->memory.limit = 3 * WHOLE_MAX - 3;
    list(rig, "b", WHOLE_MAX);
    producer_t a = list(rig, "a", LARGE);
    sessions_tick(rig->sessions, rig->now_us);
    assert_int_equal(hear(rig, "b", NATIVE_DONE)->header.argument, GRPC_RESOURCE_EXHAUSTED);
    assert_int_equal(rig->memory.reserved, LARGE);
    complete(rig, &a, "a");
    assert_int_equal(rig->memory.reserved, 0);
}
