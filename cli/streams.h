/* streams: gRPC calls for which cli_call is not enough, because they have several responses, or because the command
 * waits for other events too. Single-threaded. */
#pragma once

#include "client/grpc/grpc_client.h"

/* Starts a call with one request. Responses are discarded if cfg.on_message is NULL. */
grpc_stream_t *streams_start(grpc_client_t *client, const ProtobufCMessage *request,
                             grpc_stream_cfg_t cfg);

/* Returns false to cancel the call, which then counts as successful. */
typedef bool streams_receive_t(void *arg, const uint8_t *message, size_t size);
/* Like grpc_client_call, but passes each response to `receive`. */
int streams_read(grpc_client_t *client, const char *path, const ProtobufCMessage *request,
                 int64_t timeout_ms, streams_receive_t *receive, void *arg, grpc_status_t *status);

/* Like grpc_client_run, for several clients. It also polls `others`, and sets their revents. */
void streams_poll(grpc_client_t *const *clients, size_t clients_n, struct pollfd *others,
                  size_t others_n, int64_t wait_ms);

/* Returns the shorter of two waits. A negative one has no limit. */
static inline int64_t streams_sooner(int64_t a_ms, int64_t b_ms)
{
    return a_ms < 0 || (b_ms >= 0 && b_ms < a_ms) ? b_ms : a_ms;
}
