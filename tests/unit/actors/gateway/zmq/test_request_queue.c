/* request_queue: keeps the order and content of requests, and a client that exceeds a limit harms only itself. */
#include "actors/gateway/zmq/request_queue.h"
#include "messages/zmq/native_pace.h"
#include "tests/support/test.h"

static void push(request_queue_t *queue, const char *route, slice_t body)
{
    request_queue_push(queue, &(queued_request_t){.route = slice_str(route),
                                           .key = "key",
                                           .user = "user",
                                           .address = "address",
                                           .connection = 7,
                                           .frames = {slice_str("header"), body},
                                           .count = 2});
}

/* `body`: NULL for the overflow marker. */
static void expect(request_queue_t *queue, const char *route, const char *body)
{
    const queued_request_t *request = request_queue_front(queue);
    assert_non_null(request);
    assert_true(slice_equal(request->route, slice_str(route)));
    assert_int_equal(request->is_overflow, !body);
    if (body) {
        assert_true(request->count == 2 && slice_equal(request->frames[1], slice_str(body)));
        assert_string_equal(request->key, "key");
        assert_string_equal(request->user, "user");
        assert_string_equal(request->address, "address");
        assert_int_equal(request->connection, 7);
    }
    request_queue_pop(queue);
}

TEST(nothing_follows_a_dropped_message_until_the_marker_is_taken)
{
    request_queue_t queue;
    request_queue_init(&queue, 2, NULL);
    push(&queue, "a", slice_str("1"));
    push(&queue, "a", slice_str("2"));
    push(&queue, "a", slice_str("3"));
    push(&queue, "b", slice_str("4"));
    expect(&queue, "a", "1");
    expect(&queue, "b", "4"); /* routes take turns */
    expect(&queue, "a", "2");
    push(&queue, "a", slice_str("5"));
    expect(&queue, "a", NULL);
    push(&queue, "a", slice_str("6"));
    expect(&queue, "a", "6");
    assert_null(request_queue_front(&queue));
    assert_int_equal(queue.bytes, 0);
    request_queue_clear(&queue);
}

TEST(without_memory_a_client_may_queue_only_what_a_paced_one_sends)
{
    static const uint8_t large[NATIVE_PACE_BYTES_MAX / 3 + 1];
    const memory_budget_t exhausted = {.limit = 1 << 20, .allocated = 1 << 20};
    request_queue_t queue;
    request_queue_init(&queue, SIZE_MAX, &exhausted);
    for (int i = 0; i < 100; i++) {
        push(&queue, "a", slice(large, sizeof large));
    }
    push(&queue, "b", slice(large, sizeof large));
    for (int i = 0; i < 4; i++) {
        const queued_request_t *request = request_queue_front(&queue);
        assert_true(slice_equal(request->route, slice_str(i == 1 ? "b" : "a")));
        assert_int_equal(request->frames[1].len, sizeof large);
        request_queue_pop(&queue);
    }
    expect(&queue, "a", NULL);
    request_queue_clear(&queue);
}
