/* base64: bytes as text, with the usual digits and padding (RFC 4648 section 4). Pure. */
#pragma once

#include "base/buf.h"

void base64_encode(slice_t bytes, buf_t *out); /* appends */
/* Appends what the text stands for. < 0: it is not base64. */
int base64_decode(slice_t text, buf_t *out) __attribute__((warn_unused_result));
/* The same for all that Go programs take: also the digits for URLs (section 5), without padding, and with line ends
 * anywhere. */
int base64_decode_any(slice_t text, buf_t *out) __attribute__((warn_unused_result));
