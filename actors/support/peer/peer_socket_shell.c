#include "actors/support/peer/peer_socket_shell.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "actors/support/peer/endpoint.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "net/private_socket_shell.h"

enum {
    HANDSHAKE_MS = 5000, /* whoever connects and says nothing */
    RECONNECT_MS = 50,   /* and twice that, and so on, up to: */
    RECONNECT_MAX_MS = 1000,
    CONNECT_MS = 2000,    /* the kernel's own attempts get minutes apart */
    UNANSWERED_MS = 5000, /* bytes without an acknowledgement of TCP's */
    KEEPALIVE_IDLE_S = 10,
    KEEPALIVE_INTERVAL_S = 5,
    KEEPALIVE_PROBES = 3
};

zsock_t *peer_socket_new(int type)
{
    zsock_t *socket = zsock_new(type);
    if (!socket) {
        return NULL;
    }
    int64_t bytes_max = LIMIT_PEER_FRAME_BYTES + LIMIT_CURVE_OVERHEAD_BYTES;
    int rc = zmq_setsockopt(zsock_resolve(socket), ZMQ_MAXMSGSIZE, &bytes_max, sizeof bytes_max);
    assert(rc == 0);
    (void)rc;
    zsock_set_linger(socket, 0);
    zsock_set_sndhwm(socket, LIMIT_PEER_QUEUE);
    zsock_set_rcvhwm(socket, LIMIT_PEER_QUEUE);
    zsock_set_handshake_ivl(socket, HANDSHAKE_MS);
    zsock_set_tcp_keepalive(socket, 1);
    zsock_set_tcp_keepalive_idle(socket, KEEPALIVE_IDLE_S);
    zsock_set_tcp_keepalive_intvl(socket, KEEPALIVE_INTERVAL_S);
    zsock_set_tcp_keepalive_cnt(socket, KEEPALIVE_PROBES);
    return socket;
}

void peer_socket_place(zsock_t *socket, size_t place)
{
    int threads = zmq_ctx_get(zsys_init(), ZMQ_IO_THREADS);
    size_t others = threads > 1 ? (size_t)threads - 1 : 0;
    size_t thread = others && place ? 1 + (place - 1) % others : 0;
    uint64_t mask = 1ull << thread;
    int rc = zmq_setsockopt(zsock_resolve(socket), ZMQ_AFFINITY, &mask, sizeof mask);
    assert(rc == 0);
    (void)rc;
}

static void set_int(zsock_t *socket, int option, int value)
{
    int rc = zmq_setsockopt(zsock_resolve(socket), option, &value, sizeof value);
    assert(rc == 0);
    (void)rc;
}

zsock_t *peer_socket_router(const curve_domain_t *curve)
{
    zsock_t *router = peer_socket_new(ZMQ_ROUTER);
    if (!router) {
        abort();
    }
    peer_socket_place(router, 0);
    if (curve) {
        curve_serve(curve, router);
    }
    return router;
}

char *peer_socket_bind(zsock_t *router, const char *url, int fd)
{
    /* The socket is bound already, the address only says of what kind it is. */
    bool is_unix = strncmp(url, "unix", 4) == 0;
    char *endpoint = is_unix ? endpoint_of(url) : xstrdup("tcp://127.0.0.1:1");
    if (!endpoint) {
        close(fd);
        return xasprintf("cannot listen on %s", url);
    }
    set_int(router, ZMQ_USE_FD, fd);
    char *error = zmq_bind(zsock_resolve(router), endpoint) == 0
                      ? NULL
                      : xasprintf("cannot listen on %s: %s", url, zmq_strerror(zmq_errno()));
    set_int(router, ZMQ_USE_FD, -1);
    free(endpoint);
    return error;
}

