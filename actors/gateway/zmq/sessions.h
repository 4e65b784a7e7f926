/* sessions: the clients of the native protocol and their calls (docs/reference/protocol.md): greeting, heartbeats,
 * calls over the request core, windows. Messages in, messages out. Pure; one per native gateway, owned by its thread.
 *
 * Each turn: what the socket has goes to sessions_input; sessions_tick looks at the time; the request core
 * is stepped; then sessions_output is asked until there is nothing more to send. */
#pragma once

#include "actors/gateway/api/api.h"
#include "actors/gateway/api/slow_calls.h"
#include "messages/zmq/native_frame.h"

typedef struct sessions sessions_t;

typedef struct {
    uint64_t cluster_id, member_id;
    uint64_t heartbeat_us;  /* for clients that wish no other interval */
    uint64_t window_octets; /* of one client, unacknowledged, above which its requests wait */
    uint32_t calls_max;     /* of one client */
    size_t clients_max;
    size_t message_bytes_max;        /* --max-request-bytes + 512 KiB */
    size_t whole_bytes_max;          /* of one response to a client that accepts no parts */
    uint32_t progress_ms;            /* --native-progress-interval, told to clients */
    const char *const *publish_urls; /* borrowed until sessions_new returns */
    size_t publish_url_count;
    uint32_t publish_port; /* 0 = no events here, or only below publish_urls */
    bool publish_is_local; /* that port listens only on loopback */
    uint64_t publisher_id; /* as in publisher_cfg_t */
    bool lists_endpoints;  /* WELCOME invites clients to call Native/Endpoints */
    memory_budget_t *memory;
} sessions_cfg_t;

sessions_t *sessions_new(const sessions_cfg_t *cfg, metrics_t *metrics);
/* Before the first input. Borrowed. */
void sessions_attach(sessions_t *self, api_t *api);
void sessions_set_whole_bytes_max(sessions_t *self, size_t bytes);
/* Before the publish port is known, clients cannot come. */
void sessions_set_publish_port(sessions_t *self, uint32_t port);
/* Describes the sender of the message that sessions_input is processing, and reports slow calls. `sender` returns its
 * address, and `user` the name of its CURVE key; both may return NULL. Without CURVE, `user` itself is NULL. Set this
 * before the first input. */
typedef struct {
    slow_calls_t slow;
    const char *(*sender)(void *context);
    const char *(*user)(void *context);
    void *context;
} sessions_log_t;
void sessions_set_log(sessions_t *self, const sessions_log_t *log);
/* Controls the connection of a route. The functions must not call back into the sessions, and must accept a route whose
 * connection has closed. */
typedef struct {
    size_t (*unsent)(void *context,
                     slice_t route); /* bytes that have not been written to the socket */
    /* Stops or resumes reading. */
    void (*pause)(void *context, slice_t route, bool is_paused);
    /* Returns true if its next frame is not being read. */
    bool (*awaits_memory)(void *context, slice_t route);
    /* Returns true if the client has closed the connection, which may not have been read to its end yet. */
    bool (*has_hung_up)(void *context, slice_t route);
    void (*close)(void *context, slice_t route);
    void *context;
} sessions_transport_t;
void sessions_set_transport(sessions_t *self, const sessions_transport_t *transport);
/* Returns the location of the total size of the requests that wait. It is valid as long as the sessions. */
const size_t *sessions_waiting_bytes(const sessions_t *self);
/* When the request core is gone, or its calls do not matter any more. Nulls the pointer. */
void sessions_destroy(sessions_t **self_p);

/* One message of a client, without its route. Everything is borrowed. */
void sessions_input(sessions_t *self, slice_t route, const slice_t *frames, size_t count,
                    uint64_t now_us);
/* The connection of this route has ended, and all its requests have been passed in. Streams, ranges and waits for a
 * lock are cancelled. Other calls run to completion, or until the session times out; their responses are discarded. */
void sessions_left(sessions_t *self, slice_t route);
/* Like sessions_left, but cancels all calls. */
void sessions_drop(sessions_t *self, slice_t route);
/* Closes the connection of every session, or only of those with leases. The transport reports each one later. */
void sessions_disconnect_all(const sessions_t *self, bool only_with_leases);
/* Returns true if the call has outlived its client's connection. */
bool sessions_is_abandoned(const sessions_t *self, uint64_t id);
/* Implements api_sink_t.may_leave. */
bool sessions_may_leave(const sessions_t *self, uint64_t id);
/* Starts sending all clients away, because the member stops. sessions_present tells when they have left. */
void sessions_stop(sessions_t *self, uint64_t now_us);
/* Heartbeats that are due, clients that are gone. */
void sessions_tick(sessions_t *self, uint64_t now_us);
/* When to tick again; DEADLINE_NONE without clients, 0 = at once: the request core has been given something since. */
uint64_t sessions_deadline(const sessions_t *self);
/* Is anybody there for whom the request core has to know where the store is? */
bool sessions_present(const sessions_t *self);
/* It knows, or does not any more. Only in between clients are welcomed and served. */
void sessions_set_ready(sessions_t *self, bool is_ready, uint64_t now_us);

/* The next message to send. `route` is valid until the next call into sessions; the body, NULL = no such frame, is the
 * caller's. False = nothing now. Sessions take turns, so the caller may stop early and continue later. */
typedef struct {
    slice_t route;
    uint8_t header[NATIVE_HEADER_BYTES];
    bytes_t *body;
} native_output_t;
bool sessions_output(sessions_t *self, native_output_t *out);
/* The message taken last cannot be sent because the client does not read. Its session ends. */
void sessions_undelivered(sessions_t *self);

/* The request core's answers to the calls that sessions have begun; for its sink. */
void sessions_message(sessions_t *self, uint64_t call, bytes_t **message_p);
bool sessions_begin_parts(sessions_t *self, uint64_t call, size_t len);
void sessions_part(sessions_t *self, uint64_t call, bytes_t **part_p);
void sessions_finish(sessions_t *self, uint64_t call, grpc_code_t code, const char *text);
void sessions_resume(sessions_t *self, uint64_t connection);
void sessions_address(const sessions_t *self, uint64_t call, buf_t *out);
