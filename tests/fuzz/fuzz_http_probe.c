/* Fuzzes the HTTP health check. The input is parsed as a URL, as an address, and as the response to every request. */
#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "net/http/http_probe.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Whatever the URL or the redirect was, the request must be one well-formed request with our four headers. */
static void check_request(http_probe_t *probe)
{
    buf_t text = {0};
    http1_request_t request;
    http_fields_t fields = {0};
    size_t used = 0;
    http_probe_request(probe, &text);
    int rc = http1_parse(buf_slice(&text), &request, &fields, &used);
    assert(rc == 431 || (rc == 0 && used == text.len && request.target.data[0] == '/'));
    size_t count = 0;
    slice_t name, value;
    for (size_t at = 0; http_fields_next(&fields, &at, &name, &value);) {
        count++;
    }
    assert(rc == 431 || count == 4);
    http_fields_deinit(&fields);
    buf_deinit(&text);
}

static http_probe_result_t run(const char *url, slice_t response, size_t piece)
{
    http_probe_target_t target;
    http_probe_t probe;
    if (http_probe_parse_url(url, &target)) {
        return HTTP_PROBE_FAILED;
    }
    http_probe_init(&probe, &target);
    http_probe_result_t result = HTTP_PROBE_REDIRECTED;
    while (result == HTTP_PROBE_REDIRECTED) {
        assert(probe.target.port > 0 && strcasecmp(probe.target.host, target.host) == 0);
        check_request(&probe);
        result = HTTP_PROBE_MORE;
        for (size_t at = 0; at < response.len && result == HTTP_PROBE_MORE; at += piece) {
            size_t left = response.len - at;
            result = http_probe_receive(&probe, slice(response.data + at, left < piece ? left : piece));
        }
        result = result == HTTP_PROBE_MORE ? http_probe_closed(&probe) : result;
    }
    assert(result == HTTP_PROBE_PASSED || (result == HTTP_PROBE_FAILED && probe.failure[0]));
    http_probe_deinit(&probe);
    http_probe_target_deinit(&target);
    return result;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = xstrndup(size ? (const char *)data : "", size);
    http_probe_target_t target;
    if (!http_probe_parse_address(text, &target)) {
        assert(target.host[0] && target.port > 0);
        http_probe_target_deinit(&target);
    }
    run(text, slice(NULL, 0), 1);
    free(text);
    http_probe_result_t whole = run("http://a/x/y?q", slice(data, size), size);
    assert(whole == run("http://a/x/y?q", slice(data, size), 1 + size / 16));
    return 0;
}
