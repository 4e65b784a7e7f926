/* Native clients and their calls, with the request core played by a recorder (fake_api.h): greeting, calls answered
 * in any order, streams, windows, heartbeats, everything a client must not say, and that whoever goes leaves
 * nothing behind. */
#include "actors/gateway/zmq/sessions_private.h"
#include "messages/field_numbers.h"
#include "tests/support/sessions_rig.h"

/* ---- greeting ---- */

FIXTURE(setup, teardown)

TEST(welcome_says_what_counts)
{
    rig_t *rig = rig_of(state);
    rig->api->status.is_current = true;
    say(rig, "a", NATIVE_HELLO, 9);
    const native_message_t *message = hear(rig, "a", NATIVE_WELCOME);
    assert_true(message->header.call == 9 && message->header.octets == 0);
    static const uint64_t numbers[] = {[1] = 77,     [2] = 88,          [4] = 1000, [5] = CALLS_MAX,
                                       [6] = WINDOW, [7] = MESSAGE_MAX, [8] = 250,  [10] = 2382};
    slice_t rest = message->body;
    wire_field_t field;
    unsigned seen = 0;
    unsigned urls = 0;
    while (wire_next(&rest, &field) == 0) {
        seen |= 1u << field.number;
        if (field.number == 9) {
            assert_true(slice_equal(field.data, slice_str(urls++ ? "tcp://b:2" : "tcp://a:1")));
        } else if (field.number != 3) {
            assert_true(field.value == numbers[field.number]);
        }
    }
    assert_int_equal(seen, 0x7fe);
    assert_int_equal(urls, 2);
    assert_int_equal(metric(rig, METRIC_NATIVE_CLIENTS), 1);
}

TEST(nobody_is_served_without_hello)
{
    rig_t *rig = rig_of(state);
    put(rig, "a", 5, "x");
    hear_error(rig, "a", NATIVE_HELLO_FIRST);
    say(rig, "a", NATIVE_BYE, 0);
    hear_nothing(rig);
    assert_int_equal(rig->api->count, 0);
    assert_int_equal(metric(rig, METRIC_NATIVE_MALFORMED), 1);
    assert_true(sessions_deadline(rig->sessions) == DEADLINE_NONE);
}

/* Both may be sent at once, and wait until the request core knows where the store is. */
TEST(hello_and_calls_wait_until_the_core_is_ready)
{
    rig_t *rig = rig_of(state);
    sessions_set_ready(rig->sessions, false, rig->now_us);
    assert_false(sessions_present(rig->sessions));
    say(rig, "a", NATIVE_HELLO, 1);
    assert_true(sessions_present(rig->sessions));
    put(rig, "a", 5, "x");
    call_with(rig, "a", 6, "no/Such", "x", NATIVE_FLAG_END);
    hear_nothing(rig);
    assert_int_equal(rig->api->count, 0);
    sessions_set_ready(rig->sessions, true, rig->now_us);
    hear(rig, "a", NATIVE_WELCOME);
    hear_failed(rig, "a", 6, GRPC_UNIMPLEMENTED, "unknown service no");
    hear_done(rig, "a", 5, "x");
}

TEST(hello_again_is_a_new_session)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    put(rig, "a", 4, "answer on the way");
    hear_done(rig, "a", 4, "answer on the way");
    rig->api->hold = true;
    put(rig, "a", 5, "x");
    uint64_t old = last_call(rig)->id;
    say(rig, "a", NATIVE_HELLO, 2);
    assert_true(rig->api->calls[rig->api->count - 1].cancelled);
    assert_true(hear(rig, "a", NATIVE_WELCOME)->header.octets == 0);
    put(rig, "a", 5, "y"); /* the id is free, and nothing has been received */
    assert_true(last_call(rig)->id != old);
    fake_message(rig->api, old, "late", 4);
    fake_finish(rig->api, old, GRPC_OK, "");
    hear_nothing(rig);
    assert_int_equal(metric(rig, METRIC_NATIVE_CLIENTS), 1);
    assert_int_equal(metric(rig, METRIC_NATIVE_CALLS), 1);
    assert_int_equal(metric(rig, METRIC_NATIVE_UNACKNOWLEDGED), 0);
}

TEST(hello_may_bring_a_version_and_an_interval)
{
    rig_t *rig = rig_of(state);
    static const struct {
        uint32_t wished, given;
    } cases[] = {{0, 1000}, {50, 100}, {2500, 2500}, {4000000000, 60000}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        native_header_t header = {.command = NATIVE_HELLO, .argument = cases[i].wished};
        slice_t body = slice("\x0a\x03\x33.7", 5);
        say_parts(rig, "a", &header, &body, 1);
        slice_t rest = hear(rig, "a", NATIVE_WELCOME)->body;
        wire_field_t field = {0};
        while (wire_next(&rest, &field) == 0 && field.number != 4) {
        }
        assert_int_equal(field.value, cases[i].given);
    }
    put(rig, "a", 1, "x");
    assert_memory_equal(last_call(rig)->client_version, "3.7", 4);
}

