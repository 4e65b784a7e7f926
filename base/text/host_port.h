/* host_port: splits and joins HOST:PORT. Pure. Each caller has its own rule for the characters of a host. */
#pragma once

#include "base/buf.h"

typedef struct {
    slice_t host; /* without its brackets */
    bool has_brackets;
    bool has_port; /* a colon follows the host; `port` may still be empty */
    slice_t port;
    uint16_t port_number; /* 0 unless `port` is a number from 1 to 65535 with at most five digits */
} host_port_t;

/* Splits `text` at its last colon. Returns false if it has none. The slices in `out` point into `text`. */
bool host_port_split(slice_t text, host_port_t *out) __attribute__((warn_unused_result));
/* Like host_port_split, where the port is optional. An IPv6 address then needs brackets to have one: "::1" is a host.
 * A text of any other form than HOST, [HOST], HOST:PORT or [HOST]:PORT is a host as a whole. */
host_port_t host_port_parse(slice_t text);

/* Returns SCHEME://HOST:PORT, or HOST:PORT if `scheme` is NULL, with brackets around an IPv6 address. The caller frees
 * it. */
char *host_port_join(const char *scheme, const char *host, const char *port);
char *host_port_join_number(const char *scheme, const char *host, unsigned port);
/* Appends HOST:PORT, with brackets around an IPv6 address. */
void host_port_append(buf_t *out, slice_t host, unsigned port);

/* Returns whether a host without brackets is "localhost" or a loopback address. Other names do not count, because they
 * may mean something else on another machine. */
bool host_is_loopback(const char *host);
