/* HTTP/1.1 on the client port: what a request may look like, which pages answer, and in which words.
 * The bytes were compared with etcd 3.7.1's. The request core is played by fake_api.h. */
#include <stdio.h>
#include <zlib.h>

#include "actors/gateway/web/pages.h"
#include "messages/limits.h"
#include "tests/support/fake_api.h"
#include "tests/support/test.h"

typedef struct {
    api_t api;
    metrics_t metrics;
    conn_env_t env;
    http_pages_t texts;
    pages_t pages;
    conn_t *conn;
    char text[300000]; /* everything sent since it was last cleared */
    size_t len;
    uint64_t now_us;
} rig_t;

static void metrics_text_fake(void *context, buf_t *out)
{
    (void)context;
    buf_append(out, "some_metric 1\n", 14);
}

static void debug_text_fake(void *context, const char *page, buf_t *out)
{
    (void)context;
    if (strcmp(page, "") == 0 || strcmp(page, "actors") == 0) {
        buf_append(out, "page:", 5);
        buf_append(out, page, strlen(page));
    }
}

static void vars_text_fake(void *context, const api_status_t *status, buf_t *out)
{
    (void)context;
    buf_byte(out, (uint8_t)('0' + status->leader));
}

static uint64_t date_fake(void *context)
{
    (void)context;
    return 1136214245;
}

/* A connection to such pages. */
static void connect_to(rig_t *rig, pages_kind_t kind)
{
    if (rig->conn) {
        rig->conn->ops->destroy(&rig->conn);
    }
    pages_init(&rig->pages, kind, &rig->env, &rig->texts);
    rig->conn = http1_conn_new(&rig->env, &rig->pages.site, rig->now_us);
}

static int set_up(void **state)
{
    rig_t *rig = xcalloc(1, sizeof *rig);
    rig->env = (conn_env_t){.api = &rig->api, .calls = calls_new(), .metrics = &rig->metrics};
    rig->api.sink = calls_sink(rig->env.calls);
    rig->texts = (http_pages_t){.metrics_text = metrics_text_fake, .console = CONSOLE_OFF};
    rig->now_us = 1000;
    connect_to(rig, PAGES_ALL);
    rig->api.status = (api_status_t){.serving = true, .leader = 7};
    *state = rig;
    return 0;
}

static int tear_down(void **state)
{
    rig_t *rig = *state;
    if (rig->conn) {
        rig->conn->ops->destroy(&rig->conn);
    }
    bool leaked = fake_forgotten_calls(&rig->api) != 0;
    fake_clear(&rig->api);
    calls_destroy(&rig->env.calls);
    free(rig);
    return leaked ? -1 : 0;
}

/* As the shell does: write what there is. */
static void collect(rig_t *rig)
{
    const conn_ops_t *ops = rig->conn->ops;
    for (slice_t out = ops->output(rig->conn, rig->now_us); out.len > 0;
         out = ops->output(rig->conn, rig->now_us)) {
        size_t part = out.len > 1000 ? 1000 : out.len;
        assert_true(rig->len + part < sizeof rig->text);
        memcpy(rig->text + rig->len, out.data, part);
        rig->len += part;
        ops->written(rig->conn, part);
    }
    rig->text[rig->len] = '\0';
}

static const char *feed(rig_t *rig, const char *text)
{
    rig->len = 0;
    assert_int_equal(rig->conn->ops->input(rig->conn, slice_str(text), rig->now_us), 0);
    collect(rig);
    return rig->text;
}

static const char *get(rig_t *rig, const char *target)
{
    char *text = xasprintf("GET %s HTTP/1.1\r\nHost: x\r\n\r\n", target);
    const char *answer = feed(rig, text);
    free(text);
    return answer;
}

#define CORS                                                                                       \
    "Access-Control-Allow-Headers: accept, content-type, authorization\r\n"                        \
    "Access-Control-Allow-Methods: POST, GET, OPTIONS, PUT, DELETE\r\n"                            \
    "Access-Control-Allow-Origin: *\r\n"
#define PLAIN   "Content-Type: text/plain; charset=utf-8\r\n"
#define NOSNIFF "X-Content-Type-Options: nosniff\r\n"
#define HEALTHY                                                                                    \
    "HTTP/1.1 200 OK\r\n" CORS PLAIN                                                               \
    "Content-Length: 29\r\n\r\n{\"health\":\"true\",\"reason\":\"\"}"
#define NOT_FOUND                                                                                  \
    "HTTP/1.1 404 Not Found\r\n" CORS NOSNIFF PLAIN "Content-Length: 19\r\n\r\n"                   \
    "404 page not found\n"

