/* client_sockets_shell: the two sockets of a client, as its cores want them. Touches ZeroMQ; belongs to the client's
 * thread, or to who has the client's lock while that sleeps. */
#pragma once

#include <poll.h>
#include <sys/socket.h>

#include "client/native/connection/client_zmq_shell.h"
#include "client/native/cache/client_feeds.h"
#include "client/native/connection/client_credentials_shell.h"
#include "client/native/connection/client_port_shell.h"
#include "client/native/calls/client_request.h"
#include "client/native/connection/client_session.h"
#include "client/native/connection/client_stream_shell.h"
#include "client/native/connection/client_target_shell.h"

typedef struct {
    client_zmq_t end;
    client_zmq_t monitor; /* its events */
    uint64_t number;      /* of the link; 0: there is none */
    char url[CLIENT_FEEDS_URL_BYTES];
    struct sockaddr_storage source; /* the local address of the request connection, or zeros */
    client_target_t target;
    /* Another address of the name may replace the socket, so nothing is queued on it yet. */
    bool is_tentative;
} client_socket_t;

/* A link that gives no session is looked at before it is given up, on a connection of its own: what ZeroMQ says of a
 * handshake is no more than that it failed, and depends on who closes first. */
typedef struct {
    client_port_probe_t port;
    uint64_t begin_us; /* UINT64_MAX: the link has been looked at, or need not be */
    uint64_t end_us;
    bool has_connected;
    bool has_failed; /* the handshake */
} client_sockets_look_t;

typedef struct {
    void *context;
    client_socket_t requests; /* closed, but for its number, while `stream` is open */
    client_stream_t stream;   /* the same without libzmq */
    bool has_more;            /* in the stream's memory */
    client_socket_t events;
    client_sockets_look_t look; /* at what the request socket is connected to */
    uint64_t patience_us;       /* for a member's first word, before there is a look */
    client_received_t *heard;   /* what the session is being told of; NULL: nothing */
    client_credentials_t keys;  /* of the current link; empty without CURVE */
    client_dial_order_t order;  /* of the current link's addresses */
} client_sockets_t;

void client_sockets_init(client_sockets_t *self, uint64_t dial_timeout_us,
                         const client_credentials_t *keys);
void client_sockets_deinit(client_sockets_t *self);
/* Opens and closes what the cores want to be different, and sends what they have to say. */
void client_sockets_follow(client_sockets_t *self, client_session_t *session, client_feeds_t *feeds,
                           uint64_t now_us);
/* When client_sockets_follow is needed even if nothing comes. */
uint64_t client_sockets_deadline(const client_sockets_t *self);
/* Whether there is nothing to do before something comes. */
bool client_sockets_are_idle(client_sockets_t *self);
/* What to sleep on, and what poll() says of it. */
enum { CLIENT_SOCKETS_ITEMS = 6 };
void client_sockets_watch(const client_sockets_t *self, struct pollfd items[CLIENT_SOCKETS_ITEMS]);
void client_sockets_woken(client_sockets_t *self, const struct pollfd items[CLIENT_SOCKETS_ITEMS]);
/* There was no time to sleep: what has come is looked for all the same. */
void client_sockets_busy(client_sockets_t *self);
/* Sends what the session has to say, from any thread, while the client's sleeps. False: that has to see to the rest. */
bool client_sockets_send(client_sockets_t *self, client_session_t *session, uint64_t now_us);
/* Takes what came, up to a bound, to the cores, each message with the time at which it was read. Returns the time for
 * the rest of the turn. */
uint64_t client_sockets_receive(client_sockets_t *self, client_session_t *session,
                                client_feeds_t *feeds, uint64_t polled_us);
/* Within the session's on_done: the answer, in the memory in which it came if it is worth that. */
client_body_t client_sockets_answer(client_sockets_t *self, client_session_t *session,
                                    slice_t answer);
