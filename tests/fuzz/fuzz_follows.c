/* What an instance follows, by a value and a range that anybody may have written. */
#include "base/buf.h"
#include "messages/follows.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* The first two octets say how long key and range_end are; the value is what is left, with and without the frame that
 * makes it an instance's. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 2) {
        return 0;
    }
    slice_t rest = slice(data + 2, size - 2);
    size_t key_len = data[0] % (rest.len + 1);
    size_t end_len = data[1] % (rest.len - key_len + 1);
    key_range_t range = {.key = slice(rest.data, key_len),
                         .range_end = slice(rest.data + key_len, end_len)};
    slice_t value = slice(rest.data + key_len + end_len, rest.len - key_len - end_len);
    (void)follows_check(value, &range, 1);
    buf_t framed = {0};
    buf_text(&framed, "{\"address\":\"a\",\"follows\":[\"");
    buf_append(&framed, value.data, value.len);
    buf_text(&framed, "\"],\"follows_keys\":[\"a\"]}");
    follows_t one = follows_check(buf_slice(&framed), &range, 1);
    if (one == FOLLOWS_ALL && follows_check(buf_slice(&framed), NULL, 0) != FOLLOWS_ALL) {
        __builtin_trap(); /* who follows this range follows something */
    }
    buf_deinit(&framed);
    return 0;
}
