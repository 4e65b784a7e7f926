#include "client/grpc/grpc_framing.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/digit.h"
#include "base/xalloc.h"
#include "net/grpc_prefix.h"

void grpc_frame_append(byte_queue_t *out, const void *message, size_t size)
{
    assert(size <= UINT32_MAX);
    uint8_t prefix[GRPC_PREFIX_BYTES];
    grpc_prefix_write(prefix, (uint32_t)size);
    byte_queue_append(out, prefix, sizeof prefix);
    byte_queue_append(out, message, size);
}

int grpc_frame_next(byte_queue_t *in, size_t size_max, const uint8_t **message_p, size_t *size_p)
{
    size_t have = byte_queue_len(in);
    if (have < GRPC_PREFIX_BYTES) {
        return GRPC_FRAME_INCOMPLETE;
    }
    const uint8_t *head = byte_queue_slice(in).data;
    size_t size = grpc_prefix_len(head);
    *size_p = size;
    if (head[0] != 0) {
        return GRPC_FRAME_COMPRESSED;
    }
    if (size > size_max) {
        return GRPC_FRAME_TOO_LARGE;
    }
    if (have - GRPC_PREFIX_BYTES < size) {
        return GRPC_FRAME_INCOMPLETE;
    }
    *message_p = head + GRPC_PREFIX_BYTES;
    byte_queue_take(in, GRPC_PREFIX_BYTES + size);
    return 0;
}

char *grpc_percent_decode(const char *text, size_t size, size_t *size_p)
{
    char *out = xmalloc(size + 1);
    size_t n = 0;
    for (size_t i = 0; i < size; i++) {
        long byte = text[i] == '%' && size - i > 2 ? digits_value(text + i + 1, 2, 16) : -1;
        out[n++] = byte >= 0 ? (char)byte : text[i];
        i += byte >= 0 ? 2 : 0;
    }
    out[n] = 0;
    if (size_p != NULL) {
        *size_p = n;
    }
    return out;
}

void grpc_timeout_format(int64_t timeout_us, char text[GRPC_TIMEOUT_TEXT_BYTES])
{
    static const struct {
        char name;
        int64_t us;
    } units[] = {{'u', 1}, {'m', 1000}, {'S', 1000000}, {'M', 60000000}, {'H', 3600000000LL}};
    assert(timeout_us >= 0);
    size_t i = 0;
    int64_t value = timeout_us;
    while (value > 99999999 && i + 1 < sizeof units / sizeof units[0]) {
        i++;
        value = timeout_us / units[i].us + (timeout_us % units[i].us != 0);
    }
    if (value > 99999999) {
        value = 99999999; /* 11,000 years */
    }
    snprintf(text, GRPC_TIMEOUT_TEXT_BYTES, "%" PRId64 "%c", value, units[i].name);
}
