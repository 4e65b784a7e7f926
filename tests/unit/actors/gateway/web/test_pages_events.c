/* /v3/events: the text that a client receives for each response of the local calls. Uses HTTP/1.0, whose responses have
 * no chunk framing. fake_api.h replaces the request core. */
#include <stdio.h>

#include "actors/gateway/api/watch_response.h"
#include "actors/gateway/web/event_text.h"
#include "actors/gateway/web/events_query.h"
#include "actors/gateway/web/pages.h"
#include "base/wire.h"
#include "messages/actor/msg.h"
#include "messages/limits.h"
#include "messages/zmq/native_event.h"
#include "tests/support/fake_api.h"
#include "tests/support/test.h"

enum { SECOND = 1000000 };

typedef struct {
    api_t api;
    metrics_t metrics;
    conn_env_t env;
    pages_t pages;
    conn_t *conn;
    uint64_t now_us;
    buf_t text; /* received, and not yet checked */
} rig_t;

static void no_metrics(void *context, buf_t *out)
{
    (void)context;
    (void)out;
}

static void collect(rig_t *rig)
{
    const conn_ops_t *ops = rig->conn->ops;
    for (slice_t out = ops->output(rig->conn, rig->now_us); out.len > 0;
         out = ops->output(rig->conn, rig->now_us)) {
        buf_append(&rig->text, out.data, out.len);
        ops->written(rig->conn, out.len);
    }
}

static void ask(rig_t *rig, const char *request)
{
    buf_t text = {0};
    buf_printf(&text, "GET %s\r\n\r\n", request);
    assert_int_equal(rig->conn->ops->input(rig->conn, buf_slice(&text), rig->now_us), 0);
    buf_deinit(&text);
    collect(rig);
}

static rig_t *begin(const char *request)
{
    rig_t *rig = xcalloc(1, sizeof *rig);
    rig->env = (conn_env_t){.api = &rig->api, .calls = calls_new(), .metrics = &rig->metrics};
    rig->api.sink = calls_sink(rig->env.calls);
    rig->api.hold = true;
    rig->api.status = (api_status_t){.serving = true, .leader = 7, .revision = 10, .cluster_id = 5};
    rig->now_us = SECOND;
    pages_init(&rig->pages, PAGES_ALL, &rig->env, &(http_pages_t){.metrics_text = no_metrics});
    rig->conn = http1_conn_new(&rig->env, &rig->pages.site, rig->now_us);
    ask(rig, request);
    return rig;
}

static void end(rig_t *rig)
{
    rig->conn->ops->destroy(&rig->conn);
    assert_int_equal(fake_forgotten_calls(&rig->api), 0);
    fake_clear(&rig->api);
    calls_destroy(&rig->env.calls);
    buf_deinit(&rig->text);
    free(rig);
}

/* Returns the call that was started last. */
static fake_call_t *call_of(rig_t *rig, method_t method)
{
    assert_true(rig->api.count > 0);
    fake_call_t *call = &rig->api.calls[rig->api.count - 1];
    assert_int_equal(call->info.method, method);
    assert_false(call->cancelled);
    return call;
}

/* Covers all output since the previous check. */
static void expect(rig_t *rig, const char *expected)
{
    collect(rig);
    buf_byte(&rig->text, 0);
    const char *text = (const char *)rig->text.data;
    if (strncmp(text, "HTTP/", 5) == 0) { /* the stream starts with the retry delay */
        const char *body = strstr(text, "\r\n\r\nretry: 1");
        assert_non_null(body);
        text = strchr(body + 4, '\n') + 1;
    }
    assert_string_equal(text, expected);
    buf_clear(&rig->text);
}

static void expect_status(rig_t *rig, const char *status)
{
    collect(rig);
    assert_true(rig->text.len > 12);
    assert_memory_equal(rig->text.data + 9, status, 3);
}

/* ---- responses of the local calls ---- */

