/* client_failover: chooses the endpoint that a session connects to next. Pure; embedded in client_session. Keep it
 * equal to the Python package's _failover.py.
 *
 * The configured endpoints are tried in turn, with a growing pause after each round that fails. Learned endpoints are
 * tried only in a *fallback period*, which normally is that pause. They may be unreachable from where the client runs,
 * and this way they do not delay a reconnect to a configured endpoint.
 *
 * A new client follows the order of the configured list, as quoral.h promises. It shuffles that order once, when it
 * leaves a member. Otherwise, that member's clients would all move to the same one.
 *
 * Another cluster ID at a learned endpoint means either a neighbor that has reused the address, or a restore. Keys do
 * not tell the two apart, because clusters may share a secret. See is_successor. */
#pragma once

#include "base/buf.h"
#include "base/prng.h"
#include "client/native/connection/client_dial.h"
#include "client/native/connection/client_endpoints.h"
#include "client/native/connection/client_learned.h"

/* Why a connection was given up. */
typedef enum {
    CLIENT_LOSS_FAILED,   /* no session began, or the member is a learner */
    CLIENT_LOSS_BROKEN,   /* its session ended */
    CLIENT_LOSS_UNUSABLE, /* the member could not serve the client, for example without a leader */
    CLIENT_LOSS_RETURN,   /* the client returns to a configured endpoint; see `return_us` */
} client_loss_t;

typedef struct {
    char *const *configured; /* borrowed */
    size_t configured_n;
    uint64_t dial_timeout_us;
    uint64_t seed;
    prng_t random;

    size_t after[CLIENT_ENDPOINTS_MAX];  /* the configured endpoint to try after each one */
    size_t losses[CLIENT_ENDPOINTS_MAX]; /* how often the client has given each one up */
    bool is_shuffled;

    size_t at;         /* the configured endpoint in use, or the next one to try */
    size_t failures;   /* consecutive configured endpoints that failed */
    size_t departures; /* consecutive configured endpoints that failed or were unusable */
    uint64_t pause_until_us;
    uint64_t fallback_until_us;

    char url[CLIENT_LEARNED_URL_BYTES]; /* of the latest connection */
    client_dial_order_t address_order;  /* for the host name in `url` */
    bool is_learned;                    /* `url` is not a configured endpoint */
    uint64_t member_id;                 /* of the member at `url`; 0 if unknown */
    uint64_t dialed_us;                 /* when `url` was dialed */
    uint64_t connected_us;              /* when the latest session began */

    client_learned_t learned;
    uint64_t cluster_id;               /* of the latest session */
    bool was_on_learned;               /* the latest session was at a learned endpoint */
    char *names[CLIENT_ENDPOINTS_MAX]; /* of the member last seen at each configured endpoint */
    /* When to leave a learned endpoint, because the member of a configured one is back; or DEADLINE_NONE. */
    uint64_t return_us;
    unsigned returns; /* since the last long session on a configured endpoint */
    bool is_returning;
} client_failover_t;

void client_failover_init(client_failover_t *self, char *const *configured, size_t configured_n,
                          size_t first, uint64_t dial_timeout_us, uint64_t seed);
void client_failover_deinit(client_failover_t *self);

/* Returns true if `url` should be dialed now, and sets *until_us to the time at which to give up. Otherwise, *until_us
 * is the time at which to ask again. */
bool client_failover_next(client_failover_t *self, uint64_t now_us, uint64_t *until_us);
/* Reports a TCP connection to `url`, and returns the earliest time at which to give up its handshake. Only now does the
 * timeout grow with the failed rounds, so that a dead host is always skipped as quickly. */
uint64_t client_failover_reached(const client_failover_t *self, uint64_t round_trip_us,
                                 uint64_t now_us);
/* Reports a WELCOME. Returns false if a learned endpoint belongs to another cluster, and must not be used. */
bool client_failover_connected(client_failover_t *self, uint64_t cluster_id, uint64_t member_id,
                               uint64_t now_us);
/* Reports the end of the connection. With `stay`, the same member is worth another try. */
void client_failover_lost(client_failover_t *self, client_loss_t loss, bool stay, uint64_t now_us);
/* Takes an EndpointsResponse of the current session. */
void client_failover_learn(client_failover_t *self, slice_t response, uint64_t now_us);
/* Drops all learned endpoints. */
void client_failover_forget(client_failover_t *self);

/* Returns whether there is a member to fail over to. */
bool client_failover_has_alternative(const client_failover_t *self);
/* Returns a learned endpoint that was refused because it belongs to another cluster, or NULL. */
const char *client_failover_foreign_url(const client_failover_t *self);
/* Appends the configured endpoints and then the learned ones, separated by commas. */
void client_failover_list(const client_failover_t *self, buf_t *out);
