/* The HTTP side of the console: its files, the session cookie, and the read-only mode. fake_api.h replaces the request
 * core, and treats each token as a user name. */
#include <openssl/evp.h>
#include <openssl/sha.h>

#include "actors/gateway/web/pages.h"
#include "tests/support/fake_api.h"
#include "tests/support/test.h"

typedef struct {
    api_t api;
    metrics_t metrics;
    conn_env_t env;
    http_pages_t texts;
    pages_t pages;
    char text[100000]; /* the last response */
} rig_t;

static void metrics_text_fake(void *context, buf_t *out)
{
    (void)context;
    buf_text(out, "");
}

static void vars_text_fake(void *context, const api_status_t *status, buf_t *out)
{
    (void)context;
    (void)status;
    buf_text(out, "{}");
}

static int set_up(void **state)
{
    rig_t *rig = xcalloc(1, sizeof *rig);
    rig->env = (conn_env_t){.api = &rig->api, .calls = calls_new(), .metrics = &rig->metrics};
    rig->api.sink = calls_sink(rig->env.calls);
    rig->texts = (http_pages_t){
        .metrics_text = metrics_text_fake, .vars_text = vars_text_fake, .cluster_id = 0xabc};
    *state = rig;
    return 0;
}

static int tear_down(void **state)
{
    rig_t *rig = *state;
    fake_clear(&rig->api);
    calls_destroy(&rig->env.calls);
    free(rig);
    return 0;
}

/* Sends a request to db1:2379 on a new connection. `fields` holds header lines, including their line endings. */
static const char *ask(rig_t *rig, console_mode_t mode, const char *line, const char *fields)
{
    rig->texts.console = mode;
    pages_init(&rig->pages, PAGES_ALL, &rig->env, &rig->texts);
    conn_t *conn = http1_conn_new(&rig->env, &rig->pages.site, 1000);
    char *request = xasprintf("%s HTTP/1.1\r\nHost: db1:2379\r\n%s\r\n", line, fields);
    assert_int_equal(conn->ops->input(conn, slice_str(request), 1000), 0);
    free(request);
    size_t len = 0;
    for (slice_t out = conn->ops->output(conn, 1000); out.len > 0;
         out = conn->ops->output(conn, 1000)) {
        assert_true(len + out.len < sizeof rig->text);
        memcpy(rig->text + len, out.data, out.len);
        len += out.len;
        conn->ops->written(conn, out.len);
    }
    rig->text[len] = '\0';
    conn->ops->destroy(&conn);
    return rig->text;
}

#define assert_says(answer, part) assert_non_null(strstr(answer, part))

#define OWN     "Origin: http://db1:2379\r\nSec-Fetch-Site: same-origin\r\n"
#define FOREIGN "Origin: http://evil:2379\r\nSec-Fetch-Site: cross-site\r\n"

FIXTURE(set_up, tear_down)

TEST(files_are_sent_once)
{
    rig_t *rig = *state;
    const char *answer = ask(rig, CONSOLE_READ, "GET /", "");
    assert_says(answer, "HTTP/1.1 200 OK\r\n");
    assert_says(answer, "Content-Security-Policy: default-src 'none'; ");
    assert_null(strstr(answer, "unsafe"));
    assert_says(answer, "<!doctype html>");
    const char *etag = strstr(answer, "ETag: ");
    assert_non_null(etag);
    char *fields = xasprintf("If-None-Match: %.18s\r\n", etag + strlen("ETag: "));
    assert_says(ask(rig, CONSOLE_READ, "GET /", fields), "HTTP/1.1 304 Not Modified\r\n");
    free(fields);
    answer = ask(rig, CONSOLE_READ, "GET /console/app.js", "Accept-Encoding: gzip, br\r\n");
    assert_says(answer, "Content-Encoding: gzip\r\n");
    assert_says(answer, "Content-Type: text/javascript; charset=utf-8\r\n");
    assert_says(ask(rig, CONSOLE_READ, "GET /console/%2e%2e/app.js", ""), "404 Not Found");
    assert_says(ask(rig, CONSOLE_READ, "GET /console/", ""), "404 Not Found");
    assert_says(ask(rig, CONSOLE_OFF, "GET /", ""), "404 Not Found");
    assert_says(ask(rig, CONSOLE_OFF, "GET /console/session", ""), "404 Not Found");
}

/* With a wrong hash, browsers skip the script and report that only in their developer console. */
TEST(the_policy_permits_the_script_in_the_first_page)
{
    const char *answer = ask(*state, CONSOLE_READ, "GET /", "");
    const char *begin = strstr(answer, "<script>");
    assert_non_null(begin);
    begin += strlen("<script>");
    const char *end = strstr(begin, "</script>");
    assert_non_null(end);
    uint8_t digest[SHA256_DIGEST_LENGTH];
    char text[SHA256_DIGEST_LENGTH * 2] = "";
    SHA256((const uint8_t *)begin, (size_t)(end - begin), digest);
    EVP_EncodeBlock((uint8_t *)text, digest, sizeof digest);
    char *source = xasprintf("script-src 'self' 'sha256-%s';", text);
    assert_says(answer, source);
    free(source);
}