TEST(a_hello_that_cannot_be_read_is_refused)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    static const char *const bodies[] = {"\x0a\x09short", "\x0a\x01\x80", "\x0a\x01\n", "\xff"};
    for (size_t i = 0; i < sizeof bodies / sizeof *bodies; i++) {
        native_header_t header = {.command = NATIVE_HELLO};
        slice_t body = slice_str(bodies[i]);
        say_parts(rig, i ? "b" : "a", &header, &body, 1);
        hear_error(rig, i ? "b" : "a", NATIVE_BAD_BODY);
    }
    assert_false(sessions_present(rig->sessions));
}

TEST(there_are_only_so_many_clients)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    greet(rig, "b");
    greet(rig, "c");
    say(rig, "d", NATIVE_HELLO, 1);
    hear_error(rig, "d", NATIVE_TOO_MANY);
    greet(rig, "c"); /* is there already */
    say(rig, "b", NATIVE_BYE, 0);
    greet(rig, "d");
}

/* ---- calls ---- */

TEST(a_call_is_answered_with_its_id)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    native_header_t header = {.command = NATIVE_CALL,
                              .call = 0xffffffffffffffff,
                              .flags = NATIVE_FLAG_END | NATIVE_FLAG_REQUIRE_LEADER,
                              .argument = 1500};
    slice_t parts[2] = {slice_str("etcdserverpb.KV/Put"), slice_str("hello")};
    say_parts(rig, "a", &header, parts, 2);
    assert_int_equal(last_call(rig)->info.method, METHOD_PUT);
    assert_int_equal(last_call(rig)->info.flags, CALL_REQUIRE_LEADER | CALL_FAILS_OVER);
    assert_true(last_call(rig)->info.deadline_us == rig->now_us + 1500000);
    hear_done(rig, "a", 0xffffffffffffffff, "hello");
    put(rig, "a", 2, "");
    assert_true(last_call(rig)->info.deadline_us == DEADLINE_NONE);
    pump(rig);
    assert_true(rig->heard[rig->heard_count - 1].message.header.octets == native_octets(5));
    hear_done(rig, "a", 2, ""); /* an empty answer is an answer */
    assert_int_equal(metric(rig, METRIC_NATIVE_CALLS), 0);
}

TEST(calls_are_answered_in_any_order)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    greet(rig, "b");
    rig->api->hold = true;
    put(rig, "a", 1, "");
    put(rig, "b", 1, "");
    put(rig, "a", 2, "");
    for (size_t i = 3; i > 0; i--) {
        fake_message(rig->api, rig->api->calls[i - 1].id, &"abc"[i - 1], 1);
        fake_finish(rig->api, rig->api->calls[i - 1].id, GRPC_OK, "");
        pump(rig);
    }
    hear_done(rig, "a", 2, "c");
    hear_done(rig, "b", 1, "b");
    hear_done(rig, "a", 1, "a");
    hear_nothing(rig);
}

TEST(a_stream_has_many_messages_both_ways)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    call_with(rig, "a", 7, "etcdserverpb.Watch/Watch", NULL, 0);
    fake_call_t *call = last_call(rig);
    assert_int_equal(call->messages, 0);
    data(rig, "a", 7, "one", 0);
    data(rig, "a", 7, "two", NATIVE_FLAG_END);
    data(rig, "a", 7, "not any more", 0);
    assert_int_equal(call->messages, 2);
    assert_true(call->half_closed);
    fake_message(rig->api, call->id, "first", 5);
    fake_message(rig->api, call->id, "second", 6);
    fake_finish(rig->api, call->id, GRPC_OK, "");
    const native_message_t *reply = hear(rig, "a", NATIVE_REPLY);
    assert_true(reply->header.call == 7 && slice_equal(reply->body, slice_str("first")));
    reply = hear(rig, "a", NATIVE_REPLY);
    assert_true(reply->header.octets == native_octets(5));
    hear_done(rig, "a", 7, NULL);
    data(rig, "a", 7, "too late", 0);
    say(rig, "a", NATIVE_END, 7);
    say(rig, "a", NATIVE_CANCEL, 7);
    hear_nothing(rig);
}

TEST(a_unary_call_needs_no_end)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    call_with(rig, "a", 1, "etcdserverpb.KV/Range", "x", 0);
    hear_done(rig, "a", 1, "x");
    call_with(rig, "a", 2, "etcdserverpb.KV/Range", NULL, 0);
    hear_nothing(rig);
    data(rig, "a", 2, "y", 0);
    hear_done(rig, "a", 2, "y");
    call_with(rig, "a", 3, "etcdserverpb.Watch/Watch", "x", 0);
    assert_false(last_call(rig)->half_closed);
    say(rig, "a", NATIVE_END, 3);
    assert_true(last_call(rig)->half_closed);
}

TEST(failures_bring_code_and_text)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    rig->api->hold = true;
    put(rig, "a", 1, "");
    fake_finish(rig->api, last_call(rig)->id, GRPC_OUT_OF_RANGE, "compacted");
    hear_failed(rig, "a", 1, GRPC_OUT_OF_RANGE, "compacted");
    call_with(rig, "a", 2, "etcdserverpb.KV/Put!", "", NATIVE_FLAG_END);
    hear_failed(rig, "a", 2, GRPC_UNIMPLEMENTED, "unknown method Put! for service etcdserverpb.KV");
    call_with(rig, "a", 2, "x", "", NATIVE_FLAG_END);
    hear_failed(rig, "a", 2, GRPC_UNIMPLEMENTED, "malformed method name: \"x\"");
    call_with(rig, "a", 2, "x\\", "", NATIVE_FLAG_END);
    hear_failed(rig, "a", 2, GRPC_UNIMPLEMENTED, "malformed method name: \"x\\\\\"");
    assert_int_equal(rig->api->count, 1);
}