enum {
    HEADER = 1,
    HEADER_REVISION = 3,
    KV = 2,
    CREATED = 3,
    CANCELED = 4,
    COMPACTED = 5,
    REASON = 6,
    EVENTS = 11
};

static void put_header(buf_t *out, int64_t revision)
{
    buf_t header = {0};
    buf_field_u64(&header, HEADER_REVISION, (uint64_t)revision);
    buf_field_bytes(out, HEADER, buf_slice(&header));
    buf_deinit(&header);
}

static void put_kv(buf_t *out, uint32_t field, slice_t key, slice_t value, int64_t revision)
{
    enum { KEY = 1, CREATE_REVISION = 2, MOD_REVISION = 3, VERSION = 4, VALUE = 5 };
    buf_t kv = {0};
    buf_field_bytes(&kv, KEY, key);
    buf_field_u64(&kv, MOD_REVISION, (uint64_t)revision);
    if (value.data) {
        buf_field_u64(&kv, CREATE_REVISION, 2);
        buf_field_u64(&kv, VERSION, 1);
        buf_field_bytes(&kv, VALUE, value);
    }
    buf_field_bytes(out, field, buf_slice(&kv));
    buf_deinit(&kv);
}

static void put_event(buf_t *out, slice_t key, slice_t value, int64_t revision)
{
    enum { TYPE = 1, TIME_MS = 7 };
    buf_t details = {0};
    buf_t event = {0};
    removal_t expired = {REMOVAL_EXPIRED, 5};
    native_details_write(&details, TIME_MS, value.data ? (removal_t){0} : expired);
    native_author_write(&details, slice_str("ann"), slice(NULL, 0));
    buf_field_bytes(&event, WATCH_EVENT_DETAILS, buf_slice(&details));
    buf_field_u64(&event, TYPE, value.data == NULL);
    put_kv(&event, 2, key, value, revision);
    buf_field_bytes(out, EVENTS, buf_slice(&event));
    buf_deinit(&details);
    buf_deinit(&event);
}

static void answer(rig_t *rig, method_t method, buf_t *message)
{
    fake_answer(&rig->api, call_of(rig, method)->id, buf_bytes(message));
    buf_deinit(message);
}

static void say(rig_t *rig, int64_t revision, uint32_t field, uint64_t value)
{
    buf_t message = {0};
    put_header(&message, revision);
    buf_field_u64(&message, field, value);
    answer(rig, METHOD_WATCH, &message);
}

static void refuse(rig_t *rig, api_error_t error)
{
    fake_finish(&rig->api, rig->api.calls[rig->api.count - 1].id, api_error_code(error),
                api_error_text(error));
}

/* One page with the key "a", at revision 12. */
static void tell_state(rig_t *rig)
{
    buf_t page = {0};
    put_kv(&page, KV, slice_str("a"), slice_str("1"), 9);
    put_header(&page, 12);
    answer(rig, METHOD_NATIVE_SNAPSHOT, &page);
    refuse(rig, API_NONE);
}

#define A_AT_12(reason)                                                                            \
    "id: 12\ndata: {\"revision\":12,\"cluster_id\":\"5\",\"reset\":\"" reason                      \
    "\",\"changes\":[{\"type\":\"put\",\"key\":\"a\",\"value\":\"1\",\"create_revision\":2,"       \
    "\"mod_revision\":9,\"version\":1}]}\n\n"

static int64_t start_of(rig_t *rig)
{
    enum { CREATE = 1, START_REVISION = 3 };
    wire_field_t field;
    slice_t request = bytes_slice(call_of(rig, METHOD_WATCH)->last);
    assert_int_equal(wire_next(&request, &field), 0);
    assert_int_equal(field.number, CREATE);
    slice_t create = field.data;
    while (wire_next(&create, &field) == 0) {
        if (field.number == START_REVISION) {
            return (int64_t)field.value;
        }
    }
    return 0;
}

/* ---- keeping the client's copy correct ---- */

