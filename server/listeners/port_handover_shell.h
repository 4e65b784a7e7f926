/* port_handover: lets a starting member take a port that another member on this host has only derived for ZeroMQ.
 * etcd has no such ports, so layouts made for etcd often use them (2379/2380 next to 2381/2382).
 *
 * A member with derived ports binds a datagram socket in the abstract Unix namespace, which has the same scope as TCP
 * ports: one network namespace. Its name contains the member's client port. A request is the URL that the sender wants
 * to listen on, and the reply is one byte. The kernel reports the sender's user id. Touches sockets. */
#pragma once

#include "net/urls.h"

/* These values are sent between members of different versions. */
typedef enum {
    HANDOVER_NOT_HELD = 0,
    HANDOVER_RELEASED = 1,
    HANDOVER_IN_USE = 2,
    HANDOVER_OTHER_USER = 3,
} handover_answer_t;

typedef struct port_handover port_handover_t;

/* `is_permitted`: the sender runs as root or as this process's user. */
typedef handover_answer_t (*port_handover_decide_t)(void *context, const url_t *wanted,
                                                    bool is_permitted);

/* `client`: the URL that the ports are derived from. Returns NULL if the socket cannot be bound. */
port_handover_t *port_handover_new(const url_t *client);
/* Nulls the pointer; accepts NULL. */
void port_handover_destroy(port_handover_t **self_p);
/* Readable while a request is waiting. */
int port_handover_fd(const port_handover_t *self);
/* Answers at most one request. Never blocks. */
void port_handover_serve(port_handover_t *self, port_handover_decide_t decide, void *context);

/* Asks every member that may have derived this address to close it, and waits up to LIMIT_PORT_HANDOVER_US for the
 * replies. Returns NULL if none keeps it; otherwise the cause and the remedy, which the caller frees. */
char *port_handover_request(const url_t *url) __attribute__((warn_unused_result));
