/* client_shards_calls: what client_shards and its lease want, as calls of a session. Pure; one instance each. */
#pragma once

#include "client/native/client_lease_calls.h"
#include "client/native/client_shards.h"

typedef struct {
    client_shards_t *shards;
    char *instance; /* whose name the keys of shards have */
    client_lease_calls_t lease;
    client_call_t call;
    bool is_asked;
    char refusal[256]; /* why the last transaction was refused; empty: it was not */
} client_shards_calls_t;

/* `shards` stays where it is. */
void client_shards_calls_init(client_shards_calls_t *self, client_shards_t *shards,
                              const char *instance);
void client_shards_calls_deinit(client_shards_calls_t *self, client_session_t *session,
                                uint64_t now_us);
/* Asks for what is wanted now. wall_ms: the time since 1970, for people. */
void client_shards_calls_ask(client_shards_calls_t *self, client_session_t *session,
                             uint64_t now_us, uint64_t wall_ms);

/* The TxnRequest, appended. */
void client_shards_request(buf_t *out, const client_shards_view_t *view, const char *instance,
                           int64_t lease, const client_shards_want_t *want, uint64_t wall_ms);