TEST(a_new_client_gets_a_snapshot_and_then_changes)
{
    rig_t *rig = begin("/v3/events?prefix= HTTP/1.0");
    tell_state(rig);
    expect(rig, A_AT_12("start"));
    assert_int_equal(start_of(rig), 13);
    say(rig, 12, CREATED, 1);
    expect(rig, "");
    buf_t events = {0};
    put_event(&events, slice_str("a"), slice(NULL, 0), 14);
    put_event(&events, slice_str("b\n"), slice("\xff", 1), 14);
    put_event(&events, slice_str("c"), slice_str(""), 15);
    answer(rig, METHOD_WATCH, &events);
    expect(rig,
           "id: 14\ndata: {\"revision\":14,\"cluster_id\":\"5\",\"time_ms\":7,\"user\":\"ann\","
           "\"changes\":[{\"type\":\"delete\",\"key\":\"a\",\"cause\":\"expired\"},{\"type\":"
           "\"put\",\"key\":\"b\\n\","
           "\"value_base64\":\"/w==\",\"create_revision\":2,\"mod_revision\":14,\"version\":1}]}"
           "\n\nid: 15\ndata: {\"revision\":15,\"cluster_id\":\"5\",\"time_ms\":7,\"user\":\"ann\","
           "\"changes\":[{\"type\":\"put\",\"key\":\"c\",\"value\":\"\",\"create_revision\":2,"
           "\"mod_revision\":15,\"version\":1}]}\n\n");
    end(rig);
}

TEST(a_client_resumes_after_its_last_id)
{
    rig_t *rig = begin("/v3/events?rev=3&prefix=a HTTP/1.0\r\nLast-Event-ID: 8");
    assert_int_equal(start_of(rig), 9);
    end(rig);
    rig = begin("/v3/events?rev=3&prefix=a HTTP/1.0");
    assert_int_equal(start_of(rig), 3);
    end(rig);
    rig = begin("/v3/events?rev=now&prefix=a HTTP/1.0");
    assert_int_equal(start_of(rig), 0);
    say(rig, 10, CREATED, 1);
    expect(rig, ":\nid: 10\n\n"); /* the connection may be lost before the first event */
    end(rig);
}

TEST(compacted_history_is_replaced_by_a_snapshot)
{
    rig_t *rig = begin("/v3/events?rev=3&prefix=a HTTP/1.0");
    say(rig, 10, CREATED, 1);
    expect(rig, ":\n\n");
    buf_t message = {0};
    buf_field_u64(&message, CANCELED, 1);
    buf_field_u64(&message, COMPACTED, 7);
    answer(rig, METHOD_WATCH, &message);
    collect(rig);
    refuse(rig, API_COMPACTED); /* the snapshot's revision has been compacted too */
    collect(rig);
    tell_state(rig);
    expect(rig, A_AT_12("compacted"));
    assert_int_equal(start_of(rig), 13);
    end(rig);
}

/* Only a linearizable read shows whether this member lags or the history was replaced. */
TEST(a_future_revision_is_checked_with_a_linearizable_read)
{
    for (int64_t revision = 19; revision <= 20; revision++) {
        rig_t *rig = begin("/v3/events?prefix=a HTTP/1.0\r\nLast-Event-ID: 20");
        buf_t message = {0};
        put_header(&message, revision);
        answer(rig, METHOD_RANGE, &message);
        collect(rig);
        if (revision == 20) {
            assert_int_equal(start_of(rig), 21);
        } else {
            tell_state(rig);
            expect(rig, A_AT_12("replaced"));
        }
        end(rig);
    }
}

TEST(revisions_of_another_cluster_are_ignored)
{
    rig_t *rig = begin("/v3/events?prefix=a&cluster=6 HTTP/1.0\r\nLast-Event-ID: 8");
    tell_state(rig);
    expect(rig, A_AT_12("replaced"));
    end(rig);
    rig = begin("/v3/events?prefix=a&cluster=5 HTTP/1.0\r\nLast-Event-ID: 8");
    assert_int_equal(start_of(rig), 9);
    end(rig);
}

