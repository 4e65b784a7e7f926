#include "client/grpc/grpc_sniff.h"

#include <stdbool.h>
#include <string.h>

grpc_protocol_t grpc_sniff(const uint8_t *data, size_t size)
{
    if (slice_starts_with(slice(data, size), slice_str("\x15\x03")) ||
        slice_starts_with(slice(data, size), slice_str("\x16\x03"))) {
        return GRPC_PROTOCOL_TLS;
    }
    /* The ZMTP signature is 0xff, eight arbitrary bytes and 0x7f. */
    if (size >= 10 && data[0] == 0xff && data[9] == 0x7f) {
        return GRPC_PROTOCOL_ZMTP;
    }
    if (slice_starts_with(slice(data, size), slice_str("HTTP/1"))) {
        return GRPC_PROTOCOL_HTTP1;
    }
    /* An HTTP/2 server starts with SETTINGS: a 3-byte length, then type 4 (RFC 9113, section 3.4). */
    return size < 4 || data[3] == 4 ? GRPC_PROTOCOL_EXPECTED : GRPC_PROTOCOL_OTHER;
}

const char *grpc_sniff_reason(grpc_protocol_t protocol)
{
    switch (protocol) {
    case GRPC_PROTOCOL_TLS: return "answers, but only with TLS: use an https:// URL";
    case GRPC_PROTOCOL_PLAIN:
        return "answers, but without TLS: use an http:// URL, or give the member --secret";
    case GRPC_PROTOCOL_ZMTP: return "answers, but with ZeroMQ: it is a peer port or a ZeroMQ port";
    case GRPC_PROTOCOL_HTTP1:
        return "answers, but only with HTTP/1: it is not an etcd or Quoral client port";
    default: return "answers, but not with HTTP/2: it is not an etcd or Quoral client port";
    }
}

slice_t grpc_sniff_probe(bool with_tls)
{
    /* A record with an empty ClientHello (RFC 8446, sections 4 and 5.1). */
    static const uint8_t tls[] = {22, 3, 1, 0, 4, 1, 0, 0, 0};
    /* The client preface and an empty SETTINGS frame (RFC 9113, section 3.4). */
    static const char http2[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0";
    return with_tls ? slice(tls, sizeof tls) : slice(http2, sizeof http2);
}

grpc_protocol_t grpc_sniff_probe_reply(bool with_tls, slice_t answer)
{
    grpc_protocol_t protocol = grpc_sniff(answer.data, answer.len);
    if (with_tls) {
        return protocol == GRPC_PROTOCOL_TLS ? protocol : GRPC_PROTOCOL_EXPECTED;
    }
    return protocol == GRPC_PROTOCOL_EXPECTED && answer.len >= 4 ? GRPC_PROTOCOL_PLAIN
           : protocol == GRPC_PROTOCOL_TLS                       ? GRPC_PROTOCOL_EXPECTED
                                                                 : protocol;
}
