/* host_port: splits HOST:PORT. Pure. Each caller has its own rule for the characters of a host. */
#pragma once

#include "base/slice.h"

typedef struct {
    slice_t host; /* without its brackets */
    bool has_brackets;
    slice_t port;
    uint16_t port_number; /* 0 unless `port` is a number from 1 to 65535 with at most five digits */
} host_port_t;

/* Splits `text` at its last colon. Returns false if it has none. The slices in `out` point into `text`. */
bool host_port_split(slice_t text, host_port_t *out) __attribute__((warn_unused_result));
/* Returns whether a host without brackets is "localhost" or a loopback address. Other names do not count, because they
 * may mean something else on another machine. */
bool host_is_loopback(const char *host);
