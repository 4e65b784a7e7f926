#include "client/native/connection/client_port_shell.h"

#include <poll.h>
#include <stdlib.h>
#include <zmq.h>

#include "base/xalloc.h"
#include "client/native/client_thread_shell.h"
#include "client/native/connection/client_lookup_shell.h"

enum { ID_BYTES_MAX = 255, CONNECT_TIMEOUT_MS = 5000 };

int client_port_open(client_port_probe_t *self, void *context, const char *url)
{
    *self = (client_port_probe_t){.socket = zmq_socket(context, ZMQ_STREAM)};
    if (!self->socket) {
        return -1;
    }
    const int zero = 0;
    const int one = 1;
    const int timeout_ms = CONNECT_TIMEOUT_MS;
    zmq_setsockopt(self->socket, ZMQ_LINGER, &zero, sizeof zero);
    zmq_setsockopt(self->socket, ZMQ_IPV6, &one, sizeof one);
    zmq_setsockopt(self->socket, ZMQ_CONNECT_TIMEOUT, &timeout_ms, sizeof timeout_ms);
    size_t size = sizeof self->fd;
    zmq_getsockopt(self->socket, ZMQ_FD, &self->fd, &size);
    client_port_begin(&self->port);
    return zmq_connect(self->socket, url);
}

void client_port_close(client_port_probe_t *self)
{
    if (self->socket) {
        zmq_close(self->socket);
    }
    client_port_deinit(&self->port);
    *self = (client_port_probe_t){0};
}

/* Each STREAM message is a connection id and data. The data is empty on connect and on disconnect. */
client_port_kind_t client_port_receive(client_port_probe_t *self)
{
    uint8_t id[ID_BYTES_MAX];
    client_port_kind_t kind = CLIENT_PORT_UNKNOWN;
    int id_size = 0;
    while (kind == CLIENT_PORT_UNKNOWN &&
           (id_size = zmq_recv(self->socket, id, sizeof id, ZMQ_DONTWAIT)) >= 0) {
        zmq_msg_t bytes;
        zmq_msg_init(&bytes);
        zmq_msg_recv(&bytes, self->socket, ZMQ_DONTWAIT); /* messages arrive atomically */
        if (self->is_connected || zmq_msg_size(&bytes) > 0) {
            kind = client_port_feed(&self->port, slice(zmq_msg_data(&bytes), zmq_msg_size(&bytes)));
        }
        self->is_connected = true;
        zmq_msg_close(&bytes);
        if (self->port.out.len > 0) {
            zmq_send(self->socket, id, (size_t)id_size, ZMQ_DONTWAIT | ZMQ_SNDMORE);
            zmq_send(self->socket, self->port.out.data, self->port.out.len, ZMQ_DONTWAIT);
            buf_clear(&self->port.out);
        }
    }
    return kind;
}

/* Returns the URL with a numeric host, which the caller frees, or NULL if there is none within the timeout. */
static char *resolve(const char *url, int timeout_ms)
{
    if (!client_lookup_is_needed(url)) {
        return xstrdup(url);
    }
    struct addrinfo *addresses = NULL;
    client_lookup_t *lookup = client_lookup_url(url, &addresses);
    if (lookup) {
        struct pollfd item = {.fd = client_lookup_fd(lookup), .events = POLLIN};
        (void)poll(&item, 1, timeout_ms);
        addresses = client_lookup_is_done(lookup) ? client_lookup_take(lookup) : NULL;
    }
    char *numeric = client_lookup_to_url(url, addresses, 0);
    client_lookup_destroy(&lookup);
    free(addresses);
    return numeric;
}

client_port_kind_t client_port_identify(const char *url, int timeout_ms)
{
    void *context = zmq_ctx_new();
    client_port_probe_t probe = {0};
    client_port_kind_t kind = CLIENT_PORT_UNKNOWN;
    uint64_t end_us = client_now_us() + (uint64_t)timeout_ms * 1000;
    char *numeric = resolve(url, timeout_ms);
    int left_ms = client_poll_ms(end_us, client_now_us());
    bool is_open = numeric && client_port_open(&probe, context, numeric) == 0;
    free(numeric);
    while (is_open && kind == CLIENT_PORT_UNKNOWN && left_ms > 0) {
        zmq_pollitem_t item = {.socket = probe.socket, .events = ZMQ_POLLIN};
        zmq_poll(&item, 1, left_ms);
        kind = client_port_receive(&probe);
        left_ms = client_poll_ms(end_us, client_now_us());
    }
    client_port_close(&probe);
    zmq_ctx_term(context);
    return kind;
}
