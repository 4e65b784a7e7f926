/* clients: who a call belongs to, for fair scheduling and for sharing memory. Pure; owned by the request core.
 *
 * A client is a connection or, while authentication is enabled, one user's calls on a connection. Users take turns with
 * each other, and the clients of one user divide that user's share. Local calls without a connection are one client.
 * Clients and users exist only while they have calls. */
#pragma once

#include <sys/queue.h>

#include "actors/gateway/api/core/call.h"
#include "actors/gateway/api/core/fair_queue.h"
#include "actors/gateway/api/id_map.h"
#include "base/containers/table.h"

/* The weight of a user, or of a client without one, in the whole member. */
enum { CLIENT_WEIGHT = 256 };

typedef struct {
    bytes_t *name;
    uint64_t hash;
    size_t refs;
    size_t used[API_SHARE_COUNT];
    fair_node_t write_turn, read_turn;
    tally_t queued_tally; /* of API_SHARE_WRITES */
    size_t write_weight;  /* see clients_weigh_writers */
} api_user_t;

/* What keeps the writes of a ZeroMQ session in order (api_write_turns.c). */
typedef struct {
    TAILQ_HEAD(unsent_writes, call) unsent; /* its puts, deletes and transactions, by sequence */
    size_t in_flight;
    uint64_t epoch, auth_revision; /* of all those in flight */
    /* The highest sequence numbers of the writes that may have been applied: of all, of the puts, deletes and
     * transactions, and of those with an unknown outcome. */
    uint64_t newest, newest_ordered, newest_unknown;
} write_order_t;

struct api_client {
    uint64_t connection; /* as in api_call_t */
    api_user_t *user;    /* NULL = authentication is disabled, or the user is not known */
    size_t refs;
    size_t used[API_SHARE_COUNT];

    /* The connection's client without a user heads a list of the others, and has the state that they share. */
    api_client_t *head, *next;
    size_t queued_bytes; /* API_SHARE_WRITES of the whole connection */
    size_t wanted_bytes; /* the size of the request for which it is paused */
    bool is_paused;
    uint64_t blocked_pass; /* see api_recheck.c */
    size_t blocker;        /* the position of the waiter that has set it */
    write_order_t order;

    fair_node_t write_turn, read_turn;
    call_list_t writes;      /* proposals that have not been sent, in order of arrival */
    size_t writes_in_flight; /* calls whose proposals have been sent */
    uint64_t newest_call;    /* the id of the call that has queued the last write */
    uint64_t
        work_us; /* a moving average of the applier's time for its writes other than puts; 0 = not known */
    bool has_large_result;  /* its last write had one */
    call_list_t reads;      /* ready to start */
    call_list_t long_reads; /* started, and served round-robin */
    bool slices_next;       /* the two kinds of reads alternate */

    call_list_t waiting;                  /* for read memory */
    TAILQ_ENTRY(api_client) waiting_link; /* among the clients with such calls */
    bool is_waiting;
};

typedef struct {
    id_map_t connections; /* the heads */
    table_t users;
    api_client_t *spare; /* saves an allocation per call of a client that makes one at a time */
    size_t used[API_SHARE_COUNT];
    fair_node_t write_turns, read_turns;
    size_t write_count, read_count, long_read_count; /* of calls in all clients' lists */
    size_t backlogged;                               /* connections with queued writes */
    api_client_t **paused; /* heads, oldest first; each holds a reference */
    size_t paused_count, paused_capacity;
    siblings_t *siblings; /* NULL = this is the only gateway */
    tally_t queued_tally, backlogged_tally;
    memory_budget_t *memory;
} api_clients_t;

/* Makes flow control count the writes that are queued at the other gateways, too. Call it before the first client. */
void clients_share_limits(api_clients_t *self, siblings_t *siblings);
/* Returns the weight of the clients that have queued writes. Each has the same weight in the whole member, so a user
 * whose writes also wait at other gateways has only a part of it here. */
size_t clients_weigh_writers(api_clients_t *self);
/* Returns what to charge a client's turn for a write, so that its user gets no more than its weight. */
size_t clients_weighted_cost(const api_client_t *client, size_t cost);

/* Returns a new reference to the connection's client without a user. */
api_client_t *clients_open(api_clients_t *self, uint64_t connection);
void clients_unref(api_clients_t *self, api_client_t **client_p);
/* Moves a call that has no user yet, and everything that it holds, to the user's client on the same connection. */
void clients_set_user(api_clients_t *self, call_t *call, const bytes_t *name);

/* Returns true if the client may keep `bytes` more in a share that holds calls, although they cannot wait. */
bool clients_admit(const api_clients_t *self, const api_client_t *client, api_share_t share,
                   size_t bytes);
/* Sets how much of a resource the call holds. */
void clients_hold(api_clients_t *self, call_t *call, api_share_t share, size_t amount);

/* See api_may_receive. */
bool clients_may_receive(api_clients_t *self, uint64_t connection, size_t bytes);
/* See api_is_user_light. */
bool clients_is_user_light(const api_clients_t *self, slice_t name, size_t bytes);
/* Tells the sink which paused connections may send again. */
void clients_resume(api_clients_t *self, const api_sink_t *sink);

/* All calls must have ended. */
void clients_deinit(api_clients_t *self);
