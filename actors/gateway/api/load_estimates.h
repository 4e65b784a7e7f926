/* load_estimates: the time that Native/Top charges for work that cannot be timed for each client, because it is spread
 * over several threads or done for many clients at once. docs/reference/protocol.md lists these values. Pure. */
#pragma once

#include "actors/gateway/api/api.h"

enum {
    LOAD_CONNECTION_US = 100, /* to accept, set up and close a connection */
    LOAD_HANDSHAKE_US = 1000, /* the same with TLS or CURVE */
    LOAD_EVENT_US = 5,        /* to match an event to one watcher or subscriber, and send it */
    LOAD_EVENT_BYTES_PER_US = 1000
};

/* Notes a new connection (api_call_t.connection), whose cost is charged to its first request. */
void api_load_on_connection(api_t *self, uint64_t connection, bool is_encrypted);

static inline uint64_t load_events_us(uint64_t events, uint64_t bytes)
{
    return events * LOAD_EVENT_US + bytes / LOAD_EVENT_BYTES_PER_US;
}
