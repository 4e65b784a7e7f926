/* The HTTP side of the console (docs/guides/monitoring.md): its files, its login session, and its read-only mode.
 * Cross-origin requests have already been checked (http_access.h).
 *
 * The read-only rule applies to browsers only (http_access_is_browser), not to other programs. */
#include <assert.h>
#include <inttypes.h>

#include "actors/gateway/web/console/console.h"
#include "actors/gateway/web/pages.h"
#include "base/text/json_writer.h"
#include "net/http/gzip.h"

/* The Content-Security-Policy allows only the embedded files, and prevents text from being interpreted as markup. The
 * hash allows the inline script in index.html, which has to run even if the other scripts fail to load. */
static const char policy[] =
    "default-src 'none'; script-src 'self' 'sha256-ac+zH1efJSSjkf8vYybmhEjaPZ1GX+6sKw0zwrRLB7k='; "
    "style-src 'self'; img-src 'self'; connect-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'; trusted-types 'none'";

static const pages_t *pages_of(const exchange_t *x)
{
    return x->site->context;
}

/* ---- the read-only rule ---- */

/* Returns true if the request changes no data, or only manages the console's session. */
static bool only_reads(const exchange_t *x)
{
    static const char *const calls[] = {
        "/v3/kv/range",           "/v3/lease/leases",        "/v3/lease/timetolive",
        "/v3/auth/status",        "/v3/auth/authenticate",   "/v3/auth/user/get",
        "/v3/auth/user/list",     "/v3/auth/role/get",       "/v3/auth/role/list",
        "/v3/maintenance/status", "/v3/cluster/member/list", "/v3/quoral/overview",
        "/v3/quoral/member",      "/v3/quoral/events",       "/v3/quoral/snapshot",
        "/v3/quoral/applied",     "/v3/quoral/top",          "/console/session",
    };
    for (size_t i = 0; i < sizeof calls / sizeof *calls; i++) {
        if (slice_equal(buf_slice(&x->path), slice_str(calls[i]))) {
            return true;
        }
    }
    return slice_equal(x->method, slice_str("GET")) || x->is_head;
}

/* Returns true if browsers may write at all. Each call still checks its user's permissions. */
static bool may_write(const pages_t *pages)
{
    return pages->texts.console == CONSOLE_WRITE || api_enforces_users(pages->env->api);
}

/* ---- the session cookie, for requests to which a browser script cannot add a header ---- */

/* The name includes the cluster id, because cookies ignore ports and one host may run members of several clusters. */
static void cookie_name(const pages_t *pages, buf_t *out)
{
    buf_printf(out, "quoral-%" PRIx64 "=", pages->texts.cluster_id);
}

static slice_t trimmed(slice_t text)
{
    while (text.len && text.data[0] == ' ') {
        text = slice_skip(text, 1);
    }
    return text;
}

static slice_t find_cookie(const exchange_t *x)
{
    buf_t name = {0};
    slice_t found = {0};
    slice_t cookies;
    size_t at = 0;
    /* the fast path for clients that are not browsers */
    if (exchange_header(x, "cookie").len == 0) {
        return found;
    }
    cookie_name(pages_of(x), &name);
    while (!found.len && http_fields_find(&x->fields, &at, "cookie", &cookies)) {
        while (!found.len && cookies.len) {
            const uint8_t *end = memchr(cookies.data, ';', cookies.len);
            slice_t one = slice(cookies.data, end ? (size_t)(end - cookies.data) : cookies.len);
            cookies = slice_skip(cookies, one.len + (end != NULL));
            one = trimmed(one);
            found = slice_starts_with(one, buf_slice(&name)) ? slice_skip(one, name.len) : found;
        }
    }
    buf_deinit(&name);
    return found;
}

void console_filter(exchange_t *x, bool is_browser)
{
    const pages_t *pages = pages_of(x);
    if (pages->texts.console == CONSOLE_OFF || x->is_cross_origin) {
        return;
    }
    slice_t token = find_cookie(x);
    if (token.len && !exchange_token(x).data) {
        buf_t copy = {0};
        buf_append(&copy, token.data, token.len);
        http_fields_add(&x->fields, slice_str("grpc-metadata-token"), buf_slice(&copy));
        buf_deinit(&copy);
    }
    if (is_browser && !only_reads(x) && !may_write(pages)) {
        static const char text[] = "the console is read-only: to allow writes, enable "
                                   "authentication or start the member with --console=write";
        buf_t body = {0};
        json_writer_t json = {.out = &body};
        json_write_open(&json, NULL, '{');
        json_write_i64(&json, "code", GRPC_PERMISSION_DENIED);
        json_write_text(&json, "message", text);
        json_write_close(&json, '}');
        exchange_respond(x, 403, "application/json", buf_slice(&body));
        buf_deinit(&body);
    }
}

/* ---- the session ---- */