TEST(browsers_write_only_if_the_mode_or_authentication_allows_it)
{
    rig_t *rig = *state;
    static const char put[] = "POST /v3/kv/put";
    /* The read-only mode does not apply to programs, which send no Origin. */
    assert_null(strstr(ask(rig, CONSOLE_READ, put, ""), "read-only"));
    assert_says(ask(rig, CONSOLE_READ, put, OWN), "HTTP/1.1 403 Forbidden\r\n");
    assert_says(rig->text, "\"code\":7,\"message\":\"the console is read-only");
    assert_says(ask(rig, CONSOLE_READ, put, "Sec-Fetch-Site: same-origin\r\n"), "read-only");
    assert_says(ask(rig, CONSOLE_READ, "POST /v3/kv/put/", OWN), "read-only");
    assert_says(ask(rig, CONSOLE_READ, "POST /v3/kv/%70ut", OWN), "read-only");
    assert_null(strstr(ask(rig, CONSOLE_READ, "POST /v3/kv/range", OWN), "read-only"));
    assert_null(strstr(ask(rig, CONSOLE_WRITE, put, OWN), "read-only"));
    rig->api.has_users = true; /* the call itself then checks the user's permissions */
    assert_null(strstr(ask(rig, CONSOLE_READ, put, OWN), "read-only"));
}

TEST(a_token_lives_in_a_cookie)
{
    rig_t *rig = *state;
    static const char log_in[] = "POST /console/session";
    rig->api.has_users = true;
    assert_says(ask(rig, CONSOLE_READ, log_in, OWN "Authorization: alice\r\n"),
                "Set-Cookie: quoral-abc=alice; Path=/; HttpOnly; SameSite=Strict\r\n");
    assert_says(
        ask(rig, CONSOLE_READ, log_in, "Origin: https://db1:2379\r\nAuthorization: alice\r\n"),
        "SameSite=Strict; Secure\r\n");
    assert_says(ask(rig, CONSOLE_READ, log_in, OWN "Authorization: nobody\r\n"),
                "401 Unauthorized");
    assert_says(ask(rig, CONSOLE_READ, log_in, OWN), "401 Unauthorized");
    assert_says(ask(rig, CONSOLE_READ, log_in, FOREIGN "Authorization: alice\r\n"),
                "403 Forbidden");
    assert_null(strstr(rig->text, "Set-Cookie"));
    assert_says(ask(rig, CONSOLE_READ, "DELETE /console/session", OWN), "quoral-abc=; ");
    assert_says(rig->text, "; Max-Age=0\r\n");
}

TEST(a_cookie_identifies_the_user)
{
    rig_t *rig = *state;
    static const char session[] = "GET /console/session";
    assert_says(ask(rig, CONSOLE_READ, session, ""),
                "{\"mode\":\"read\",\"users\":false,\"user\":\"\",\"root\":false,\"writes\":false,"
                "\"cookie\":false,\"relative_urls\":true,\"current\":false,\"leader\":false}");
    rig->api.status.leader = 1;
    assert_says(ask(rig, CONSOLE_READ, session, ""), "\"current\":false,\"leader\":true}");
    rig->api.status.is_current = true;
    assert_says(ask(rig, CONSOLE_READ, session, ""), "\"current\":true");
    rig->api.status.conflict = CONFLICT_RIVAL;
    assert_says(ask(rig, CONSOLE_READ, session, ""), "\"leader\":false,\"conflict\":\"this member belongs");
    rig->api.status.conflict = CONFLICT_NONE;
    rig->api.has_users = true;
    assert_says(ask(rig, CONSOLE_WRITE, session, ""),
                "\"user\":\"\",\"root\":false,\"writes\":false");
    assert_says(ask(rig, CONSOLE_READ, session, "Cookie: a=b; quoral-abc=alice\r\n"),
                "\"user\":\"alice\",\"root\":false,\"writes\":true,\"cookie\":true");
    assert_says(ask(rig, CONSOLE_READ, session, "Cookie: quoral-abc=root;c=d\r\n"),
                "\"root\":true");
    assert_says(ask(rig, CONSOLE_READ, session, "Cookie: quoral-abd=alice\r\n"), "\"user\":\"\"");
    assert_says(ask(rig, CONSOLE_READ, session, "Cookie: quoral-abc=old\r\n"), "\"user\":\"\"");
}

TEST(a_cookie_works_only_for_the_console)
{
    rig_t *rig = *state;
    static const char vars[] = "GET /debug/vars"; /* for root */
    rig->api.has_users = true;
    assert_says(ask(rig, CONSOLE_READ, vars, "Cookie: quoral-abc=root\r\n"), "200 OK");
    assert_says(ask(rig, CONSOLE_READ, vars, FOREIGN "Cookie: quoral-abc=root\r\n"),
                "403 Forbidden");
    assert_says(
        ask(rig, CONSOLE_READ, vars, "Sec-Fetch-Site: same-site\r\nCookie: quoral-abc=root\r\n"),
        "403 Forbidden");
    assert_says(ask(rig, CONSOLE_READ, vars, "Authorization: alice\r\nCookie: quoral-abc=root\r\n"),
                "401 Unauthorized"); /* an explicit token overrides the cookie */
    assert_says(ask(rig, CONSOLE_OFF, vars, "Cookie: quoral-abc=root\r\n"), "403 Forbidden");
}