FIXTURE(set_up, tear_down)

TEST(test_pages)
{
    rig_t *rig = *state;
    static const struct {
        const char *target, *answer;
    } cases[] = {
        {"/version",
         "HTTP/1.1 200 OK\r\n" CORS "Content-Type: application/json\r\nContent-Length: 62\r\n\r\n"
         "{\"etcdserver\":\"3.7.1\",\"etcdcluster\":\"3.7.0\",\"storage\":\"3.7.0\"}"},
        {"/metrics", "HTTP/1.1 200 OK\r\n" CORS
                     "Vary: Accept-Encoding\r\nContent-Type: text/plain; version=0.0.4; "
                     "charset=utf-8; escaping=underscores\r\nContent-Length: 14\r\n\r\n"
                     "some_metric 1\n"},
        {"/health", HEALTHY},
        {"/health?serializable=true&exclude=NOSPACE", HEALTHY},
        {"/livez", "HTTP/1.1 200 OK\r\n" CORS NOSNIFF PLAIN "Content-Length: 3\r\n\r\nok\n"},
        {"/livez?verbose", "HTTP/1.1 200 OK\r\n" CORS NOSNIFF PLAIN
                           "Content-Length: 27\r\n\r\n[+]serializable_read ok\nok\n"},
        {"/livez/serializable_read",
         "HTTP/1.1 200 OK\r\n" CORS NOSNIFF PLAIN "Content-Length: 3\r\n\r\nok\n"},
        {"/readyz?verbose",
         "HTTP/1.1 200 OK\r\n" CORS NOSNIFF PLAIN "Content-Length: 91\r\n\r\n"
         "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\n"
         "[+]non_learner ok\nok\n"},
        {"/readyz?verbose&exclude=non_learner&exclude=linearizable_read&exclude=unknown",
         "HTTP/1.1 200 OK\r\n" CORS NOSNIFF PLAIN "Content-Length: 49\r\n\r\n"
         "[+]data_corruption ok\n[+]serializable_read ok\nok\n"},
        {"/readyz/linearizable_read?verbose",
         "HTTP/1.1 200 OK\r\n" CORS NOSNIFF PLAIN
         "Content-Length: 27\r\n\r\n[+]linearizable_read ok\nok\n"},
        {"/livez/linearizable_read", NOT_FOUND},
        {"/readyz/", NOT_FOUND},
        {"/readyzz", NOT_FOUND},
        {"/health/", NOT_FOUND},
        {"/", NOT_FOUND},
        {"/debug/", NOT_FOUND},
        {"/v2/keys", NOT_FOUND},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_string_equal(get(rig, cases[i].target), cases[i].answer);
        assert_false(rig->conn->ops->finished(rig->conn));
    }
    assert_int_equal(metrics_get(&rig->metrics, METRIC_HEALTH_SUCCESS), 2);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_READYZ_LINEARIZABLE_OK), 2);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_LIVEZ_SERIALIZABLE), METRIC_PASSED);

    static metrics_t first_gateway; /* where another gateway's probe has failed */
    metrics_set(&first_gateway, METRIC_LIVEZ_SERIALIZABLE, METRIC_FAILED);
    rig->env.health_results = &first_gateway;
    get(rig, "/livez");
    assert_int_equal(metrics_get(&first_gateway, METRIC_LIVEZ_SERIALIZABLE), METRIC_PASSED);
}

TEST(a_member_in_conflict_is_alive_but_not_ready)
{
    rig_t *rig = *state;
    rig->api.status.conflict = CONFLICT_DUPLICATE;
    const char *probes[] = {"/readyz", "/readyz?exclude=linearizable_read", "/health"};
    for (size_t i = 0; i < sizeof probes / sizeof *probes; i++) {
        const char *response = get(rig, probes[i]);
        assert_non_null(strstr(response, " 503 "));
        assert_non_null(strstr(response, conflict_explain(CONFLICT_DUPLICATE)));
    }
    rig->api.hold = true;
    assert_non_null(strstr(get(rig, "/livez"), "200 OK"));
}

TEST(a_member_whose_store_is_stalled_is_alive_but_not_ready)
{
    rig_t *rig = *state;
    rig->api.is_stalled = rig->api.hold = true;
    assert_non_null(strstr(get(rig, "/livez"), "200 OK"));
    assert_non_null(strstr(get(rig, "/health?serializable=true"), "200 OK"));
    assert_string_equal(get(rig, "/readyz/serializable_read"), "");
}

