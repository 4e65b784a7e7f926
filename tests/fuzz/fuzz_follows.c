/* Fuzzes follows_check(), which decides from an instance's untrusted value whether the instance watches a key range. */
#include "base/buf.h"
#include "messages/services/follows.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* The first two bytes give the lengths of key and range_end. The remainder is the value, which is tried both unchanged
 * and embedded in a valid instance document. */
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
        __builtin_trap(); /* watching this range implies watching something */
    }
    buf_deinit(&framed);
    return 0;
}
