/* Fuzzes the HTTP messages of `service run`. The input is a message, and also a list of edits to valid ones. */
#include <assert.h>
#include <stdlib.h>

#include "base/text/utf8.h"
#include "cli/service/bridge/bridge_message.h"
#include "messages/services/instance.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bridge_progress_t feed(bridge_message_t *message, bool is_call, slice_t text, size_t step)
{
    byte_queue_t input = {0};
    bridge_progress_t progress = BRIDGE_MORE;
    for (size_t at = 0; at < text.len && progress == BRIDGE_MORE; at += step) {
        byte_queue_append(&input, text.data + at, text.len - at < step ? text.len - at : step);
        progress = is_call ? bridge_message_read_call(message, "/token/", &input)
                           : bridge_message_read_reply(message, &input);
    }
    byte_queue_deinit(&input);
    return progress;
}

/* The result does not depend on how the bytes arrive, and only a call with the token is accepted. */
static bridge_progress_t check(bool is_call, slice_t text)
{
    bridge_message_t whole = {0};
    bridge_message_t split = {0};
    bridge_progress_t progress = feed(&whole, is_call, text, text.len);
    assert(feed(&split, is_call, text, 1 + text.len / 32) == progress);
    assert(slice_equal(buf_slice(&whole.body), buf_slice(&split.body)));
    assert((progress == BRIDGE_INVALID) == (whole.error != NULL));
    if (progress == BRIDGE_COMPLETE && is_call) {
        assert(slice_starts_with(slice_trim(text, "\r\n"), slice_str("POST /token/")));
        assert(instance_is_name(whole.service));
    }
    char *error = bridge_message_error_text(&whole);
    assert(error[0] && utf8_is_valid(slice_str(error)));
    free(error);
    bridge_message_deinit(&whole);
    bridge_message_deinit(&split);
    return progress;
}

static void check_edits(bool is_call, uint8_t *text, size_t len, slice_t edits)
{
    check(is_call, edits);
    assert(check(is_call, slice(text, len)) == BRIDGE_COMPLETE);
    for (size_t i = 0; i + 1 < edits.len && i < 8; i += 2) {
        text[edits.data[i] % len] = edits.data[i + 1];
        check(is_call, slice(text, len));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t call[] = "POST /token/a%41 HTTP/1.1\r\nHost: a\r\nQuoral-Timeout-Ms: 10\r\n"
                     "Quoral-Idempotent: true\r\nContent-Length: 3\r\n\r\njob";
    uint8_t reply[] = "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 404 No\r\n"
                      "Transfer-Encoding: chunked\r\n\r\n4\r\ngone\r\n0\r\n\r\n";
    check_edits(true, call, sizeof call, slice(data, size));
    check_edits(false, reply, sizeof reply, slice(data, size));
    return 0;
}
