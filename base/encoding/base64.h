/* base64: the encodings of RFC 4648. All functions append to `out`. The decoders return 0, or -1 for invalid input, and
 * ignore unused bits in the last digit. Pure.
 *
 * This folder has the byte encodings that several parts share, so that each is implemented once. Protobuf is read with
 * base/wire.h and written with base/buf.h. An untrusted message must pass scan.h before protobuf-c unpacks it, because
 * protobuf-c does not limit recursion. */
#pragma once

#include "base/buf.h"

/* The standard alphabet with padding (section 4). */
void base64_encode(slice_t bytes, buf_t *out);
int base64_decode(slice_t text, buf_t *out) __attribute__((warn_unused_result));

/* The URL-safe alphabet (section 5) without padding, as in JWTs. */
void base64url_encode(slice_t bytes, buf_t *out);
int base64url_decode(slice_t text, buf_t *out) __attribute__((warn_unused_result));

/* Accepts what Go's protobuf JSON decoder accepts: either alphabet, optional padding, and line breaks anywhere. */
int base64_decode_any(slice_t text, buf_t *out) __attribute__((warn_unused_result));
