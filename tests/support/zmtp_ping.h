/* zmtp_ping: writes the PING of libzmq's heartbeats, which the product only answers. */
#pragma once

#include "net/zmtp/zmtp.h"

/* `ttl_ds`: tenths of seconds after which the other side may take silence for the end. */
static inline void zmtp_write_ping(buf_t *out, uint16_t ttl_ds)
{
    const uint8_t ttl[] = {(uint8_t)(ttl_ds >> 8), (uint8_t)ttl_ds};
    zmtp_write_command(out, "PING", slice(ttl, sizeof ttl));
}