TEST(a_member_that_copies_etcd_is_ready_only_for_probes_that_exclude_the_migration)
{
    rig_t *rig = *state;
    rig->api.status.is_copying = true;
    assert_non_null(strstr(get(rig, "/health"), api_error_text(API_COPYING)));
    assert_non_null(strstr(get(rig, "/readyz"), " 503 "));
    const char *probes[] = {"/livez", "/health?serializable=true", "/health?exclude=migration",
                            "/readyz?exclude=migration"};
    for (size_t i = 0; i < sizeof probes / sizeof *probes; i++) {
        assert_non_null(strstr(get(rig, probes[i]), "200 OK"));
    }
}

TEST(test_version_before_it_is_known)
{
    rig_t *rig = *state;
    rig->api.status.serving = false;
    assert_non_null(strstr(get(rig, "/version"),
                           "{\"etcdserver\":\"3.7.1\",\"etcdcluster\":\"not_decided\",\"storage\":"
                           "\"unknown\"}"));
}

TEST(test_debug_pages)
{
    rig_t *rig = *state;
    rig->texts.debug_text = debug_text_fake;
    connect_to(rig, PAGES_ALL);
    assert_non_null(strstr(get(rig, "/debug/"), "200 OK"));
    assert_non_null(strstr(get(rig, "/debug/actors"), "\r\n\r\npage:actors"));
    assert_string_equal(get(rig, "/debug/other"), NOT_FOUND);
    assert_string_equal(get(rig, "/debug"), NOT_FOUND);
}

TEST(test_debug_pages_are_for_root)
{
    rig_t *rig = *state;
    rig->texts.debug_text = debug_text_fake;
    rig->texts.vars_text = vars_text_fake;
    connect_to(rig, PAGES_ALL);
    rig->api.has_users = true;
    assert_non_null(strstr(get(rig, "/debug/actors"), "403 Forbidden"));
    assert_non_null(strstr(get(rig, "/debug/vars"), "403 Forbidden"));
    assert_non_null(strstr(get(rig, "/metrics"), "200 OK"));
    static const char as_root[] =
        "GET /debug/actors HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer root\r\n\r\n";
    assert_non_null(strstr(feed(rig, as_root), "page:actors"));
    static const char as_other[] =
        "GET /debug/actors HTTP/1.1\r\nHost: x\r\nAuthorization: else\r\n\r\n";
    assert_non_null(strstr(feed(rig, as_other), "401 Unauthorized"));
}

/* It may have users that it has not read yet. */
TEST(test_debug_pages_are_closed_at_the_start)
{
    rig_t *rig = *state;
    rig->texts.debug_text = debug_text_fake;
    rig->texts.vars_text = vars_text_fake;
    connect_to(rig, PAGES_ALL);
    rig->api.is_starting = true;
    assert_non_null(strstr(get(rig, "/debug/actors"), "503 Service Unavailable"));
    assert_non_null(strstr(get(rig, "/debug/vars"), "503 Service Unavailable"));
    rig->api.is_starting = false;
    assert_non_null(strstr(get(rig, "/debug/vars"), "200 OK"));
}

/* Of --listen-metrics-urls: nothing for browsers of other origins. */
TEST(test_pages_for_metrics)
{
    rig_t *rig = *state;
    connect_to(rig, PAGES_METRICS);
    assert_string_equal(get(rig, "/health"),
                        "HTTP/1.1 200 OK\r\n" PLAIN "Content-Length: 29\r\n\r\n"
                        "{\"health\":\"true\",\"reason\":\"\"}");
    assert_non_null(strstr(get(rig, "/metrics"), "some_metric 1\n"));
    assert_non_null(strstr(get(rig, "/readyz"), "200 OK"));
    assert_non_null(strstr(get(rig, "/version"), "404 Not Found"));
    assert_non_null(
        strstr(feed(rig, "OPTIONS /health HTTP/1.1\r\nHost: x\r\n\r\n"), "405 Method Not Allowed"));
}

TEST(test_variables)
{
    rig_t *rig = *state;
    assert_string_equal(get(rig, "/debug/vars"), NOT_FOUND);
    rig->texts.vars_text = vars_text_fake; /* whether there are other debug pages or not */
    connect_to(rig, PAGES_ALL);
    assert_string_equal(get(rig, "/debug/vars"), "HTTP/1.1 200 OK\r\n" CORS
                                                 "Content-Type: application/json; charset=utf-8\r\n"
                                                 "Content-Length: 1\r\n\r\n7");
    rig->texts.debug_text = debug_text_fake;
    connect_to(rig, PAGES_ALL);
    assert_non_null(strstr(get(rig, "/debug/vars"), "\r\n\r\n7"));
    assert_non_null(strstr(feed(rig, "POST /debug/vars HTTP/1.1\r\nHost: x\r\n\r\n"),
                           "405 Method Not Allowed"));
}