/* A partial snapshot cannot be resumed, so the client must start again. */
TEST(a_large_snapshot_has_its_id_at_the_end)
{
    static char value[300000];
    memset(value, 'x', sizeof value);
    rig_t *rig = begin("/v3/events?prefix= HTTP/1.0");
    for (int i = 0; i < 2; i++) {
        buf_t page = {0};
        put_kv(&page, KV, slice_str("a"), slice(value, sizeof value), 9);
        put_header(&page, 12);
        answer(rig, METHOD_NATIVE_SNAPSHOT, &page);
        collect(rig);
    }
    refuse(rig, API_NONE);
    collect(rig);
    buf_byte(&rig->text, 0);
    const char *first = strstr((const char *)rig->text.data, "id: 0\ndata: {\"revision\":12,");
    assert_non_null(first);
    const char *second = strstr(first, "\"more\":true}\n\ndata: {");
    assert_non_null(second);
    const char *last = strstr(second, "\"more\":true}\n\nid: 12\ndata: {");
    assert_non_null(last);
    assert_null(strstr(second, "reset"));
    end(rig);
    rig = begin("/v3/events?prefix=a&rev=3 HTTP/1.0\r\nLast-Event-ID: 0");
    (void)call_of(rig, METHOD_NATIVE_SNAPSHOT);
    end(rig);
}

/* ---- clients ---- */

TEST(a_slow_client_applies_backpressure)
{
    static char value[50000];
    memset(value, 'x', sizeof value);
    rig_t *rig = begin("/v3/events?prefix=&rev=9 HTTP/1.0");
    say(rig, 10, CREATED, 1);
    collect(rig);
    const fake_call_t *watch = call_of(rig, METHOD_WATCH);
    size_t read_bytes = watch->sent_bytes;
    for (int i = 0; i < 20; i++) {
        buf_t events = {0};
        put_event(&events, slice_str("a"), slice(value, sizeof value), 11 + i);
        answer(rig, METHOD_WATCH, &events);
        (void)rig->conn->ops->output(rig->conn, rig->now_us);
    }
    assert_true(watch->sent_bytes - read_bytes < 3 * sizeof value);
    collect(rig);
    assert_true(watch->sent_bytes - read_bytes > 20 * sizeof value);
    buf_byte(&rig->text, 0);
    assert_non_null(strstr((const char *)rig->text.data, "\nid: 30\n"));
    end(rig);
}

static void pass(rig_t *rig, uint64_t us)
{
    rig->now_us += us;
    rig->conn->ops->timeout(rig->conn, rig->now_us);
}

/* The id advances with the store's revision, so that a reconnecting client need not scan irrelevant history. */
TEST(an_idle_client_gets_keepalives)
{
    rig_t *rig = begin("/v3/events?prefix=a&rev=9 HTTP/1.0");
    say(rig, 10, CREATED, 1);
    expect(rig, ":\n\n");
    pass(rig, 14 * SECOND);
    expect(rig, "");
    pass(rig, SECOND);
    expect(rig, ":\n\n");
    assert_int_equal(call_of(rig, METHOD_WATCH)->messages, 2);
    buf_t progress = {0};
    put_header(&progress, 400);
    answer(rig, METHOD_WATCH, &progress);
    expect(rig, "");
    pass(rig, 15 * SECOND);
    expect(rig, ":\nid: 400\n\n");
    pass(rig, 15 * SECOND);
    expect(rig, ":\n\n");
    end(rig);
}

