/* outbound: this member's two connections to another member, one for consensus and one for bulk data, and the attempts
 * to establish them. Uses ZeroMQ and the clock. Embedded in the peer shell and used on its thread.
 *
 * A connection attempt that lost packets looks like an attempt over a slow link, and no single timeout suits both. So
 * there are up to two attempts at a time. The primary attempt runs until its own timeouts expire. A spare attempt runs
 * beside it and is restarted on every retry. The first one to complete its handshakes is used.
 *
 * Frequent attempts only help against lost packets. If they are refused, or connect without the member answering, most
 * retries are skipped. TLS handshakes are expensive, so the relay also holds a spare back while TCP reports no loss.
 *
 * If a name has several addresses, the primary attempt begins with the one that worked last. When that fails, it tries
 * each of the others without a pause, and then returns to the first. Spare attempts take the addresses in turn. */
#pragma once

#include "actors/support/curve/handshakes_shell.h"
#include "actors/support/peer/draining_shell.h"
#include "actors/support/peer/peer_socket_shell.h"

enum { LANE_CONSENSUS, LANE_BULK, LANES };

/* Shared by the connections to all members. */
typedef struct {
    curve_domain_t *curve;    /* NULL without CURVE */
    tls_relay_t *relay;       /* NULL if no member can be reached over TLS */
    handshakes_t *handshakes; /* logs and counts failed attempts */
    size_t spare_places;      /* limit on `place` for spare attempts, which need descriptors */
} outbound_env_t;

/* The destination of one attempt. */
typedef struct {
    char *url;
    char *address;                /* NULL while the URL's host name has none */
    size_t address_turn;          /* selects it, counting from the one that worked last */
    size_t address_count;         /* of the name */
    size_t key_turn;              /* selects one of the CURVE keys that are allowed for this URL */
    uint8_t key[CURVE_KEY_BYTES]; /* the selected key */
} outbound_target_t;

typedef struct {
    const outbound_env_t *env;
    uint64_t member;
    size_t place;  /* the I/O thread for CURVE; see peer_socket_place */
    bytes_t *urls; /* all URLs of the member, separated by NUL */
    draining_sockets_t draining;
    char *last_address;       /* at which the member last answered, or NULL */
    uint64_t lookup_since_us; /* an older lookup of the primary target's name is repeated */
    uint64_t lookup_check_us; /* DEADLINE_NONE unless that lookup is running */

    /* The primary attempt, or the connections that it established. */
    outbound_target_t target;
    zsock_t *sockets[LANES]; /* NULL if the URL cannot be used */
    zsock_t *monitor;        /* of the consensus socket, or NULL */
    unsigned attempts;       /* selects the next URL and key */
    unsigned
        retries; /* calls of outbound_retry since the sockets were opened, connected or confirmed */
    bool has_failed;       /* a connection was refused, timed out or closed */
    bool was_connected;    /* at the last retry or confirmation */
    bool has_bulk;         /* the bulk connection is known to be established */
    uint64_t reconnect_us; /* after a failed CURVE handshake: when to try the next key, or 0 */

    unsigned
        futile_attempts; /* consecutive ones that were refused, or connected without an answer */
    unsigned retries_to_skip;

    /* The spare attempt, for at most one lane at a time. For bulk data it uses the primary target. */
    outbound_target_t spare_target;
    zsock_t *spares[LANES];
    unsigned spare_attempts;
    uint64_t bulk_retry_us; /* when to start the next spare attempt for bulk data, or 0 */
} outbound_t;               /* initialize env, member and place, and zero the rest */

void outbound_deinit(outbound_t *self);

/* Connects to the next of `urls`. The old connections stay in use until the new ones are established. With unchanged
 * URLs, this is only a retry: an overloaded member falls silent again and again, and closing the connections each time
 * would leave no handshake the time to finish. */
void outbound_connect(outbound_t *self, const bytes_t *urls);
/* The member does not answer: starts another attempt, unless that is pointless right now. An established connection
 * stays in use until the new attempt has succeeded. */
void outbound_retry(outbound_t *self);
/* The member answers: cancels the spare attempt, if there is one. Cheap enough for every turn. */
void outbound_confirm(outbound_t *self);
/* Called when the member sends again after a silence. The next retry is then not skipped. */
void outbound_reset_backoff(outbound_t *self);
/* The allowed CURVE keys have changed: reconnects if the member's key is no longer among them. */
void outbound_check_key(outbound_t *self);
/* Closes the connections and connects with the next URL and key. The owner calls it when `reconnect_us` is due. */
void outbound_reconnect(outbound_t *self);
/* Restarts the primary attempt if its name has other addresses now. An established connection is kept. The owner calls
 * it when `lookup_check_us` is due. */
void outbound_follow_name(outbound_t *self);

/* Returns false if ZeroMQ did not take the frame, so that it is never sent. */
bool outbound_send(outbound_t *self, int lane, const bytes_t *frame);

/* Reads the monitor's events, and sets *is_closed if a connection was closed or could not be established. Returns true
 * if more events may be waiting. */
bool outbound_read_events(outbound_t *self, uint64_t now_us, bool *is_closed);
