/* /v3/targets: authorization, and which pages a frozen member withholds. fake_api.h replaces the request core. */
#include "tests/support/fake_api.h"
#include "tests/support/test.h"

#include "actors/gateway/web/pages.h"

static void no_metrics(void *context, buf_t *out)
{
    (void)context;
    (void)out;
}

/* A member that has just started does not know yet that authentication is enabled. */
TEST(a_request_that_waited_for_the_directory_is_still_authorized)
{
    (void)state;
    enum { LATER_US = 10000000 };
    api_t *api = xcalloc(1, sizeof *api);
    api->hold = true;
    metrics_t metrics = {0};
    pages_t pages;
    http_pages_t texts = {.metrics_text = no_metrics};
    conn_env_t env = {
        .api = api,
        .calls = calls_new(),
        .metrics = &metrics,
        .services = directory_feed_new(&(directory_feed_cfg_t){.api = api, .metrics = &metrics})};
    api->sink = calls_sink(env.calls);
    pages_init(&pages, PAGES_ALL, &env, &texts);
    conn_t *conn = http1_conn_new(&env, &pages.site, 1);
    slice_t request = slice_str("GET /v3/targets HTTP/1.1\r\nHost: h\r\n\r\n");
    assert_int_equal(conn->ops->input(conn, request, 1), 0);
    assert_int_equal(conn->ops->output(conn, 1).len, 0);
    assert_int_equal(api->count, 0);
    api->has_users = true;
    assert_int_equal(conn->ops->output(conn, LATER_US).len, 0);
    assert_int_equal(api->count, 1);
    assert_int_equal(api->calls[0].info.method, METHOD_RANGE);
    assert_false(api->calls[0].info.local->is_own);
    fake_finish(api, api->calls[0].id, GRPC_INVALID_ARGUMENT, "user name is empty");
    assert_true(slice_starts_with(conn->ops->output(conn, LATER_US), slice_str("HTTP/1.1 401 ")));
    conn->ops->destroy(&conn);
    directory_feed_destroy(&env.services);
    calls_destroy(&env.calls);
    fake_clear(api);
    free(api);
}

/* The JSON gateway and /v3/events make calls, for which the request core decides. */
TEST(every_page_says_whether_it_is_withheld)
{
    (void)state;
    const char *withheld = " /v3/targets /v3/targets/ /v3/services /v3/services/metrics ";
    const char *others =
        " /v3/ /v3beta/ /v3/quoral/restore /v3/events /health /livez /livez/ /readyz /readyz/ "
        "/metrics /version /debug/vars /debug/ /console/session /console/ / ";
    api_t *api = xcalloc(1, sizeof *api);
    api->hold = true;
    api->status.withholds_data = true;
    metrics_t metrics = {0};
    pages_t pages;
    conn_env_t env = {.api = api, .calls = calls_new(), .metrics = &metrics};
    env.services = env.local_services = directory_feed_new(&(directory_feed_cfg_t){.api = api});
    api->sink = calls_sink(env.calls);
    pages_init(&pages, PAGES_ALL, &env,
               &(http_pages_t){.metrics_text = no_metrics, .console = CONSOLE_READ});
    for (size_t i = 0; i < pages.site.route_count; i++) {
        char *path = xasprintf(" %s ", pages.routes[i].path);
        char *request = xasprintf("GET%sHTTP/1.1\r\nHost: h\r\n\r\n", path);
        conn_t *conn = http1_conn_new(&env, &pages.site, 1);
        assert_int_equal(conn->ops->input(conn, slice_str(request), 1), 0);
        slice_t response = conn->ops->output(conn, 1);
        const char *reason = api_error_text(API_WITHHELD);
        bool is_withheld = slice_starts_with(response, slice_str("HTTP/1.1 503 ")) &&
                           memmem(response.data, response.len, reason, strlen(reason));
        if (!strstr(is_withheld ? withheld : others, path)) {
            fail_msg("%sis not listed as %s", path, is_withheld ? "withheld" : "served");
        }
        conn->ops->destroy(&conn);
        free(request);
        free(path);
    }
    directory_feed_destroy(&env.services);
    calls_destroy(&env.calls);
    fake_clear(api);
    free(api);
}
