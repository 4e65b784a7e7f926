/* Fuzzes the request check of `quoralctl console`. The input is a request, and also a list of edits to a valid one. */
#include <assert.h>

#include "cli/commands/console/console_request.h"
#include "net/http/http1_parse.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Only a request with the token is forwarded. The member gets one head with the same body length, and our login. */
static console_verdict_t check(slice_t input)
{
    console_route_t route = {
        .prefix = "/token/", .authority = "member:1", .authorization = "login"};
    console_request_t request;
    http1_request_t head;
    http_fields_t fields = {0};
    buf_t out = {0};
    size_t used = 0;
    console_verdict_t verdict = console_request_rewrite(&route, input, &request, &out);
    assert((verdict == CONSOLE_INCOMPLETE) == (out.len == 0));
    if (verdict == CONSOLE_FORWARD) {
        int rc = http1_parse(input, &head, &fields, &used);
        assert(rc == 0 && used == request.head_bytes &&
               slice_starts_with(head.target, slice_str("/token/")));
        rc = http1_parse(buf_slice(&out), &head, &fields, &used);
        assert(rc == 0 || rc == 431);
        assert(rc || (used == out.len && head.body_bytes == request.body_bytes && !head.chunked &&
                      !head.keep_alive));
        assert(rc || slice_equal(http_fields_first(&fields, "authorization"), slice_str("login")));
        assert(!http_fields_first(&fields, "cookie").len &&
               !http_fields_first(&fields, "referer").len);
    }
    http_fields_deinit(&fields);
    buf_deinit(&out);
    return verdict;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t text[] =
        "POST /token/v3/kv/put HTTP/1.1\r\nHost: localhost\r\nCookie: a=b\r\nReferer: /token/\r\n"
        "Authorization: other\r\nAccept: */*\r\nContent-Length: 2\r\n\r\n{}";
    check(slice(data, size));
    assert(check(slice(text, sizeof text)) == CONSOLE_FORWARD);
    for (size_t i = 0; i + 1 < size && i < 16; i += 2) {
        text[data[i] % sizeof text] = data[i + 1];
        check(slice(text, sizeof text));
    }
    return 0;
}