TEST(cancel_is_answered)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    rig->api->hold = true;
    put(rig, "a", 1, "");
    say(rig, "a", NATIVE_CANCEL, 1);
    assert_true(last_call(rig)->cancelled);
    hear_failed(rig, "a", 1, GRPC_CANCELLED, "context canceled");
    fake_finish(rig->api, last_call(rig)->id, GRPC_OK, "");
    hear_nothing(rig);
    put(rig, "a", 1, ""); /* the id is free again */
    assert_int_equal(rig->api->count, 2);
}

TEST(an_id_in_use_is_refused)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    rig->api->hold = true;
    put(rig, "a", 1, "");
    put(rig, "a", 1, "");
    hear_error(rig, "a", NATIVE_BAD_CALL);
    assert_int_equal(rig->api->count, 1);
    fake_finish(rig->api, rig->api->calls[0].id, GRPC_OK, "");
    hear_done(rig, "a", 1, NULL);
}

TEST(bodies_and_calls_are_bounded)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    rig->api->hold = true;
    char large[MESSAGE_MAX + 2];
    memset(large, 'x', sizeof large);
    large[MESSAGE_MAX + 1] = '\0';
    put(rig, "a", 1, large);
    hear_failed(rig, "a", 1, GRPC_RESOURCE_EXHAUSTED,
                "grpc: received message larger than max (5001 vs. 5000)");
    put(rig, "a", 1, large + 1);
    for (uint64_t id = 2; id <= CALLS_MAX; id++) {
        put(rig, "a", id, "");
    }
    hear_nothing(rig);
    put(rig, "a", 100, "");
    hear_failed(rig, "a", 100, GRPC_RESOURCE_EXHAUSTED, "quoral: too many calls are open");
    assert_int_equal(metric(rig, METRIC_NATIVE_CALLS), CALLS_MAX);
}

/* ---- windows ---- */

TEST(requests_wait_for_a_client_that_does_not_acknowledge)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    char body[WINDOW];
    memset(body, 'x', sizeof body);
    body[WINDOW - NATIVE_HEADER_BYTES] = '\0'; /* with its header: the window, exactly */
    put(rig, "a", 1, body);
    hear_done(rig, "a", 1, body);
    put(rig, "a", 2, "second");
    put(rig, "a", 3, "third");
    call_with(rig, "a", 4, "etcdserverpb.Watch/Watch", "fourth", 0);
    data(rig, "a", 4, "fifth", 0);
    say(rig, "a", NATIVE_CANCEL, 2); /* its DONE counts, too: 44 octets */
    assert_int_equal(rig->api->count, 1);
    assert_int_equal(metric(rig, METRIC_NATIVE_WAITING), 4);
    acknowledge(rig, "a", 44);
    assert_int_equal(rig->api->count, 1);
    acknowledge(rig, "a", 45); /* room for one: the third, whose answer takes it */
    assert_int_equal(rig->api->count, 2);
    hear(rig, "a", NATIVE_PONG);
    hear(rig, "a", NATIVE_PONG);
    hear_failed(rig, "a", 2, GRPC_CANCELLED, "context canceled");
    hear_done(rig, "a", 3, "third");
    acknowledge(rig, "a", WINDOW);
    assert_int_equal(rig->api->calls[2].info.method, METHOD_WATCH);
    assert_int_equal(rig->api->calls[2].messages, 2);
    assert_int_equal(metric(rig, METRIC_NATIVE_WAITING), 0);
}

TEST(a_stream_goes_on_while_the_window_has_room)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    call_with(rig, "a", 3, "etcdserverpb.Watch/Watch", "x", 0);
    fake_call_t *call = last_call(rig);
    char events[WINDOW] = {0};
    for (int i = 0; i < 3; i++) { /* the second crosses the window, the third stays here */
        fake_message(rig->api, call->id, events, 600);
    }
    assert_int_equal(call->sent_bytes, 0);
    hear(rig, "a", NATIVE_REPLY);
    hear(rig, "a", NATIVE_REPLY);
    hear_nothing(rig);
    assert_int_equal(call->sent_bytes, 600);
    assert_true(sessions_deadline(rig->sessions) == 0); /* the core wants a turn */
    acknowledge(rig, "a", 628);
    assert_int_equal(call->sent_bytes, 600);
    hear(rig, "a", NATIVE_PONG); /* is not held up by what waits */
    assert_true(hear(rig, "a", NATIVE_REPLY)->header.octets == 2 * 628);
    assert_int_equal(call->sent_bytes, 600);
    acknowledge(rig, "a", 2 * 628 - 1); /* not all of the second */
    assert_int_equal(call->sent_bytes, 600);
    acknowledge(rig, "a", 2 * 628);
    assert_int_equal(call->sent_bytes, 1200);
    acknowledge(rig, "a", 3 * 628);
    assert_int_equal(call->sent_bytes, 1800);
    assert_int_equal(metric(rig, METRIC_NATIVE_UNACKNOWLEDGED), 0);
    fake_message(rig->api, call->id, events, WINDOW);
    pump(rig);
    fake_finish(rig->api, call->id, GRPC_OK, "");
    acknowledge(rig, "a", 4 * 628 + 400); /* of a call that is gone: nobody is told */
    assert_int_equal(call->sent_bytes, 1800);
}

