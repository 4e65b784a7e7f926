/* calls: ids lead to their connection, are never given twice, and late answers are dropped. */
#include "actors/gateway/grpc/conn.h"
#include "messages/limits.h"
#include "tests/support/test.h"

typedef struct {
    conn_t conn;
    unsigned messages, finishes;
    int32_t last_stream;
} fake_conn_t;

static void on_message(conn_t *self, int32_t stream, bytes_t **message_p)
{
    fake_conn_t *fake = (fake_conn_t *)self;
    fake->messages++;
    fake->last_stream = stream;
    bytes_unref(message_p);
}

static void on_finish(conn_t *self, int32_t stream, grpc_code_t code, const char *text)
{
    (void)code;
    (void)text;
    fake_conn_t *fake = (fake_conn_t *)self;
    fake->finishes++;
    fake->last_stream = stream;
}

static const conn_ops_t fake_ops = {.message = on_message, .finish = on_finish};

TEST(ids_find_their_stream_until_closed)
{
    calls_t *calls = calls_new();
    fake_conn_t a = {.conn.ops = &fake_ops};
    fake_conn_t b = {.conn.ops = &fake_ops};
    uint64_t first = calls_open(calls, &a.conn, 7);
    uint64_t second = calls_open(calls, &b.conn, 9);
    assert_int_not_equal(first, 0);
    assert_int_not_equal(first, second);
    int32_t stream = 0;
    assert_ptr_equal(calls_find(calls, first, &stream), &a.conn);
    assert_int_equal(stream, 7);
    assert_ptr_equal(calls_find(calls, second, &stream), &b.conn);
    calls_close(calls, first);
    assert_null(calls_find(calls, first, &stream));
    uint64_t third = calls_open(calls, &b.conn, 1); /* takes the slot, not the id */
    assert_int_not_equal(third, first);
    assert_null(calls_find(calls, first, &stream));
    assert_null(calls_find(calls, 0, &stream));
    assert_null(calls_find(calls, UINT64_MAX, &stream));
    assert_int_equal(calls_count(calls), 2);
    calls_destroy(&calls);
    assert_null(calls);
}

TEST(answers_go_to_their_connection_and_mark_it_dirty)
{
    calls_t *calls = calls_new();
    api_sink_t sink = calls_sink(calls);
    fake_conn_t conn = {.conn.ops = &fake_ops};
    uint64_t call = calls_open(calls, &conn.conn, 5);
    bytes_t *message = bytes_new("x", 1);
    sink.message(sink.context, call, &message);
    assert_null(message);
    sink.finish(sink.context, call, GRPC_OK, "");
    assert_int_equal(conn.messages, 1);
    assert_int_equal(conn.finishes, 1);
    assert_int_equal(conn.last_stream, 5);
    assert_ptr_equal(calls_take_dirty(calls), &conn.conn);
    assert_null(calls_take_dirty(calls));
    calls_close(calls, call);
    message = bytes_new("late", 4);
    sink.message(sink.context, call, &message);
    sink.finish(sink.context, call, GRPC_OK, "");
    assert_null(message);
    assert_int_equal(conn.messages, 1);
    assert_int_equal(conn.finishes, 1);
    assert_null(calls_take_dirty(calls));
    calls_destroy(&calls);
}

TEST(dirty_connections_keep_their_order_and_leave_from_anywhere)
{
    calls_t *calls = calls_new();
    fake_conn_t conns[4] = {0};
    for (int i = 0; i < 4; i++) {
        calls_mark_dirty(calls, &conns[i].conn);
        calls_mark_dirty(calls, &conns[i].conn);
    }
    calls_clear_dirty(calls, &conns[1].conn);
    calls_clear_dirty(calls, &conns[1].conn);
    calls_clear_dirty(calls, &conns[3].conn);
    assert_int_equal(calls_dirty(calls), 2);
    assert_ptr_equal(calls_take_dirty(calls), &conns[0].conn);
    calls_mark_dirty(calls, &conns[0].conn);
    assert_ptr_equal(calls_take_dirty(calls), &conns[2].conn);
    assert_ptr_equal(calls_take_dirty(calls), &conns[0].conn);
    assert_null(calls_take_dirty(calls));
    calls_destroy(&calls);
}

TEST(protocols_are_told_apart)
{
    const char *preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    for (size_t len = 0; len < 24; len++) {
        assert_int_equal(protocol_sniff(slice(preface, len)), PROTOCOL_UNDECIDED);
    }
    assert_int_equal(protocol_sniff(slice(preface, 24)), PROTOCOL_HTTP2);
    assert_int_equal(protocol_sniff(slice_str("P")), PROTOCOL_UNDECIDED);
    assert_int_equal(protocol_sniff(slice_str("PO")), PROTOCOL_HTTP1);
    assert_int_equal(protocol_sniff(slice_str("GET /health HTTP/1.1\r\n\r\n")), PROTOCOL_HTTP1);
    assert_int_equal(protocol_sniff(slice_str("PRI * HTTP/2.0\r\n\r\nSM\r\n\rX and more")),
                     PROTOCOL_HTTP1);
}