/* EventSource reconnects only if the response was a stream. */
TEST(a_client_reconnects_only_if_that_helps)
{
    rig_t *rig = begin("/v3/events?prefix=a&rev=9 HTTP/1.0");
    refuse(rig, API_NO_LEADER);
    expect_status(rig, "200");
    expect(rig, ": etcdserver: no leader\n\n");
    end(rig);
    static const struct {
        api_error_t error;
        const char *status;
    } table[] = {
        {API_PERMISSION_DENIED, "403"}, {API_INVALID_AUTH_TOKEN, "401"}, {API_USER_EMPTY, "401"}};
    for (size_t i = 0; i < 3; i++) {
        rig = begin("/v3/events?prefix=a&rev=9 HTTP/1.0");
        buf_t message = {0};
        buf_field_u64(&message, CREATED, 1);
        buf_field_u64(&message, CANCELED, 1);
        buf_field_bytes(&message, REASON, slice_str(watch_cancel_reason(table[i].error)));
        answer(rig, METHOD_WATCH, &message);
        expect_status(rig, table[i].status);
        end(rig);
    }
}

TEST(shutdown_ends_the_stream_with_a_reason)
{
    rig_t *rig = begin("/v3/events?prefix=a&rev=9 HTTP/1.0");
    say(rig, 10, CREATED, 1);
    expect(rig, ":\n\n");
    rig->conn->ops->drain(rig->conn);
    expect(rig, ": etcdserver: server stopped\n\n");
    assert_true(rig->conn->ops->finished(rig->conn));
    end(rig);
}

/* Without events nothing is written, so no failed write would reveal the disconnect. */
TEST(a_disconnected_client_is_released)
{
    rig_t *rig = begin("/v3/events?prefix=a&rev=9 HTTP/1.0");
    say(rig, 10, CREATED, 1);
    expect(rig, ":\n\n");
    rig->conn->ops->end_input(rig->conn);
    /* the client may still be reading, and the member is not stopping */
    expect(rig, ": context canceled\n\n");
    assert_true(rig->conn->ops->finished(rig->conn));
    end(rig);
}

TEST(wrong_requests_are_explained)
{
    static const char *const requests[] = {
        "/v3/events HTTP/1.0",
        "/v3/events?prefix=a&prefix=b HTTP/1.0",
        "/v3/events?key= HTTP/1.0",
        "/v3/events?prefix=a&rev=0 HTTP/1.0",
        "/v3/events?prefix=a&rev=-1 HTTP/1.0",
        "/v3/events?prefix=a&rev=9223372036854775808 HTTP/1.0",
        "/v3/events?prefix=a&prev=1 HTTP/1.0",
        "/v3/events?prefix=a&cluster=x HTTP/1.0",
        "/v3/events?prefix=a&token=x HTTP/1.0",
        "/v3/events?prefix=a HTTP/1.0\r\nLast-Event-ID: 5x",
        "/v3/events?prefix=a HTTP/1.0\r\nLast-Event-ID: 9223372036854775807",
    };
    for (size_t i = 0; i < sizeof requests / sizeof *requests; i++) {
        rig_t *rig = begin(requests[i]);
        expect_status(rig, "400");
        assert_int_equal(rig->api.count, 0);
        end(rig);
    }
}

TEST(a_large_change_waits_for_the_memory_of_its_text_but_not_forever)
{
    static const uint8_t value[100000];
    for (int is_freed = 0; is_freed <= 1; is_freed++) {
        memory_budget_t memory = {.limit = 256 << 20, .allocated = 160 << 20};
        rig_t *rig = begin("/v3/events?prefix=&rev=now HTTP/1.0");
        rig->env.memory = &memory;
        intake_set_budget(calls_intake(rig->env.calls), &memory, &rig->metrics);
        say(rig, 10, CREATED, 1);
        expect(rig, ":\nid: 10\n\n");
        buf_t message = {0};
        put_header(&message, 11);
        put_event(&message, slice_str("k"), slice(value, sizeof value), 11);
        answer(rig, METHOD_WATCH, &message);
        expect(rig, "");
        assert_true(rig->conn->ops->deadline(rig->conn) < rig->now_us + SECOND);
        rig->now_us += LIMIT_STREAM_STALL_US;
        if (is_freed) {
            memory.allocated = 0;
            collect(rig);
            assert_true(rig->text.len > sizeof value);
        } else {
            expect(rig, ": etcdserver: too many requests\n\n");
        }
        end(rig);
    }
}