TEST(responses_beyond_the_window_wait_and_are_never_refused)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    rig->api->hold = true;
    static char answer[5 * WINDOW];
    call_with(rig, "a", 1, "etcdserverpb.KV/Range", "", NATIVE_FLAG_END);
    call_with(rig, "a", 2, "etcdserverpb.KV/Range", "", NATIVE_FLAG_END);
    call_with(rig, "a", 3, "etcdserverpb.KV/DeleteRange", "", NATIVE_FLAG_END);
    for (size_t i = 0; i < 3; i++) {
        fake_message(rig->api, rig->api->calls[i].id, answer, sizeof answer);
        fake_finish(rig->api, rig->api->calls[i].id, GRPC_OK, "");
    }
    assert_int_equal(hear(rig, "a", NATIVE_DONE)->body.len, sizeof answer);
    hear_nothing(rig);
    acknowledge(rig, "a", native_octets(sizeof answer));
    hear(rig, "a", NATIVE_PONG);
    assert_int_equal(hear(rig, "a", NATIVE_DONE)->body.len, sizeof answer);
}

/* Before it is known what ranges answer there are few at a time, then as many as fit the window. */
TEST(many_ranges_at_a_time_only_if_they_are_small)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    rig->api->hold = true;
    for (uint64_t id = 1; id <= CALLS_MAX; id++) {
        call_with(rig, "a", id, "etcdserverpb.KV/Range", "", NATIVE_FLAG_END);
    }
    assert_int_equal(rig->api->count,
                     4); /* nobody knows their answers yet: each may need a quarter of the window */
    static const char answer[600];
    fake_message(rig->api, rig->api->calls[0].id, answer, sizeof answer);
    fake_finish(rig->api, rig->api->calls[0].id, GRPC_OK, "");
    hear(rig, "a", NATIVE_DONE);
    acknowledge(rig, "a", native_octets(sizeof answer));
    hear(rig, "a", NATIVE_PONG);
    assert_int_equal(rig->api->count, 4);
    fake_message(rig->api, rig->api->calls[1].id, "", 0); /* they are large: one less */
    fake_finish(rig->api, rig->api->calls[1].id, GRPC_OK, "");
    hear(rig, "a", NATIVE_DONE);
    assert_int_equal(rig->api->count, 4);
    say(rig, "a", NATIVE_CANCEL, 3);
    hear(rig, "a", NATIVE_DONE);
    assert_int_equal(rig->api->count, 4 + 1);
    assert_true(sessions_deadline(rig->sessions) == 0); /* the core wants a turn */
    size_t done = 3;
    for (uint64_t id = 10; id < 40; id++) { /* they are small again */
        assert_true(done < rig->api->count);
        uint64_t call = rig->api->calls[done++].id;
        fake_message(rig->api, call, "", 0);
        fake_finish(rig->api, call, GRPC_OK, "");
        pump(rig);
        acknowledge(rig, "a",
                    rig->heard[rig->heard_count - 1].message.header.octets + NATIVE_HEADER_BYTES);
        hear_all(rig);
        call_with(rig, "a", id, "etcdserverpb.KV/Range", "", NATIVE_FLAG_END);
    }
    assert_int_equal(rig->api->count, CALLS_MAX + 30);
    assert_int_equal(metric(rig, METRIC_NATIVE_WAITING), 0);
}

TEST(what_waits_is_bounded)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    char body[WINDOW + 1];
    memset(body, 'x', sizeof body);
    body[WINDOW] = '\0';
    put(rig, "a", 1, body);
    hear_done(rig, "a", 1, body);
    call_with(rig, "a", 2, "etcdserverpb.Lease/LeaseKeepAlive", NULL, 0);
    for (int i = 1; i < LIMIT_NATIVE_WAITING; i++) {
        data(rig, "a", 2, "x", 0);
    }
    hear_nothing(rig);
    assert_int_equal(metric(rig, METRIC_NATIVE_WAITING), LIMIT_NATIVE_WAITING);
    data(rig, "a", 2, "x", 0);
    acknowledge(rig, "a", native_octets(WINDOW));
    hear(rig, "a", NATIVE_PONG);
    hear_failed(
        rig, "a", 2, GRPC_RESOURCE_EXHAUSTED,
        "quoral: too many requests are queued because the client is not reading its responses");
    assert_int_equal(rig->api->count, 1);
    assert_int_equal(metric(rig, METRIC_NATIVE_WAITING), 0);
}