/* Takes a listener of the TLS relay (net/private_socket_shell.h), and accepts connections from this process only. */
static char *bind_private(zsock_t *socket, int fd)
{
    if (fd < 0) {
        return xasprintf("cannot set up peer TLS: cannot open a local socket that is private to "
                         "this process: %s",
                         strerror(errno));
    }
    void *handle = zsock_resolve(socket);
    pid_t self = getpid();
    /* Our accept() refuses other processes. libzmq's filter is a second check, where the kernel and libzmq have it. */
    if (private_socket_has_peer_ids()) {
        (void)zmq_setsockopt(handle, ZMQ_IPC_FILTER_PID, &self, sizeof self);
    }
    char *error = peer_socket_bind(socket, "unix:tls", fd);
    /* The listener has its own copy of the filter. Listeners for unix:// peer URLs must not inherit it. */
    (void)zmq_setsockopt(handle, ZMQ_IPC_FILTER_PID, NULL, 0);
    return error;
}

bool peer_socket_connect(zsock_t *socket, const char *url, const char *address, tls_relay_t *relay,
                         bool is_spare)
{
    if (!endpoint_is_encrypted(url) && !tls_relay_is_required(relay)) {
        char *endpoint = endpoint_at(url, address);
        set_int(socket, ZMQ_IPV6, strchr(address, ':') != NULL);
        set_int(socket, ZMQ_CONNECT_TIMEOUT, CONNECT_MS);
        bool is_connecting = endpoint && zmq_connect(zsock_resolve(socket), endpoint) == 0;
        free(endpoint);
        return is_connecting;
    }
    char *error = relay ? bind_private(socket, tls_relay_connect(relay, url, address, is_spare))
                        : xstrdup("");
    bool is_bound = !error;
    free(error);
    return is_bound;
}

char *peer_socket_bind_relay(zsock_t *router, tls_relay_t *relay)
{
    return bind_private(router, tls_relay_open_inbound(relay));
}

zsock_t *peer_socket_dealer(size_t place)
{
    zsock_t *socket = peer_socket_new(ZMQ_DEALER);
    if (!socket) {
        return NULL;
    }
    peer_socket_place(socket, place);
    /* Each forwarded keepalive is a frame, and a full queue drops heartbeats too. Large frames are bounded by their
     * senders' windows, and by the replacement of a stalled connection. */
    set_int(socket, ZMQ_SNDHWM, LIMIT_PEER_SEND_QUEUE);
    set_int(socket, ZMQ_IMMEDIATE, 1); /* nothing is queued for a connection that is not there */
    set_int(socket, ZMQ_RECONNECT_IVL, RECONNECT_MS);
    set_int(socket, ZMQ_RECONNECT_IVL_MAX, RECONNECT_MAX_MS);
    set_int(socket, ZMQ_TCP_MAXRT, UNANSWERED_MS);
    return socket;
}

static void give_back(void *data, void *hint)
{
    (void)data;
    bytes_t *bytes = hint;
    bytes_unref(&bytes);
}

bool peer_socket_send(zsock_t *socket, const bytes_t *bytes, int flags)
{
    slice_t content = bytes_slice(bytes);
    zmq_msg_t part;
    int rc = zmq_msg_init_data(&part, (uint8_t *)(uintptr_t)content.data, content.len, give_back,
                               bytes_ref(bytes));
    assert(rc == 0);
    rc = zmq_msg_send(&part, zsock_resolve(socket), flags | ZMQ_DONTWAIT);
    if (rc < 0) {
        zmq_msg_close(&part);
    }
    return rc >= 0;
}

bytes_t *peer_socket_receive(zsock_t *socket, bool *more)
{
    zmq_msg_t part;
    zmq_msg_init(&part);
    bytes_t *bytes = NULL;
    *more = false;
    if (zmq_msg_recv(&part, zsock_resolve(socket), ZMQ_DONTWAIT) >= 0) {
        bytes = bytes_new(zmq_msg_data(&part), zmq_msg_size(&part));
        *more = zmq_msg_more(&part);
    }
    zmq_msg_close(&part);
    return bytes;
}
