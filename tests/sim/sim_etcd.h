/* sim --programs: etcd's clients, which use the gRPC gateway beside the programs of sim_programs.h. Private header of
 * tests/sim.
 *
 *   sim_etcd_clients.c  the mix that the seed chooses, each client's loop, and its writes and reads
 *   sim_etcd_leases.c   their leases, and the lock that they take turns holding
 *   sim_etcd_grpc.c     gRPC's connections and round robin, and clientv3's retries
 *   sim_etcd_http.c     JSON over HTTP/1.1
 *   sim_etcd_outcomes.c the rules about the outcome of a call
 *   sim_etcd_port.c     the member's end of the connections, in place of gateway_shell.c
 *   sim_etcd_streams.c  the member's end of a gRPC connection, in place of HTTP/2
 *   sim_outages.c       members lose their leader for longer than the request timeout
 *
 * All clients are root, and all times are the simulator's own. */
#pragma once

#include "actors/gateway/grpc/conn.h"
#include "tests/sim/sim_programs.h"

#define MUTEX_NAME "/mutex"

enum {
    ETCD_CLIENTS = 4,
    REQUEST_TIMEOUT_US = REQUEST_TIMEOUT_BASE_US + 2 * ELECTION_US,
    SHORT_TIMEOUT_US = 2 * US_PER_S, /* at least */
    LONG_TIMEOUT_US = 90 * US_PER_S  /* outlasts every sickness */
};

typedef struct etcd_client etcd_client_t;
typedef struct etcd_write etcd_write_t;
typedef struct mutex_key mutex_key_t;

typedef enum {
    ETCD_CLIENTV3,
    ETCD_PLAIN_GRPC, /* never retries or requires a leader, like etcd's C++ client */
    ETCD_HTTP
} etcd_kind_t;

/* One gRPC stream or HTTP request. The rules keep it for the whole run. */
typedef struct {
    int32_t stream; /* its index among all attempts */
    const connection_t *connection;
    method_t method;
    uint64_t subject; /* as in rpc_t */
    uint64_t sent_us;

    /* At the member: */
    uint64_t arrived_us; /* or 0 */
    bool found_no_leader, found_behind;
    uint64_t elections; /* COUNT_ELECTIONS at its arrival */
    bool has_left, has_left_leaderless; /* its client has cancelled it, or has closed or half-closed the connection */
} attempt_t;

typedef enum { RPC_UNUSED, RPC_WAITING, RPC_SENT, RPC_DONE } rpc_state_t;

/* A call as the application sees it, which can take many attempts. */
typedef struct {
    etcd_client_t *client;
    method_t method;
    buf_t request;
    uint64_t subject; /* the value that it writes, or the lease that it is about; otherwise 0 */
    bool needs_leader;
    bool stays_open; /* a keepalive stream; otherwise the first response is the only one */
    uint64_t began_us, deadline_us;
    uint64_t half_close_us; /* when an HTTP client ends its side of the connection */

    rpc_state_t state;
    attempt_t *attempt; /* the latest one, or NULL */
    unsigned attempts;
    uint64_t retry_us;
    connection_t *http;  /* an HTTP request has a connection of its own */
    uint64_t unanswered; /* a stream's requests, */
    uint64_t asked_us;   /* and when it last had none before it sent one */

    grpc_code_t code;
    char text[128];
    bool is_broken; /* the error is the client's own report of a lost connection */
    buf_t response;

    /* For the rules, as of its beginning: */
    int64_t floor; /* the highest revision that anybody had seen */
    uint64_t elections, snapshots;
    uint8_t key;
    bool is_serializable;
} rpc_t;

enum { RPC_LEASE, RPC_RENEWAL, RPC_FIRST_REQUEST, RPCS = RPC_FIRST_REQUEST + 4 };

/* gRPC's connection to one endpoint. */
typedef struct {
    connection_t *connection;
    bool is_ready, is_draining;
    uint64_t due_us; /* of the next dial, or of the end of the current one */
    uint64_t backoff_us;
} subchannel_t;

typedef enum { LEASE_NONE, LEASE_KEPT, LEASE_CLAIMS, LEASE_HOLDS, LEASE_WALKED_AWAY, LEASE_ENDS } lease_step_t;

typedef struct {
    lease_step_t step;
    int64_t id;
    uint64_t next_us, renew_us, reopen_us;
    unsigned claims;    /* Lock calls with this lease */
    bool is_lost;       /* a response has said so, or the client has given it up */
    attempt_t *refused; /* with LEASE_WALKED_AWAY: the attempt that has ended with "no leader" */
} etcd_lease_t;

struct etcd_client {
    etcd_clients_t *all;
    sim_t *sim;
    uint32_t index;
    uint64_t wake_us, harm_us;

    /* What the seed has chosen: */
    etcd_kind_t kind;
    bool has_one_endpoint, keeps_lease, locks, renews_by_stream;
    size_t depth; /* open writes and reads */

    unsigned endpoints; /* a bit for each slot; 0 = it has not started */
    uint32_t turn;      /* the slot that round robin has chosen last, or that an HTTP client stays with */
    subchannel_t subchannels[SIM_MEMBERS_MAX];
    rpc_t rpcs[RPCS];
    uint64_t request_us;
    etcd_lease_t lease;
    uint64_t linger_us; /* it keeps the lock for this long after the favorite's disk has failed; or 0 */
    bool is_late;       /* it also waits that long before it asks for the lock */
};