TEST(a_deadline_passes_while_a_call_waits)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    char body[WINDOW + 1];
    memset(body, 'x', sizeof body);
    body[WINDOW] = '\0';
    put(rig, "a", 1, body);
    hear_done(rig, "a", 1, body);
    native_header_t header = {.command = NATIVE_CALL, .call = 2, .argument = 100};
    slice_t parts[2] = {slice_str("etcdserverpb.KV/Put"), slice_str("x")};
    say_parts(rig, "a", &header, parts, 2);
    rig->now_us += 100000;
    acknowledge(rig, "a", native_octets(WINDOW));
    hear(rig, "a", NATIVE_PONG);
    hear_failed(rig, "a", 2, GRPC_DEADLINE_EXCEEDED, "context deadline exceeded");
    assert_int_equal(rig->api->count, 1);
}

TEST(octets_that_do_not_fit_end_the_session)
{
    rig_t *rig = rig_of(state);
    static const uint64_t wrong[] = {99, UINT64_MAX, 1};
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
        greet(rig, "a");
        put(rig, "a", 1, "x");
        hear_done(rig, "a", 1, "x");
        if (i == 2) { /* goes back */
            acknowledge(rig, "a", 29);
            hear(rig, "a", NATIVE_PONG);
        }
        acknowledge(rig, "a", wrong[i]);
        hear_error(rig, "a", NATIVE_BAD_OCTETS);
        assert_false(sessions_present(rig->sessions));
        assert_int_equal(metric(rig, METRIC_NATIVE_UNACKNOWLEDGED), 0);
    }
}

/* ---- time, and the end ---- */

static void run_to(rig_t *rig, uint64_t until_us)
{
    while (sessions_deadline(rig->sessions) <= until_us) {
        rig->now_us = sessions_deadline(rig->sessions);
        sessions_tick(rig->sessions, rig->now_us);
    }
    rig->now_us = until_us;
    sessions_tick(rig->sessions, rig->now_us);
}

TEST(who_is_silent_is_asked_and_then_gone)
{
    rig_t *rig = rig_of(state);
    uint64_t start_us = rig->now_us;
    greet(rig, "a");
    greet(rig, "b");
    rig->api->hold = true;
    put(rig, "a", 1, "x");
    call_with(rig, "a", 2, "etcdserverpb.Watch/Watch", "x", 0);
    for (int i = 1; i <= 3; i++) {
        hear_nothing(rig);
        run_to(rig, start_us + (uint64_t)i * SECOND);
        hear(rig, "b", NATIVE_PING);
        hear(rig, "a", NATIVE_PING);
        say(rig, "b", NATIVE_PONG, 0);
    }
    assert_int_equal(metric(rig, METRIC_NATIVE_CLIENTS), 2);
    run_to(rig, start_us + 4 * SECOND);
    assert_int_equal(metric(rig, METRIC_NATIVE_CLIENTS), 1);
    assert_int_equal(metric(rig, METRIC_NATIVE_LOST), 1);
    assert_int_equal(metric(rig, METRIC_NATIVE_CALLS), 0);
    assert_int_equal(fake_open_calls(rig->api), 0);
    hear(rig, "b", NATIVE_PING);
    say(rig, "a", NATIVE_PONG, 0);
    hear_error(rig, "a", NATIVE_HELLO_FIRST);
}

TEST(silence_counts_only_from_the_welcome)
{
    rig_t *rig = rig_of(state);
    sessions_set_ready(rig->sessions, false, rig->now_us);
    say(rig, "a", NATIVE_HELLO, 1);
    for (int i = 0; i < 8; i++) {
        run_to(rig, rig->now_us + SECOND);
        hear(rig, "a", NATIVE_PING);
    }
    sessions_set_ready(rig->sessions, true, rig->now_us);
    hear(rig, "a", NATIVE_WELCOME);
    for (int i = 0; i < 4; i++) {
        assert_true(sessions_present(rig->sessions));
        run_to(rig, rig->now_us + SECOND);
    }
    assert_false(sessions_present(rig->sessions));
}

/* Stopped and continued: what clients have said meanwhile is only read now. */
TEST(who_was_stopped_itself_gives_nobody_up)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    rig->now_us += 60 * SECOND;
    sessions_tick(rig->sessions, rig->now_us);
    hear(rig, "a", NATIVE_PING);
    assert_int_equal(metric(rig, METRIC_NATIVE_CLIENTS), 1);
    run_to(rig, rig->now_us + 5 * SECOND);
    assert_int_equal(metric(rig, METRIC_NATIVE_CLIENTS), 0);
}

TEST(who_leaves_leaves_nothing)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    rig->api->hold = true;
    put(rig, "a", 1, "x");
    fake_message(rig->api, last_call(rig)->id, "half", 4);
    call_with(rig, "a", 2, "etcdserverpb.Watch/Watch", "x", 0);
    fake_message(rig->api, last_call(rig)->id, "unsent", 6);
    say(rig, "a", NATIVE_BYE, 0);
    hear_nothing(rig);
    assert_int_equal(fake_open_calls(rig->api), 0);
    assert_int_equal(metric(rig, METRIC_NATIVE_CALLS), 0);
    assert_int_equal(metric(rig, METRIC_NATIVE_UNACKNOWLEDGED), 0);
    assert_int_equal(metric(rig, METRIC_NATIVE_LOST), 0);
    run_to(rig, rig->now_us + 10 * SECOND);
    assert_true(sessions_deadline(rig->sessions) == DEADLINE_NONE);
}

