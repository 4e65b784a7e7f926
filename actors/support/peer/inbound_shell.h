/* inbound: the ROUTER socket on which all messages from other members arrive, and its listeners. Touches sockets.
 *
 * One thread at a time owns it. A member that runs with --join uses it before it has a log, and then passes it to the
 * peer actor, so that no connection is lost. */
#pragma once

#include "actors/support/curve/curve_shell.h"
#include "base/bytes.h"
#include "net/tls/tls_relay_shell.h"

typedef struct {
    char *url;
    int fd; /* with CURVE, kept for inbound_reopen; otherwise -1 */
} inbound_listener_t;

typedef struct {
    zsock_t *router;
    inbound_listener_t *listeners;
    size_t count, capacity;
    const curve_domain_t *curve;
    tls_relay_t *relay;
    bool is_relay_bound;
} inbound_t;

/* Both arguments are borrowed, and may be NULL. */
inbound_t *inbound_new(const curve_domain_t *curve, tls_relay_t *relay);
void inbound_destroy(inbound_t **self_p);

/* These take a listening socket for `url`. With `may_be_plain`, each member may use TLS or not. They return NULL, or
 * an error that the caller frees. */
char *inbound_listen(inbound_t *self, const char *url, int fd) __attribute__((warn_unused_result));
char *inbound_listen_tls(inbound_t *self, const char *url, int fd, bool may_be_plain)
    __attribute__((warn_unused_result));
/* Replaces the ROUTER after a CURVE key was revoked, so that every member has to authenticate again. Returns NULL, or
 * an error that the caller frees. */
char *inbound_reopen(inbound_t *self) __attribute__((warn_unused_result));

/* Returns false if no message is waiting. Otherwise the caller owns *route_p, which identifies the connection, and
 * *frame_p, which is NULL unless the message has exactly one part. Adds the message's size to *bytes. */
bool inbound_receive(inbound_t *self, bytes_t **route_p, bytes_t **frame_p, size_t *bytes);
/* Sends a frame on the connection of a request, unless that is closed or congested. */
void inbound_reply(inbound_t *self, const bytes_t *route, const bytes_t *frame);
