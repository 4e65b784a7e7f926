#include "cli/commands/console/console_request.h"

#include <inttypes.h>
#include <openssl/crypto.h>

#include "net/http/http1_parse.h"
#include "net/http/http_access.h"
#include "net/http/http_status.h"

void console_request_refuse(int status, const char *text, buf_t *out)
{
    buf_printf(out,
               "HTTP/1.1 %d %s\r\nContent-Type: text/plain; charset=utf-8\r\n"
               "X-Content-Type-Options: nosniff\r\nContent-Length: %zu\r\n"
               "Connection: close\r\n\r\n%s\n",
               status, http_status_text(status), strlen(text) + 1, text);
}

/* Removes the token from the target. Returns NULL, or why the request is forbidden. */
static const char *admit(const char *prefix, http1_request_t *head, const http_fields_t *fields)
{
    size_t len = strlen(prefix);
    if (head->target.len < len || CRYPTO_memcmp(head->target.data, prefix, len) != 0) {
        return "Open the full link that quoralctl console printed. It changes at every start.";
    }
    head->target = slice_skip(head->target, len - 1);
    http_access_request_t access = http_access_read(head->method, fields);
    http_access_verdict_t verdict = http_access_check(&(http_access_t){0}, &access);
    if (verdict == ACCESS_WRONG_HOST || verdict == ACCESS_WRONG_ORIGIN) {
        return "quoralctl console refuses requests from other sites and under other host names.";
    }
    /* The member would respond with a login cookie, which the browser would share with all local ports. */
    if (slice_starts_with(head->target, slice_str("/console/session")) &&
        !slice_equal(head->method, slice_str("GET"))) {
        return "To log in, restart quoralctl console with --credentials or --user.";
    }
    return NULL;
}

static void write_head(const console_route_t *route, const http1_request_t *head,
                       const http_fields_t *fields, buf_t *out)
{
    /* Cookie is not among these, because any local web server can set one, and so choose the user. */
    static const char *const forwarded[] = {"accept", "accept-encoding", "content-type",
                                            "if-none-match", "last-event-id"};
    /* Sec-Fetch-Site makes the member apply --console, as it does to any browser. */
    buf_printf(out,
               "%.*s %.*s HTTP/1.%d\r\nHost: %s\r\nConnection: close\r\n"
               "Sec-Fetch-Site: same-origin\r\nContent-Length: %" PRIu64 "\r\n",
               (int)head->method.len, (const char *)head->method.data, (int)head->target.len,
               (const char *)head->target.data, head->minor, route->authority, head->body_bytes);
    for (size_t i = 0; i < sizeof forwarded / sizeof *forwarded; i++) {
        slice_t value = http_fields_first(fields, forwarded[i]);
        if (value.len > 0) {
            buf_printf(out, "%s: %.*s\r\n", forwarded[i], (int)value.len, (const char *)value.data);
        }
    }
    if (route->authorization[0]) {
        buf_printf(out, "Authorization: %s\r\n", route->authorization);
    }
    buf_printf(out, "\r\n");
}

console_verdict_t console_request_rewrite(const console_route_t *route, slice_t input,
                                          console_request_t *request, buf_t *out)
{
    http1_request_t head;
    http_fields_t fields = {0};
    size_t used = 0;
    int status = http1_parse(input, &head, &fields, &used);
    const char *refusal = status == 0 ? admit(route->prefix, &head, &fields) : NULL;
    console_verdict_t verdict = CONSOLE_REFUSE;
    if (status == HTTP1_MORE) {
        verdict = CONSOLE_INCOMPLETE;
    } else if (status != 0) {
        console_request_refuse(status, http1_error_text(status), out);
    } else if (refusal) {
        console_request_refuse(403, refusal, out);
    } else if (head.chunked) {
        console_request_refuse(400, "A request body needs a Content-Length.", out);
    } else {
        verdict = CONSOLE_FORWARD;
        *request = (console_request_t){.head_bytes = used,
                                       .body_bytes = head.body_bytes,
                                       .is_get = slice_equal(head.method, slice_str("GET")),
                                       .is_page = slice_equal(head.target, slice_str("/"))};
        write_head(route, &head, &fields, out);
    }
    http_fields_deinit(&fields);
    return verdict;
}