TEST(what_cannot_be_delivered_ends_the_session)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    greet(rig, "b");
    call_with(rig, "a", 2, "etcdserverpb.Watch/Watch", "x", 0);
    fake_message(rig->api, last_call(rig)->id, "1", 1);
    fake_message(rig->api, last_call(rig)->id, "2", 1);
    put(rig, "b", 1, "x");
    native_output_t out;
    assert_true(sessions_output(rig->sessions, &out));
    bytes_unref(&out.body);
    sessions_undelivered(rig->sessions);
    assert_int_equal(fake_open_calls(rig->api), 1); /* b's, which is answered */
    hear_done(rig, "b", 1, "x");
    hear_nothing(rig);
    assert_int_equal(metric(rig, METRIC_NATIVE_CLIENTS), 1);
    assert_int_equal(metric(rig, METRIC_NATIVE_LOST), 1);
    say(rig, "c", NATIVE_PING, 0); /* and to who has none, nothing happens */
    assert_true(sessions_output(rig->sessions, &out));
    bytes_unref(&out.body);
    sessions_undelivered(rig->sessions);
    assert_int_equal(metric(rig, METRIC_NATIVE_LOST), 1);
}

/* As over gRPC, streams and waits for a lock are cancelled. Writes are executed. */
TEST(a_connection_that_ends_takes_along_what_only_waits)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    greet(rig, "b");
    rig->api->hold = true;
    call_with(rig, "a", 1, "etcdserverpb.Watch/Watch", "x", 0);
    call_with(rig, "a", 2, "v3lockpb.Lock/Lock", "x", NATIVE_FLAG_END);
    put(rig, "a", 3, "x");
    call_with(rig, "b", 1, "etcdserverpb.Watch/Watch", "x", 0);
    sessions_left(rig->sessions, slice_str("nobody"));
    assert_int_equal(fake_open_calls(rig->api), 4);
    sessions_left(rig->sessions, slice_str("b"));
    assert_int_equal(fake_open_calls(rig->api), 3);
    assert_false(sessions_is_abandoned(rig->sessions, rig->api->calls[2].id));
    sessions_left(rig->sessions, slice_str("a"));
    assert_int_equal(fake_open_calls(rig->api), 1);
    assert_true(sessions_is_abandoned(rig->sessions, rig->api->calls[2].id));
    sessions_tick(rig->sessions, rig->now_us);
    assert_int_equal(metric(rig, METRIC_NATIVE_CLIENTS), 1);
    fake_finish(rig->api, rig->api->calls[2].id, GRPC_OK, "");
    hear_nothing(rig);
    sessions_tick(rig->sessions, rig->now_us);
    assert_int_equal(metric(rig, METRIC_NATIVE_CLIENTS), 0);
    assert_int_equal(metric(rig, METRIC_NATIVE_LOST), 2);
}

TEST(what_has_waited_for_a_client_that_leaves_is_done)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    char body[WINDOW + 1];
    memset(body, 'x', sizeof body);
    body[WINDOW] = '\0';
    put(rig, "a", 1, body);
    hear_done(rig, "a", 1, body);
    put(rig, "a", 2, "second");
    put(rig, "a", 3, "third");
    assert_int_equal(rig->api->count, 1);
    sessions_left(rig->sessions, slice_str("a"));
    assert_int_equal(rig->api->count, 3);
    hear_nothing(rig);
    sessions_tick(rig->sessions, rig->now_us);
    assert_int_equal(metric(rig, METRIC_NATIVE_CLIENTS), 0);
}

/* More than a window of answers: one is on its way, one waits for its turn. */
TEST(what_has_waited_behind_answers_that_nobody_takes_is_done)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    char body[WINDOW + 1];
    memset(body, 'x', sizeof body);
    body[WINDOW] = '\0';
    rig->api->hold = true;
    put(rig, "a", 1, body);
    put(rig, "a", 2, body);
    for (size_t i = 0; i < 2; i++) {
        fake_message(rig->api, rig->api->calls[i].id, body, WINDOW);
        fake_finish(rig->api, rig->api->calls[i].id, GRPC_OK, "");
    }
    hear_done(rig, "a", 1, body);
    put(rig, "a", 3, "third");
    assert_int_equal(rig->api->count, 2);
    sessions_left(rig->sessions, slice_str("a"));
    assert_int_equal(rig->api->count, 3);
}

/* Neither the WELCOME nor the first DONE may cancel the writes that have not been proposed yet. */
TEST(writes_of_a_client_that_left_before_the_member_was_ready_run_to_completion)
{
    rig_t *rig = rig_of(state);
    rig->api->hold = true;
    sessions_set_ready(rig->sessions, false, rig->now_us);
    say(rig, "a", NATIVE_HELLO, 1);
    put(rig, "a", 1, "x");
    call_with(rig, "a", 2, "etcdserverpb.KV/Range", "x", NATIVE_FLAG_END);
    put(rig, "a", 3, "y");
    sessions_left(rig->sessions, slice_str("a"));
    sessions_set_ready(rig->sessions, true, rig->now_us);
    assert_int_equal(rig->api->count, 2); /* the range was cancelled */
    for (size_t i = 0; i < 2; i++) {
        hear_nothing(rig);
        assert_int_equal(fake_open_calls(rig->api), 2); /* none was cancelled */
        fake_finish(rig->api, rig->api->calls[i].id, GRPC_OK, "");
    }
    hear_nothing(rig);
    assert_int_equal(metric(rig, METRIC_NATIVE_CLIENTS), 0);
    assert_int_equal(metric(rig, METRIC_NATIVE_LOST), 1);
}