/* What the cluster is going through, as far as it decides which rules hold. */
typedef struct {
    bool is_calm;              /* all members are healthy */
    const member_t *slow_disk; /* whose disk hangs or is full */
    bool is_full;
    bool is_outage;          /* of sim_outages.c, or the recovery from it */
    const member_t *cut_off; /* it has noticed that, and the others have a leader */
    bool has_restarted;      /* that member has seen no leader since its start */
    bool are_all_cut_off;    /* and have noticed that */
    uint64_t since_us;       /* the last change of these */
} etcd_weather_t;

struct etcd_clients {
    programs_t *programs;
    sim_t *sim;
    etcd_client_t items[ETCD_CLIENTS];
    etcd_weather_t weather;
    const member_t *favorite;             /* gets most Lock calls, because its disk fails; or NULL */
    uint64_t current_us[SIM_MEMBERS_MAX]; /* since when the member has a leader and is not behind, or 0 */
    int64_t current_revision[SIM_MEMBERS_MAX]; /* its revision when that last held */

    /* What the rules remember: */
    attempt_t **attempts;
    size_t attempt_count, attempt_capacity;
    etcd_write_t *writes;
    size_t write_count, write_capacity;
    mutex_key_t *keys; /* that exist, oldest first */
    size_t key_count, key_capacity;
};

/* ---- sim_etcd_clients.c ---- */

etcd_clients_t *etcd_new(programs_t *programs);
void etcd_act(etcd_clients_t *self, uint64_t index);
/* Gives the clients the endpoints of the current voters, and ends the pauses between their attempts to connect. */
void etcd_update_endpoints(etcd_clients_t *self);
/* Makes each client begin a request now, and runs until these are on their way through the cluster. */
void etcd_rush(etcd_clients_t *self);
void etcd_set_weather(etcd_clients_t *self, etcd_weather_t weather);
/* Returns a call that has been open since before this time although its member owes it a response, or NULL. */
const rpc_t *etcd_find_pending(const etcd_clients_t *self, uint64_t before_us);
void etcd_end(etcd_clients_t *self);
void etcd_destroy(etcd_clients_t **self_p);

void etcd_wake(etcd_client_t *self, uint64_t at_us);
/* Prepares a call with the deadline and metadata that the seed chooses. The caller then writes its request. */
rpc_t *rpc_begin(etcd_client_t *client, size_t index, method_t method, uint64_t subject);
void rpc_end(rpc_t *self, grpc_code_t code, slice_t text);
/* Ends a call without a result. */
void rpc_cancel(rpc_t *self);
bool rpc_is_open(const rpc_t *self);
bool rpc_says(const rpc_t *self, api_error_t error);

/* In the other files, `turn` returns when it wants the next one. */

/* ---- sim_etcd_leases.c ---- */

uint64_t leases_turn(etcd_client_t *client);
/* Makes all clients want the lock, so that some wait for it when the favorite's disk fails, and one asks afterward. */
void leases_contend(etcd_clients_t *self);
/* A keepalive call has got a response. */
void leases_on_renewal(rpc_t *rpc, slice_t response);
void leases_on_change(etcd_clients_t *self, slice_t key, const change_t *change);
void leases_on_expiry(etcd_clients_t *self, int64_t lease);
/* Returns the lease in the name of one of the lock's keys, or 0 for another key. */
uint64_t leases_owner_of(slice_t key);

/* ---- sim_etcd_grpc.c and sim_etcd_http.c ---- */

uint64_t grpc_turn(etcd_client_t *client);
void grpc_send_again(rpc_t *rpc);
void grpc_cancel(rpc_t *rpc);
uint64_t http_turn(etcd_client_t *client);

/* ---- sim_etcd_outcomes.c ---- */

/* Returns a value that no other write has. */
uint64_t outcomes_new_value(etcd_clients_t *self);
/* Makes the call's next attempt, which its transport then sends. */
attempt_t *outcomes_attempt(rpc_t *rpc, const connection_t *connection);
/* The member has ended the latest attempt with the error in rpc->code and rpc->text. */
void outcomes_on_error(rpc_t *rpc);
void outcomes_on_end(rpc_t *rpc);
void outcomes_on_change(etcd_clients_t *self, const change_t *change);
/* The member has read the attempt's request, or has learned that its client has left. */
void outcomes_on_arrival(member_t *member, int32_t stream);
void outcomes_on_departure(member_t *member, int32_t stream);

/* ---- sim_etcd_streams.c ---- */

typedef enum { FRAME_HELLO, FRAME_GO_AWAY, FRAME_CALL, FRAME_MESSAGE, FRAME_CANCEL, FRAME_END } stream_frame_kind_t;

/* A packet has only whole frames. Each is followed by `len` bytes: a message, or the text of FRAME_END. */
typedef struct {
    stream_frame_kind_t kind;
    int32_t stream;
    size_t len;
    /* FRAME_CALL, which has the first message: */
    method_t method;
    unsigned flags;
    uint64_t timeout_us; /* 0 = none */
    grpc_code_t code;    /* FRAME_END */
} stream_frame_t;

void streams_write(buf_t *out, stream_frame_t frame, slice_t body);
/* Takes a frame off *rest, and returns its body. */
slice_t streams_read(slice_t *rest, stream_frame_t *frame);
conn_t *streams_new(const conn_env_t *env, member_t *member);

/* ---- sim_outages.c ---- */

/* Runs one outage in a healthy cluster, and heals it. */
void outages_run(programs_t *programs, member_t *const *voters, size_t count);