/* The same bytes, unpacked; in the answer they are no text, so not for strstr. */
TEST(test_compressed_metrics)
{
    rig_t *rig = *state;
    feed(rig, "GET /metrics HTTP/1.1\r\nHost: x\r\nAccept-Encoding: gzip\r\n\r\n");
    const char *body = strstr(rig->text, "\r\n\r\n") + 4;
    size_t body_len = rig->len - (size_t)(body - rig->text);
    assert_non_null(strstr(rig->text, "\r\nContent-Encoding: gzip\r\n"));
    char *length = xasprintf("\r\nContent-Length: %zu\r\n", body_len);
    assert_non_null(strstr(rig->text, length));
    free(length);
    char plain[64];
    z_stream stream = {.next_in = (Bytef *)(uintptr_t)body,
                       .avail_in = (uInt)body_len,
                       .next_out = (Bytef *)plain,
                       .avail_out = sizeof plain};
    assert_int_equal(inflateInit2(&stream, 16 + MAX_WBITS), Z_OK);
    assert_int_equal(inflate(&stream, Z_FINISH), Z_STREAM_END);
    assert_int_equal(stream.total_out, 14);
    assert_memory_equal(plain, "some_metric 1\n", 14);
    inflateEnd(&stream);
    assert_null(strstr(get(rig, "/metrics"), "Content-Encoding")); /* only when asked for */
}

TEST(test_methods)
{
    rig_t *rig = *state;
    static const char not_allowed[] =
        "HTTP/1.1 405 Method Not Allowed\r\n" CORS "Allow: GET\r\n" NOSNIFF PLAIN
        "Content-Length: 19\r\n\r\nMethod Not Allowed\n";
    assert_string_equal(feed(rig, "POST /health HTTP/1.1\r\nHost: x\r\n\r\n"), not_allowed);
    assert_string_equal(feed(rig, "PUT /livez HTTP/1.1\r\nHost: x\r\n\r\n"), not_allowed);
    assert_string_equal(feed(rig, "DELETE /version HTTP/1.1\r\nHost: x\r\n\r\n"), not_allowed);
    assert_string_equal(feed(rig, "OPTIONS /nope HTTP/1.1\r\nHost: x\r\n\r\n"),
                        "HTTP/1.1 200 OK\r\n" CORS "Content-Length: 0\r\n\r\n");
    assert_string_equal(feed(rig, "HEAD /health HTTP/1.1\r\nHost: x\r\n\r\n"),
                        "HTTP/1.1 405 Method Not Allowed\r\n" CORS "Allow: GET\r\n" NOSNIFF PLAIN
                        "Content-Length: 19\r\n\r\n");
    assert_non_null(strstr(feed(rig, "HEAD /metrics HTTP/1.1\r\nHost: x\r\n\r\n"),
                           "Content-Length: 14\r\n\r\n"));
    assert_null(strstr(rig->text, "some_metric"));
    assert_non_null(strstr(feed(rig, "GET /%zz HTTP/1.1\r\nHost: x\r\n\r\n"), "400 Bad Request"));
}

TEST(test_date)
{
    rig_t *rig = *state;
    rig->texts.unix_seconds = date_fake;
    connect_to(rig, PAGES_ALL);
    assert_non_null(strstr(get(rig, "/nope"), "\r\nDate: Mon, 02 Jan 2006 15:04:05 GMT\r\n"));
}

/* What the probe asks is what etcd's asks: one key, keys only, limit 1. */
TEST(test_probe_request)
{
    rig_t *rig = *state;
    rig->api.hold = true;
    assert_string_equal(get(rig, "/readyz"), "");
    assert_int_equal(rig->api.count, 2);
    const uint8_t local[] = {0x0a, 1, 0, 0x18, 1, 0x38, 1, 0x40, 1};
    const uint8_t quorum[] = {0x0a, 1, 0, 0x18, 1, 0x40, 1};
    assert_int_equal(rig->api.calls[0].info.method, METHOD_RANGE);
    assert_non_null(rig->api.calls[0].info.local);
    assert_true(slice_equal(bytes_slice(rig->api.calls[0].last), slice(local, sizeof local)));
    assert_true(slice_equal(bytes_slice(rig->api.calls[1].last), slice(quorum, sizeof quorum)));
    fake_finish(&rig->api, rig->api.calls[1].id, GRPC_OK, "");
    collect(rig);
    assert_int_equal(rig->len, 0);
    fake_finish(&rig->api, rig->api.calls[0].id, GRPC_OK, "");
    assert_ptr_equal(calls_take_dirty(rig->env.calls), rig->conn);
    collect(rig);
    assert_non_null(strstr(rig->text, "\r\n\r\nok\n"));
}

