#include "client/native/sockets/client_context_shell.h"

#include <errno.h>
#include <stdbool.h>
#include <sys/eventfd.h>
#include <unistd.h>
#include <zmq.h>

/* One for the context, two for each of its two threads, and one for a socket. */
enum { DESCRIPTORS = 6 };
/* The largest pool has three for each connection, which exceeds libzmq's default of 1,023. */
enum { SOCKETS_MAX = 4096 };

static bool has_descriptors(void)
{
    int fds[DESCRIPTORS];
    int n = 0;
    while (n < DESCRIPTORS && (fds[n] = eventfd(0, EFD_CLOEXEC)) >= 0) {
        n++;
    }
    for (int i = 0; i < n; i++) {
        close(fds[i]);
    }
    return n == DESCRIPTORS;
}

/* libzmq starts a context's threads with its first socket, and aborts if it runs out of descriptors then. So that
 * socket is created right after the check, which leaves only a race with other threads. */
void *client_context_new(void)
{
    void *context = has_descriptors() ? zmq_ctx_new() : NULL;
    if (context) {
        zmq_ctx_set(context, ZMQ_MAX_SOCKETS, SOCKETS_MAX);
    }
    void *socket = context ? zmq_socket(context, ZMQ_PAIR) : NULL;
    if (socket) {
        zmq_close(socket);
    }
    return context;
}
