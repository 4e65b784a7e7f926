/* client_shards_calls: sends the requests of a client_shards and its lease on a session. Pure. */
#pragma once

#include "client/native/leases/client_lease_calls.h"
#include "client/native/services/client_shards.h"

typedef struct {
    client_shards_t *shards;
    char *instance; /* instance name, written into the shards' keys */
    client_lease_calls_t lease;
    client_call_t call;
    bool is_in_flight;
    char refusal[256]; /* why the server rejected the last transaction, or "" */
} client_shards_calls_t;

/* `shards` is borrowed, and must outlive `self`. */
void client_shards_calls_init(client_shards_calls_t *self, client_shards_t *shards,
                              const char *instance);
void client_shards_calls_deinit(client_shards_calls_t *self, client_session_t *session,
                                uint64_t now_us);
/* Starts again with a new lease if the history has changed. Call it before client_shards_step. */
void client_shards_calls_check_history(client_shards_calls_t *self, client_session_t *session,
                                       uint64_t now_us);
/* Sends the requests that are needed now. `wall_ms`, in milliseconds since 1970, is stored only for display. */
void client_shards_calls_send(client_shards_calls_t *self, client_session_t *session,
                              uint64_t now_us, uint64_t wall_ms);

/* Appends the TxnRequest for `want` to `out`. */
void client_shards_request(buf_t *out, const client_shards_view_t *view, const char *instance,
                           int64_t lease, const client_shards_want_t *want, uint64_t wall_ms);
