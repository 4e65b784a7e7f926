/* grpc_framing: the bytes of gRPC inside an HTTP/2 stream. Pure. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/containers/byte_queue.h"

/* Appends the prefix (net/grpc_prefix.h) and the message. The message must be shorter than 2^32 bytes. */
void grpc_frame_append(byte_queue_t *out, const void *message, size_t size);

enum grpc_frame_outcome {
    GRPC_FRAME_INCOMPLETE = 1, /* more bytes are needed */
    GRPC_FRAME_TOO_LARGE = 2,  /* the announced size is above the limit (*size_p holds it) */
    GRPC_FRAME_COMPRESSED = 3, /* we never announce an encoding, so nobody may use one */
};
/* Takes one message from the front of `in`. 0: *message_p points into `in` and stays valid until
 * `in` is appended to. Otherwise one of enum grpc_frame_outcome, and nothing is consumed. */
int grpc_frame_next(byte_queue_t *in, size_t size_max, const uint8_t **message_p, size_t *size_p)
    __attribute__((warn_unused_result));

/* grpc-message is percent encoded (gRPC over HTTP/2, "Status-Message"). A malformed escape stays as
 * it is. The result is a fresh string; zero bytes inside are kept, *size_p is its length. */
char *grpc_percent_decode(const char *text, size_t size, size_t *size_p);

/* The value of grpc-timeout: at most eight digits and a unit. timeout_us >= 0. Rounds up, as
 * grpc-go does, so that the server never gives up before the client. */
#define GRPC_TIMEOUT_TEXT_BYTES 24
void grpc_timeout_format(int64_t timeout_us, char text[GRPC_TIMEOUT_TEXT_BYTES]);