TEST(test_failures)
{
    rig_t *rig = *state;
    rig->api.hold = true;
    (void)get(rig, "/health");
    fake_finish(&rig->api, rig->api.calls[0].id, GRPC_UNAVAILABLE, "etcdserver: \"timed\" out");
    collect(rig);
    assert_string_equal(rig->text,
                        "HTTP/1.1 503 Service Unavailable\r\n" CORS NOSNIFF PLAIN
                        "Content-Length: 68\r\n\r\n{\"health\":\"false\",\"reason\":\"RANGE "
                        "ERROR:etcdserver: \\\"timed\\\" out\"}\n");
    assert_int_equal(metrics_get(&rig->metrics, METRIC_HEALTH_FAILURES), 1);
    (void)get(rig, "/readyz");
    fake_finish(&rig->api, rig->api.calls[1].id, GRPC_OK, "");
    fake_finish(&rig->api, rig->api.calls[2].id, GRPC_UNAVAILABLE, "etcdserver: no leader");
    collect(rig);
    assert_non_null(strstr(rig->text, "503 Service Unavailable"));
    assert_non_null(strstr(rig->text, "\r\n\r\n[+]data_corruption ok\n[+]serializable_read ok\n"
                                      "[-]linearizable_read failed: etcdserver: no leader\n"
                                      "[+]non_learner ok\n\n"));
    assert_int_equal(metrics_get(&rig->metrics, METRIC_READYZ_LINEARIZABLE), METRIC_FAILED);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_READYZ_LINEARIZABLE_FAILED), 1);
}

TEST(test_learner)
{
    rig_t *rig = *state;
    rig->api.status.is_learner = true;
    assert_string_equal(get(rig, "/health"), HEALTHY); /* it can read, by asking the leader */
    assert_non_null(strstr(get(rig, "/readyz"), "503 Service Unavailable\r\n"));
    assert_non_null(strstr(rig->text, "[+]linearizable_read ok\n"
                                      "[-]non_learner failed: not supported for learner\n"));
    assert_int_equal(metrics_get(&rig->metrics, METRIC_READYZ_LEARNER), METRIC_FAILED);
    assert_non_null(strstr(get(rig, "/readyz?exclude=non_learner"), "\r\n\r\nok\n"));
    assert_non_null(strstr(get(rig, "/livez"), "\r\n\r\nok\n"));
    assert_non_null(strstr(get(rig, "/readyz/non_learner"), "503 Service Unavailable\r\n"));
}

TEST(a_member_that_awaits_promotion_is_alive_but_neither_healthy_nor_ready)
{
    rig_t *rig = *state;
    rig->api.status.awaits_promotion = true;
    assert_non_null(strstr(get(rig, "/health"), "\"reason\":\"WAITING FOR PROMOTION\""));
    assert_non_null(strstr(get(rig, "/readyz"), "[-]non_learner failed: this member is waiting"));
    assert_string_equal(get(rig, "/health?serializable=true"), HEALTHY);
    assert_non_null(strstr(get(rig, "/livez"), "\r\n\r\nok\n"));
}

static bool always(void *context)
{
    (void)context;
    return true;
}

TEST(a_slow_member_fails_only_readyz_and_only_the_check_not_slow)
{
    rig_t *rig = *state;
    assert_non_null(strstr(get(rig, "/readyz/not_slow?verbose"), "\r\n\r\n[+]not_slow ok\nok\n"));
    rig->pages.texts.is_too_slow = always;
    assert_non_null(strstr(get(rig, "/readyz"), "503 Service Unavailable\r\n"));
    assert_non_null(strstr(rig->text, "[+]non_learner ok\n[-]not_slow failed: this member is "));
    assert_int_equal(metrics_get(&rig->metrics, METRIC_READYZ_SLOW), METRIC_FAILED);
    assert_non_null(strstr(get(rig, "/readyz?exclude=not_slow"), "\r\n\r\nok\n"));
    assert_non_null(strstr(get(rig, "/livez"), "\r\n\r\nok\n"));
    assert_string_equal(get(rig, "/health"), HEALTHY);
}

