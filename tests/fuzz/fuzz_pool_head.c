/* Fuzzes the parsers of the pool protocol's heads. Writing what they accept must give the start of the input. */
#include <assert.h>
#include <stdlib.h>

#include "client/native/calls/client_head.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check(slice_t input, client_head_t *head)
{
    if (!head) {
        return;
    }
    buf_t out = {0};
    size_t n = head->fields.headers_n;
    const char *problem = head->status
                              ? client_head_write_response(&out, head->status, head->headers, n)
                              : client_head_write_request(&out, &head->fields);
    assert(!problem && slice_starts_with(input, buf_slice(&out)));
    assert(!memchr(out.data, '\r', out.len) && !memchr(out.data, '\n', out.len));
    assert(n == 0 || client_head_find(head, head->headers[n - 1].name));
    buf_deinit(&out);
    free(head);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    slice_t input = slice(data, size);
    check(input, client_head_read_request(input));
    check(input, client_head_read_response(input));
    return 0;
}
