#include "actors/support/peer/inbound_shell.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "actors/support/peer/peer_socket_shell.h"
#include "base/xalloc.h"

inbound_t *inbound_new(const curve_domain_t *curve, tls_relay_t *relay)
{
    inbound_t *self = xcalloc(1, sizeof *self);
    *self = (inbound_t){.router = peer_socket_router(curve), .curve = curve, .relay = relay};
    return self;
}

void inbound_destroy(inbound_t **self_p)
{
    inbound_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    zsock_destroy(&self->router);
    for (size_t i = 0; i < self->count; i++) {
        free(self->listeners[i].url);
        if (self->listeners[i].fd >= 0) {
            close(self->listeners[i].fd);
        }
    }
    free(self->listeners);
    free(self);
}

static const inbound_listener_t *add_listener(inbound_t *self, const char *url, int fd)
{
    self->listeners =
        xgrow(self->listeners, &self->capacity, self->count + 1, sizeof *self->listeners);
    self->listeners[self->count] = (inbound_listener_t){.url = xstrdup(url), .fd = fd};
    return &self->listeners[self->count++];
}

static char *bind_copy(inbound_t *self, const inbound_listener_t *listener)
{
    int fd = fcntl(listener->fd, F_DUPFD_CLOEXEC, 0);
    return fd < 0 ? xasprintf("cannot listen on %s: %s", listener->url, strerror(errno))
                  : peer_socket_bind(self->router, listener->url, fd);
}

char *inbound_listen(inbound_t *self, const char *url, int fd)
{
    const inbound_listener_t *listener = add_listener(self, url, self->curve ? fd : -1);
    return self->curve ? bind_copy(self, listener) : peer_socket_bind(self->router, url, fd);
}

char *inbound_listen_tls(inbound_t *self, const char *url, int fd, bool may_be_plain)
{
    char *error = self->is_relay_bound ? NULL : peer_socket_bind_relay(self->router, self->relay);
    self->is_relay_bound = true;
    if (error) {
        close(fd);
        return error;
    }
    add_listener(self, url, -1);
    tls_relay_listen(self->relay, fd, may_be_plain);
    return NULL;
}

/* The listeners stay open, so a member that connects meanwhile waits in the kernel's queue. */
char *inbound_reopen(inbound_t *self)
{
    char *error = NULL;
    zsock_destroy(&self->router);
    self->router = peer_socket_router(self->curve);
    for (size_t i = 0; i < self->count && !error; i++) {
        error = bind_copy(self, &self->listeners[i]);
    }
    return error;
}

bool inbound_receive(inbound_t *self, bytes_t **route_p, bytes_t **frame_p, size_t *bytes)
{
    bool more = false;
    *route_p = peer_socket_receive(self->router, &more);
    *frame_p = more ? peer_socket_receive(self->router, &more) : NULL;
    *bytes += bytes_len(*frame_p);
    while (more) {
        bytes_unref(frame_p);
        bytes_t *rest = peer_socket_receive(self->router, &more);
        bytes_unref(&rest);
    }
    return *route_p != NULL;
}

void inbound_reply(inbound_t *self, const bytes_t *route, const bytes_t *frame)
{
    if (peer_socket_send(self->router, route, ZMQ_SNDMORE)) {
        (void)peer_socket_send(self->router, frame, 0);
    }
}
