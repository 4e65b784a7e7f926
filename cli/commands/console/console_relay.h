/* console_relay: forwards one request of a browser to a member, and the response back. Uses sockets and the clock;
 * embedded in its owner, which polls for it.
 *
 * Each request gets its own connections, so it uses the current member and credential, and the response needs no
 * parsing. A side is read only after its previous bytes have been sent on, which bounds the memory. */
#pragma once

#include "base/containers/byte_queue.h"
#include "cli/commands/console/console_members.h"
#include "cli/commands/console/console_request.h"
#include "client/grpc/grpc_dial_shell.h"
#include "net/tls/tls_stream_shell.h"

typedef enum {
    CONSOLE_RELAY_READING_HEAD,
    CONSOLE_RELAY_DIALING,
    CONSOLE_RELAY_FORWARDING,
    CONSOLE_RELAY_FLUSHING, /* the rest of the response is in to_browser */
    CONSOLE_RELAY_DRAINING, /* closing with unread input would reset the connection */
    CONSOLE_RELAY_DONE,
} console_relay_state_t;

typedef struct {
    console_relay_state_t state;
    const console_members_t *members;
    const char *prefix;
    const console_member_t *member;
    console_request_t request; /* body_bytes counts down */
    stream_t browser, upstream;
    grpc_dial_t dial; /* owns the socket of `upstream` */
    byte_queue_t to_member, to_browser;
    bool is_upstream_blocked, has_response;
    int64_t deadline_ms;
} console_relay_t;

enum { CONSOLE_RELAY_FDS = 2 };

/* Takes the browser's socket, and borrows the rest. `prefix` is as in console_route_t. */
void console_relay_init(console_relay_t *self, int fd, const console_members_t *members,
                        const char *prefix);
void console_relay_deinit(console_relay_t *self);
void console_relay_pollfds(const console_relay_t *self, struct pollfd fds[CONSOLE_RELAY_FDS]);
/* Handles the result of poll, and timeouts. Returns false when the relay has finished. */
bool console_relay_process(console_relay_t *self, const struct pollfd fds[CONSOLE_RELAY_FDS]);