TEST(an_abandoned_session_times_out_like_a_silent_one)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    rig->api->hold = true;
    put(rig, "a", 1, "x");
    sessions_left(rig->sessions, slice_str("a"));
    for (int i = 0; i < 4; i++) {
        assert_int_equal(fake_open_calls(rig->api), 1);
        rig->now_us += SECOND;
        sessions_tick(rig->sessions, rig->now_us);
        hear_nothing(rig);
    }
    assert_int_equal(fake_open_calls(rig->api), 0);
    assert_int_equal(metric(rig, METRIC_NATIVE_CLIENTS), 0);
}

/* Routes are names that clients may choose. */
TEST(who_takes_the_route_of_another_client_inherits_nothing)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    call_with(rig, "a", 1, "etcdserverpb.Auth/Authenticate", "\x12\x03key", NATIVE_FLAG_END);
    hear_done(rig, "a", 1, "\x12\x03key"); /* the recorder's answer: with a token */
    rig->api->hold = true;
    put(rig, "a", 2, "x");
    uint64_t held = last_call(rig)->id;
    sessions_left(rig->sessions, slice_str("a"));
    put(rig, "a", 3, "y");
    hear_error(rig, "a", NATIVE_HELLO_FIRST);
    assert_int_equal(rig->api->count, 2);
    greet(rig, "a");
    fake_message(rig->api, held, "secret", 6);
    fake_finish(rig->api, held, GRPC_OK, "");
    hear_nothing(rig);
    assert_int_equal(metric(rig, METRIC_NATIVE_CLIENTS), 1);
}

TEST(nonsense_is_answered_and_the_session_goes_on)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    slice_t empty = slice(NULL, 0);
    sessions_input(rig->sessions, slice_str("a"), &empty, 1, rig->now_us);
    hear_error(rig, "a", NATIVE_BAD_HEADER);
    say(rig, "a", NATIVE_DONE, 12);
    assert_true(rig->heard_count == 2);
    pump(rig);
    assert_true(rig->heard[2].message.header.call == 12);
    hear_error(rig, "a", NATIVE_BAD_COMMAND);
    put(rig, "a", 1, "x");
    hear_done(rig, "a", 1, "x");
    sessions_input(rig->sessions, slice_str("z"), &empty, 0, rig->now_us);
    hear_error(rig, "z", NATIVE_BAD_HEADER);
    assert_int_equal(metric(rig, METRIC_NATIVE_MALFORMED), 3);
    for (int i = 0; i < LIMIT_NATIVE_STRAYS + 10;
         i++) { /* who does not listen is not answered for ever */
        sessions_input(rig->sessions, slice_str("z"), &empty, 1, rig->now_us);
    }
    native_output_t out;
    size_t answers = 0;
    while (sessions_output(rig->sessions, &out)) {
        bytes_unref(&out.body);
        answers++;
    }
    assert_int_equal(answers, LIMIT_NATIVE_STRAYS);
}

TEST(a_dropped_session_leaves_no_call_behind)
{
    rig_t *rig = rig_of(state);
    greet(rig, "a");
    rig->api->hold = true;
    put(rig, "a", 1, "x");
    sessions_drop(rig->sessions, slice_str("a"));
    assert_int_equal(fake_open_calls(rig->api), 0);
    hear_nothing(rig);
    say(rig, "a", NATIVE_PING, 0);
    hear_error(rig, "a", NATIVE_HELLO_FIRST);
}

/* ---- call ids ---- */

/* Returns ids that all have slot 0 in an id map without a key: the factor is the inverse of its multiplier. */
static uint64_t colliding_id(unsigned i)
{
    return (i + 1) * 0xf1de83e19937733du;
}

static void expect_spread(const id_map_t *map)
{
    assert_int_equal(map->count, CALLS_MAX);
    size_t run = 0;
    while (map->slots[run].value) {
        run++;
    }
    assert_true(run < CALLS_MAX);
}

TEST(ids_of_responses_that_are_sent_in_parts_do_not_collide)
{
    session_replies_t replies;
    session_replies_init(&replies);
    for (unsigned i = 0; i < CALLS_MAX; i++) {
        uint8_t *data = NULL;
        const session_out_t out = {.header = {.command = NATIVE_DONE, .call = colliding_id(i)},
                                   .body = bytes_alloc(NATIVE_PART_BYTES + 1, &data)};
        session_replies_add(&replies, &out, false);
    }
    session_piece_t piece;
    assert_true(session_replies_take(&replies, true, &piece));
    bytes_unref(&piece.out.body);
    expect_spread(&replies.lane_by_id);
    session_replies_clear(&replies);
}

/* ---- slow calls ---- */

