/* client_dial: how long a connection attempt may take. Pure. Keep it equal to the Python package's _dial.py.
 *
 * With a fixed timeout, a distant client would never connect, and clients that are short of CPU time would keep each
 * other from connecting with handshakes that they then abandon. */
#pragma once

#include "base/time/deadline.h"

enum {
    CLIENT_DIAL_GROWN_MAX_US = 8000000, /* bounds what a frozen peer costs */
    CLIENT_DIAL_ROUND_TRIPS = 8,        /* a secured session needs up to five after TCP's own */
};

/* Returns `first_us`, doubled for each failure. A first timeout above the limit stays as it is. */
static inline uint64_t client_dial_grown_us(uint64_t first_us, unsigned failures)
{
    uint64_t grown_us = backoff_delay(failures, first_us, CLIENT_DIAL_GROWN_MAX_US);
    return grown_us > first_us ? grown_us : first_us;
}

/* Returns the time to allow for a handshake on a TCP connection with this round trip. */
static inline uint64_t client_dial_handshake_us(uint64_t round_trip_us)
{
    return earlier(CLIENT_DIAL_ROUND_TRIPS * round_trip_us, CLIENT_DIAL_GROWN_MAX_US);
}
