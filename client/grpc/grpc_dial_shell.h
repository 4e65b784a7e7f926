/* grpc_dial: connects a socket to an endpoint without blocking.
 * Touches sockets. Embedded in its owner. */
#pragma once

#include <netdb.h>

#include "client/grpc/grpc_endpoint.h"
#include "net/name_cache_shell.h"

typedef struct grpc_dial {
    int fd;                          /* -1: none */
    const grpc_endpoint_t *endpoint; /* borrowed */
    uint64_t started_us;
    /* While the name is being resolved, when to look for the answer; otherwise 0. */
    uint64_t check_us;
    name_answer_t addresses;
    size_t next; /* to be tried when this one fails */
} grpc_dial_t;

enum grpc_dial_outcome {
    GRPC_DIAL_PENDING = 1,  /* call grpc_dial_continue at check_us, or when fd is writable */
    GRPC_DIAL_FAILED = 2,   /* *reason_p is a static text */
    GRPC_DIAL_REFUSED = 3,  /* likewise: nobody listens yet, or no such host */
    GRPC_DIAL_HOPELESS = 4, /* likewise, and it will be the same next time */
};

void grpc_dial_init(grpc_dial_t *self);
/* 0: fd is connected. Otherwise one of enum grpc_dial_outcome. */
int grpc_dial_start(grpc_dial_t *self, const grpc_endpoint_t *endpoint, const char **reason_p)
    __attribute__((warn_unused_result));
int grpc_dial_continue(grpc_dial_t *self, const char **reason_p)
    __attribute__((warn_unused_result));
/* Closes the socket. Ready for the next grpc_dial_start. */
void grpc_dial_close(grpc_dial_t *self);