typedef struct {
    unsigned count;
    uint64_t took_us;
    bool has_response;
} told_t;

static void on_slow(void *context, const void *client, const completed_call_t *call)
{
    told_t *told = context;
    assert_string_equal(client, "10.0.0.9");
    assert_true(slice_equal(call->request, slice_str("abc")));
    told->count++;
    told->took_us = call->took_us;
    told->has_response = call->response.data != NULL;
}

static const char *say_sender(void *context)
{
    (void)context;
    return "10.0.0.9";
}

TEST(slow_calls_are_told_of_with_their_clients_address)
{
    rig_t *rig = rig_of(state);
    told_t told = {0};
    const sessions_log_t log = {.slow = {.from_us = SECOND, .report = on_slow, .context = &told},
                                .sender = say_sender};
    sessions_set_log(rig->sessions, &log);
    greet(rig, "a");
    rig->api->hold = true;
    for (unsigned i = 0; i < 3; i++) {
        put(rig, "a", i + 1, "abc");
        rig->now_us += SECOND - (i == 0);
        sessions_tick(rig->sessions, rig->now_us);
        if (i < 2) {
            fake_message(rig->api, last_call(rig)->id, "1", 1);
        }
        fake_finish(rig->api, last_call(rig)->id, i < 2 ? GRPC_OK : GRPC_UNAVAILABLE, "");
        assert_int_equal(told.count, i);
    }
    assert_int_equal(told.took_us, SECOND);
    assert_false(told.has_response);
}

TEST(a_client_with_a_login_a_lease_or_another_call_is_not_sent_away)
{
    static const char *const methods[] = {"etcdserverpb.Auth/Authenticate",
                                          "etcdserverpb.Lease/LeaseGrant", "etcdserverpb.KV/Put",
                                          "quoral.Native/Endpoints"};
    rig_t *rig = rig_of(state);
    for (size_t i = 0; i < 4; i++) {
        greet(rig, "a");
        rig->api->hold = i >= 2;
        call_with(rig, "a", 1, methods[i], "\x12\x03key", NATIVE_FLAG_END);
        hear_all(rig);
        rig->api->hold = true;
        put(rig, "a", 2, "x");
        assert_int_equal(sessions_may_leave(rig->sessions, last_call(rig)->id), i == 3);
        sessions_drop(rig->sessions, slice_str("a"));
    }
}

TEST(a_member_without_a_leader_returns_writes_to_a_client_that_has_asked_for_that)
{
    rig_t *rig = rig_of(state);
    rig->api->hold = true;
    greet(rig, "a");
    say(rig, "a", NATIVE_RECALL, 0);
    hear_error(rig, "a", NATIVE_BAD_COMMAND);

    const slice_t hello = slice((const uint8_t[]){PB_NATIVE_HELLO_RECALLS << 3, true}, 2);
    say_parts(rig, "a", &(native_header_t){.command = NATIVE_HELLO}, &hello, 1);
    assert_true(
        wire_get_u64(hear(rig, "a", NATIVE_WELCOME)->body, PB_NATIVE_WELCOME_ACCEPTS_RECALL));
    put(rig, "a", 1, "x");
    rig->api->status.leader = 1;
    say(rig, "a", NATIVE_RECALL, 0);
    hear_nothing(rig);
    rig->api->status.leader = 0;
    say(rig, "a", NATIVE_RECALL, 0);
    hear_failed(rig, "a", 1, GRPC_UNAVAILABLE, api_error_text(API_NOT_SENT));
}

TEST(a_write_that_waits_behind_reads_returns_before_its_deadline_if_there_is_no_leader)
{
    enum { READS = 5, TIMEOUT_MS = 500 };
    rig_t *rig = rig_of(state);
    const slice_t hello = slice((const uint8_t[]){PB_NATIVE_HELLO_RECALLS << 3, true}, 2);
    const slice_t write[] = {slice_str("etcdserverpb.KV/Put"), slice_str("x")};
    const native_header_t header = {
        .command = NATIVE_CALL, .call = READS + 1, .flags = NATIVE_FLAG_END, .argument = TIMEOUT_MS};
    rig->api->hold = true;
    for (unsigned variant = 0; variant < 3; variant++) {
        bool has_leader = variant == 1;
        bool recalls = variant != 2;
        rig->api->status.leader = has_leader;
        say_parts(rig, "a", &(native_header_t){.command = NATIVE_HELLO}, &hello, recalls);
        hear(rig, "a", NATIVE_WELCOME);
        for (uint64_t id = 1; id <= READS; id++) {
            call_with(rig, "a", id, "etcdserverpb.KV/Range", "x", NATIVE_FLAG_END);
        }
        say_parts(rig, "a", &header, write, 2);
        run_to(rig, rig->now_us + TIMEOUT_MS * 1000ULL - API_UNSENT_NOTICE_US - 1);
        hear_nothing(rig);
        run_to(rig, rig->now_us + 1);
        if (recalls && !has_leader) {
            hear_failed(rig, "a", READS + 1, GRPC_UNAVAILABLE, api_error_text(API_NOT_SENT));
        }
        hear_nothing(rig);
        sessions_drop(rig->sessions, slice_str("a"));
    }
}