TEST(test_no_leader)
{
    rig_t *rig = *state;
    rig->api.status.leader = 0;
    assert_non_null(strstr(get(rig, "/health"), "503 Service Unavailable\r\n"));
    assert_non_null(strstr(rig->text, "{\"health\":\"false\",\"reason\":\"RAFT NO LEADER\"}\n"));
    assert_int_equal(rig->api.count, 0);
    assert_string_equal(get(rig, "/health?serializable=true"), HEALTHY);
}

TEST(test_alarms)
{
    rig_t *rig = *state;
    static const struct {
        alarm_types_t alarms;
        const char *target, *end;
    } cases[] = {
        {1 << ALARM_NOSPACE, "/health", "{\"health\":\"false\",\"reason\":\"ALARM NOSPACE\"}\n"},
        {1 << ALARM_CORRUPT, "/health", "{\"health\":\"false\",\"reason\":\"ALARM CORRUPT\"}\n"},
        {1u << 31, "/health", "{\"health\":\"false\",\"reason\":\"ALARM UNKNOWN\"}\n"},
        {1 << ALARM_NOSPACE, "/health?exclude=CORRUPT&serializable=true", "ALARM NOSPACE\"}\n"},
        {1 << ALARM_NOSPACE, "/health?exclude=NOSPACE", "{\"health\":\"true\",\"reason\":\"\"}"},
        {1 << ALARM_NOSPACE | 1 << ALARM_CORRUPT, "/health?exclude=NOSPACE&exclude=CORRUPT",
         "{\"health\":\"true\",\"reason\":\"\"}"},
        {1 << ALARM_NOSPACE, "/readyz", "\r\n\r\nok\n"},
        {1 << ALARM_CORRUPT, "/readyz",
         "\r\n\r\n[-]data_corruption failed: alarm activated: CORRUPT\n[+]serializable_read ok\n"
         "[+]linearizable_read ok\n[+]non_learner ok\n\n"},
        {1 << ALARM_CORRUPT, "/readyz?exclude=data_corruption", "\r\n\r\nok\n"},
        {1 << ALARM_CORRUPT, "/livez", "\r\n\r\nok\n"},
        {1 << ALARM_CORRUPT, "/metrics", "some_metric 1\nalarms 1\n"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        rig->api.status.alarms = cases[i].alarms;
        const char *text = get(rig, cases[i].target);
        size_t len = strlen(cases[i].end);
        assert_true(strlen(text) > len);
        assert_string_equal(text + strlen(text) - len, cases[i].end);
    }
}

TEST(test_pipelining_keeps_order)
{
    rig_t *rig = *state;
    rig->api.hold = true;
    assert_string_equal(feed(rig, "GET /health HTTP/1.1\r\nHost: x\r\n\r\n"
                                  "POST /nope HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\nhello"
                                  "GET /nope HTTP/1.1\r\nHost: x\r\n\r\n"),
                        "");
    fake_finish(&rig->api, rig->api.calls[0].id, GRPC_OK, "");
    collect(rig);
    assert_string_equal(rig->text, HEALTHY NOT_FOUND NOT_FOUND);
}

/* Whoever sends requests without reading answers is not read any further, and every request that was
 * taken is answered in the end. */
TEST(test_pipelining_is_bounded)
{
    rig_t *rig = *state;
    const conn_ops_t *ops = rig->conn->ops;
    const char request[] = "GET /nope HTTP/1.1\r\nHost: x\r\n\r\n";
    unsigned sent = 0;
    while (ops->want_input(rig->conn)) {
        assert_int_equal(ops->input(rig->conn, slice_str(request), rig->now_us), 0);
        sent++;
        assert_true(sent < 10000);
    }
    collect(rig);
    unsigned answers = 0;
    for (const char *at = rig->text; (at = strstr(at, "HTTP/1.1 404")) != NULL; at++) {
        answers++;
    }
    assert_int_equal(answers, sent);
    assert_true(rig->len < 3 * LIMIT_HTTP_UNSENT_BYTES);
    assert_true(ops->want_input(rig->conn));
}

TEST(test_byte_by_byte)
{
    rig_t *rig = *state;
    const char text[] = "\r\nGET /nope HTTP/1.1\r\nHost: x\r\n\r\n";
    for (size_t i = 0; i + 1 < sizeof text; i++) {
        assert_int_equal(rig->conn->ops->input(rig->conn, slice(text + i, 1), rig->now_us), 0);
        collect(rig);
        assert_int_equal(rig->len > 0, i + 2 == sizeof text);
    }
    assert_string_equal(rig->text, NOT_FOUND);
}

TEST(test_bodies)
{
    rig_t *rig = *state;
    assert_non_null(
        strstr(feed(rig, "POST /nope HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\n123"),
               "404 page not found"));
    assert_string_equal(feed(rig, "45678"), "");
    assert_string_equal(feed(rig, "90GET /nope HTTP/1.1\r\nHost: x\r\n\r\n"), NOT_FOUND);
    assert_string_equal(
        feed(rig, "POST /nope HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
                  "3\r\nabc\r\n0\r\nTrailer: x\r\n\r\nGET /nope HTTP/1.1\r\nHost: x\r\n\r\n"),
        NOT_FOUND NOT_FOUND);
}

/* What follows a body without an end is no request. */
TEST(test_malformed_body_behind_an_answer)
{
    rig_t *rig = *state;
    assert_string_equal(feed(rig,
                             "POST /nope HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
                             "x\r\nGET /version HTTP/1.1\r\nHost: x\r\n\r\n"),
                        NOT_FOUND);
    assert_true(rig->conn->ops->finished(rig->conn));
}

/* Its answer comes all the same, and then the connection ends. */
TEST(test_much_that_nobody_wants)
{
    rig_t *rig = *state;
    char piece[1001] = "";
    rig->api.hold = true;
    memset(piece, 'x', sizeof piece - 1);
    (void)feed(rig,
               "GET /health HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nfffff\r\n");
    for (size_t sent = 0; sent <= LIMIT_HTTP_IGNORED_BYTES; sent += sizeof piece - 1) {
        assert_string_equal(feed(rig, piece), "");
    }
    fake_finish(&rig->api, rig->api.calls[0].id, GRPC_OK, "");
    collect(rig);
    assert_non_null(strstr(rig->text, "Connection: close\r\n\r\n{\"health\":\"true\""));
}

/* After these the connection ends. */
TEST(test_refused)
{
    static const struct {
        const char *text, *status;
    } cases[] = {
        {"GARBAGE\r\n\r\n", "HTTP/1.1 400 Bad Request\r\n"},
        {"\x16\x03\x01\x02", "HTTP/1.1 400 Bad Request\r\n"}, /* a TLS client hears at once */
        {"GET / HTTP/3.0\r\n\r\n", "HTTP/1.1 505 HTTP Version Not Supported\r\n"},
        {"PUT / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\nContent-Length: 1\r\n\r\n",
         "HTTP/1.1 400 Bad Request\r\n"},
        {"PUT / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: x\r\n\r\n",
         "HTTP/1.1 501 Not Implemented\r\n"},
        {"PUT /metrics HTTP/1.1\r\nHost: x\r\nContent-Length: 65537\r\n\r\n",
         "HTTP/1.1 413 Request Entity Too Large\r\n"},
        {"GET /nope HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
         "HTTP/1.1 404 Not Found\r\n"},
        {"GET /nope HTTP/1.0\r\n\r\n", "HTTP/1.1 404 Not Found\r\n"},
        {"PUT /nope HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\nExpect: 100-continue\r\n\r\n",
         "HTTP/1.1 404 Not Found\r\n"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        rig_t *rig = *state;
        const char *answer = feed(rig, cases[i].text);
        assert_memory_equal(answer, cases[i].status, strlen(cases[i].status));
        assert_non_null(strstr(answer, "\r\nConnection: close\r\n"));
        if (!rig->conn->ops->finished(rig->conn)) { /* it may read this while it still sends */
            assert_true(rig->conn->ops->want_input(rig->conn));
            rig->conn->ops->timeout(rig->conn, rig->now_us + LIMIT_HTTP1_FAREWELL_US);
        }
        assert_true(rig->conn->ops->finished(rig->conn));
        assert_false(rig->conn->ops->want_input(rig->conn));
        assert_string_equal(feed(rig, "GET / HTTP/1.1\r\nHost: x\r\n\r\n"), "");
        connect_to(rig, PAGES_ALL);
    }
}

TEST(test_endless_head)
{
    rig_t *rig = *state;
    rig->len = 0;
    const char line[] =
        "GET /aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";
    for (unsigned i = 0; rig->len == 0; i++) {
        assert_true(i < 2 * LIMIT_HEADER_LIST_BYTES / (sizeof line - 1));
        assert_int_equal(rig->conn->ops->input(rig->conn, slice_str(line), rig->now_us), 0);
        collect(rig);
    }
    assert_memory_equal(rig->text, "HTTP/1.1 431 ", 13);
    assert_false(rig->conn->ops->finished(rig->conn)); /* the client can finish sending first */
    assert_true(rig->conn->ops->want_input(rig->conn));
    rig->conn->ops->timeout(rig->conn, rig->now_us + LIMIT_HTTP1_FAREWELL_US);
    assert_true(rig->conn->ops->finished(rig->conn));
}

TEST(test_timeouts)
{
    rig_t *rig = *state;
    const conn_ops_t *ops = rig->conn->ops;
    assert_int_equal(ops->deadline(rig->conn), 1000 + LIMIT_HTTP1_IDLE_US);
    rig->now_us = 5000;
    (void)feed(rig, "GET / HT");
    rig->now_us = 6000;
    (void)feed(rig, "TP"); /* more bytes do not put the end off */
    assert_int_equal(ops->deadline(rig->conn), 5000 + LIMIT_HTTP1_HEAD_US);
    ops->timeout(rig->conn, 5000 + LIMIT_HTTP1_HEAD_US - 1);
    assert_false(ops->finished(rig->conn));
    (void)feed(rig, "/1.1\r\nHost: x\r\n\r\n");
    assert_int_equal(ops->deadline(rig->conn), 6000 + LIMIT_HTTP1_IDLE_US);
    assert_int_equal(ops->input(rig->conn, slice_str("GET / HTTP/1.1\r\nHost: x\r\n\r\n"), 7000),
                     0);
    assert_int_equal(ops->deadline(rig->conn), 7000 + LIMIT_HTTP1_STALL_US);
    ops->timeout(rig->conn, 7000 + LIMIT_HTTP1_STALL_US);
    assert_true(ops->finished(rig->conn));
    assert_int_equal(ops->output(rig->conn, 0).len, 0);
}

TEST(test_going_away_cancels)
{
    rig_t *rig = *state;
    rig->api.hold = true;
    (void)get(rig, "/readyz");
    rig->conn->ops->destroy(&rig->conn);
    assert_int_equal(fake_open_calls(&rig->api), 0);
}

TEST(test_end_of_input_answers_what_was_asked)
{
    rig_t *rig = *state;
    rig->api.hold = true;
    assert_string_equal(feed(rig, "GET /health HTTP/1.1\r\nHost: x\r\n\r\n"
                                  "GET /nope HTTP/1.1\r\nHost: x\r\n\r\nGET /ver"),
                        "");
    rig->conn->ops->end_input(rig->conn);
    collect(rig);
    assert_false(rig->conn->ops->finished(rig->conn));
    fake_finish(&rig->api, rig->api.calls[0].id, GRPC_OK, "");
    collect(rig);
    assert_string_equal(rig->text, HEALTHY NOT_FOUND);
    assert_true(rig->conn->ops->finished(rig->conn));
}

TEST(test_end_of_input_within_a_body)
{
    rig_t *rig = *state;
    assert_string_equal(feed(rig, "POST /nope HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\nhel"),
                        NOT_FOUND);
    assert_false(rig->conn->ops->finished(rig->conn));
    rig->conn->ops->end_input(rig->conn);
    collect(rig);
    assert_string_equal(rig->text, NOT_FOUND);
    assert_true(rig->conn->ops->finished(rig->conn));
}

TEST(test_drain_answers_what_is_in_progress)
{
    rig_t *rig = *state;
    rig->api.hold = true;
    (void)get(rig, "/health");
    rig->conn->ops->drain(rig->conn);
    assert_false(rig->conn->ops->finished(rig->conn));
    fake_finish(&rig->api, rig->api.calls[0].id, GRPC_OK, "");
    collect(rig);
    assert_non_null(strstr(rig->text, "Connection: close\r\n\r\n{\"health\":\"true\""));
    assert_true(rig->conn->ops->finished(rig->conn));
}

TEST(test_drain_closes_an_idle_one)
{
    rig_t *rig = *state;
    rig->conn->ops->drain(rig->conn);
    assert_true(rig->conn->ops->finished(rig->conn));
}

TEST(a_stopping_connection_answers_one_more_request)
{
    rig_t *rig = *state;
    rig->conn->ops->stop(rig->conn, 0);
    assert_false(rig->conn->ops->finished(rig->conn));
    (void)get(rig, "/version");
    assert_non_null(strstr(rig->text, "Connection: close\r\n"));
    assert_true(rig->conn->ops->finished(rig->conn));
}
