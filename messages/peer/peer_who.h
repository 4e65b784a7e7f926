/* peer_who: lets a client recognize a peer port, by sending PEER_WHO and checking the response. This is a small subset
 * of peer_codec for libquoral, which does not link protobuf-c. Pure. */
#pragma once

#include "base/buf.h"

/* Appends a PEER_WHO frame. */
void peer_who_write(buf_t *out);
/* Whether the frame is a PEER_CLUSTER of any version. */
bool peer_who_is_answer(slice_t frame);
