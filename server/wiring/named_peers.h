/* named_peers: the addresses at which a member's flags expect other members. Pure. */
#pragma once

#include "base/bytes.h"
#include "server/options/options.h"

/* Returns the URLs in --join or --initial-cluster, except the member's own, each followed by a NUL. Returns NULL if
 * there are none. The caller owns the result. */
bytes_t *named_peers(const options_t *options);