static void set_cookie(exchange_t *x, slice_t token)
{
    /* The Origin header shows whether the browser uses TLS, even if a proxy terminates it. */
    slice_t origin = exchange_header(x, "origin");
    bool is_encrypted = slice_starts_with(origin, slice_str("https://"));
    buf_t cookie = {0};
    cookie_name(pages_of(x), &cookie);
    buf_append(&cookie, token.data, token.len);
    buf_printf(&cookie, "; Path=/; HttpOnly; SameSite=Strict%s%s", is_encrypted ? "; Secure" : "",
               token.len ? "" : "; Max-Age=0");
    buf_byte(&cookie, '\0');
    exchange_add_header(x, "Set-Cookie", (const char *)cookie.data);
    buf_deinit(&cookie);
}

static void describe_session(exchange_t *x, slice_t token)
{
    static const char *const modes[] = {
        [CONSOLE_READ] = "read", [CONSOLE_WRITE] = "write", [CONSOLE_OFF] = "off"};
    const pages_t *pages = pages_of(x);
    api_t *api = pages->env->api;
    buf_t user = {0};
    buf_t body = {0};
    bool is_known = !api_find_user(api, token, x->client_name, x->now_us, &user) && user.len > 0;
    bool is_root = is_known && !api_check_root(api, token, x->client_name, x->now_us);
    bool enforces = api_enforces_users(api);
    bool writes = enforces ? is_known : pages->texts.console == CONSOLE_WRITE;
    json_writer_t json = {.out = &body};
    json_write_open(&json, NULL, '{');
    json_write_text(&json, "mode", modes[pages->texts.console]);
    json_write_bool(&json, "users", enforces);
    json_write_slice(&json, "user", is_known ? buf_slice(&user) : slice("", 0));
    json_write_bool(&json, "root", is_root);
    json_write_bool(&json, "writes", writes);
    json_write_bool(&json, "cookie", find_cookie(x).len > 0);
    json_write_bool(&json, "relative_urls", true); /* 0.24.0's `quoralctl console` needs it */
    api_status_t status = api_status(api);
    json_write_bool(&json, "current", status.is_current && !status.conflict);
    json_write_bool(&json, "leader", status.leader != 0 && !status.conflict);
    if (status.conflict) { /* nobody can log in to see it in the overview */
        json_write_text(&json, "conflict", conflict_explain(status.conflict));
    }
    json_write_close(&json, '}');
    exchange_respond(x, 200, "application/json", buf_slice(&body));
    buf_deinit(&user);
    buf_deinit(&body);
}

/* GET describes the current session. POST stores the request's token in the cookie. DELETE clears the cookie. */
void page_console_session(exchange_t *x)
{
    slice_t token = exchange_token(x);
    exchange_add_header(x, "Cache-Control", "no-store");
    if (slice_equal(x->method, slice_str("GET"))) {
        describe_session(x, token);
        return;
    }
    buf_t user = {0};
    bool is_login = slice_equal(x->method, slice_str("POST"));
    api_error_t error = is_login && token.data ? api_find_user(pages_of(x)->env->api, token,
                                                               x->client_name, x->now_us, &user)
                                               : API_NONE;
    if (x->is_cross_origin) {
        exchange_respond_text(x, 403,
                              "cross-origin requests cannot log in to or out of the console");
    } else if (error || (is_login && user.len == 0)) {
        exchange_respond_text(x, 401, api_error_text(error ? error : API_USER_EMPTY));
    } else {
        set_cookie(x, is_login ? token : slice("", 0));
        exchange_respond(x, 204, NULL, slice("", 0));
    }
    buf_deinit(&user);
}

/* ---- static files ---- */

static void send_file(exchange_t *x, const console_file_t *file)
{
    buf_t plain = {0};
    slice_t body = slice(file->data, file->len);
    exchange_add_header(x, "Content-Security-Policy", policy);
    exchange_add_header(x, "X-Content-Type-Options", "nosniff");
    exchange_add_header(x, "Referrer-Policy", "no-referrer");
    exchange_add_header(x, "Cross-Origin-Opener-Policy", "same-origin");
    exchange_add_header(x, "Cross-Origin-Resource-Policy", "same-origin");
    exchange_add_header(x, "Cache-Control", "no-cache"); /* cached, but revalidated by ETag */
    exchange_add_header(x, "Vary", "Accept-Encoding");
    exchange_add_header(x, "ETag", file->etag);
    if (http_list_has(exchange_header(x, "if-none-match"), file->etag)) {
        exchange_respond(x, 304, NULL, slice("", 0));
        return;
    }
    if (http_accepts_gzip(&x->fields)) {
        exchange_add_header(x, "Content-Encoding", "gzip");
    } else {
        bool is_whole = gunzip_text(&plain, body);
        assert(is_whole);
        body = buf_slice(&plain);
    }
    exchange_respond(x, 200, file->type, body);
    buf_deinit(&plain);
}

/* Serves "/" and the files under "/console/". */
void page_console(exchange_t *x)
{
    slice_t name = buf_slice(&x->path);
    slice_t folder = slice_str("/console/");
    name = slice_starts_with(name, folder) ? slice_skip(name, folder.len) : name;
    name = slice_equal(name, slice_str("/")) ? slice_str("index.html") : name;
    for (size_t i = 0; i < console_file_count; i++) {
        if (slice_equal(name, slice_str(console_files[i].name))) {
            send_file(x, &console_files[i]);
            return;
        }
    }
    exchange_not_found(x);
}
