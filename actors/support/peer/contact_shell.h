/* contact: a connection to a peer URL for requests that are answered on the same connection, such as WHO and JOIN. The
 * sender need not be a member. Touches sockets; one thread owns an instance. */
#pragma once

#include "actors/support/curve/curve_shell.h"
#include "messages/peer/peer_codec.h"
#include "net/tls/tls_relay_shell.h"

typedef struct {
    curve_domain_t *curve; /* NULL without CURVE */
    tls_relay_t *relay;    /* NULL if https URLs cannot be reached */
    int reconnect_max_ms;  /* the longest pause between attempts to connect; 0 for no backoff */
} contact_env_t;

typedef struct {
    const contact_env_t *env;
    char *url, *address;
    zsock_t *socket; /* NULL if the URL cannot be connected to, or after contact_close */
    zsock_t *monitor;
    bool has_failed; /* at least one attempt to connect has failed */
    bool was_connected;
    bool has_wrong_keys; /* the other side has answered, and the CURVE settings do not match */
    const char *refusal; /* why, if CURVE or the other side's version was the reason */
} contact_t;

/* Connects to `url` at `address`, which is one of its name_cache_url_addresses. Certificates and CURVE keys must match
 * the URL. Borrows `env`. */
void contact_init(contact_t *self, const contact_env_t *env, const char *url, const char *address);
/* Closes the sockets, and keeps what contact_explain needs. */
void contact_close(contact_t *self);
void contact_deinit(contact_t *self);

/* Sends a message without waiting. `sender` stands for a member ID. Returns false if there is no connection. */
bool contact_send(contact_t *self, uint64_t sender, const peer_msg_t *msg);
/* Returns the next valid message, which the caller frees, or NULL if there is none. Call it regularly even if the
 * socket is not readable, because it also reads the monitor. */
peer_msg_t *contact_receive(contact_t *self, peer_header_t *header);

/* Returns whether a process has answered, but one side has rejected the other's certificate or key. A connection that
 * merely closes does not count, because a proxy for a stopped member does that too. */
bool contact_is_rejected(const contact_t *self);
/* Sets why[i] to the reason why contacts[i] does not answer. The caller frees the texts. Blocks for up to a second. */
void contact_explain(const contact_t *const *contacts, size_t count, char **why);
