/* node_listeners: a member's listening sockets. All are opened before the first is served, and a new member opens them
 * before it creates its WAL. So if an address is in use, the data directory is left with no state that would affect a
 * corrected start. Touches sockets and socket files; owned by the main thread. */
#pragma once

#include "actors/gateway/gateway_shell.h"
#include "actors/support/peer/inbound_shell.h"
#include "net/listen_shell.h"
#include "server/log/log_shell.h"
#include "server/options/options.h"

typedef struct node_listeners node_listeners_t;

/* Borrows both arguments. */
node_listeners_t *node_listeners_new(const options_t *options, log_t *log);
/* Opens the configured addresses, unless they are open; node_listeners_hand_over opens the derived ones. Clients that
 * connect now wait in the kernel's queue. Returns NULL, or an error that the caller frees. */
char *node_listeners_open(node_listeners_t *self) __attribute__((warn_unused_result));
/* Checks that node_listeners_open would succeed, and closes the sockets again. A member that may wait long for its
 * cluster thereby fails early, and does not keep clients waiting. Returns NULL, or an error that the caller frees. */
char *node_listeners_probe(node_listeners_t *self) __attribute__((warn_unused_result));
/* Returns whether opening has failed because another process uses a configured address. */
bool node_listeners_are_taken(const node_listeners_t *self);
/* Opens the peer addresses and passes them to `inbound`, unless it has done so. Returns NULL, or an error that the
 * caller frees. */
char *node_listeners_serve_peers(node_listeners_t *self, inbound_t *inbound)
    __attribute__((warn_unused_result));
/* Returns the TLS mode of a URL's socket. If http and https share an address, each client chooses. */
listener_tls_mode_t node_listeners_tls_mode(const urls_t *urls, const url_t *url);
/* Passes the sockets of one --listen-* flag to `take`. Sets *all_p to whether all its addresses are open; a derived one
 * may be missing. Returns NULL, or an error that the caller frees. */
char *node_listeners_hand_over(node_listeners_t *self, flag_t flag, listen_take_t take,
                               void *context, bool *all_p) __attribute__((warn_unused_result));
/* Closes what was not handed over. Nulls the pointer; accepts NULL. */
void node_listeners_destroy(node_listeners_t **self_p);
