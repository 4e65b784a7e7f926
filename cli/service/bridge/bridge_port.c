#include "cli/service/bridge/bridge_port.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/time/clock_shell.h"
#include "cli/service/bridge/bridge_socket.h"

enum { PROBE_US = 30000000 }; /* Gunicorn gives its own children as long to start */

/* A port looks free until its program has started. The reservation is an abstract Unix socket, which belongs to the
 * network namespace as the port does, and disappears with its process. Returns false only if another process has it,
 * because a sandbox may forbid such sockets. */
static bool reserve(bridge_port_t *self, const char *host)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    (void)snprintf(address.sun_path + 1, sizeof address.sun_path - 1, "quoralctl/%s/%u", host,
                   self->target->port);
    size_t len = offsetof(struct sockaddr_un, sun_path) + 1 + strlen(address.sun_path + 1);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return true;
    }
    self->reservations[self->reservations_n++] = fd;
    return bind(fd, (struct sockaddr *)&address, (socklen_t)len) == 0 || errno != EADDRINUSE;
}

const char *bridge_port_init(bridge_port_t *self, const http_probe_target_t *target)
{
    *self = (bridge_port_t){.target = target};
    bool is_reserved = strcmp(target->host, "localhost") == 0
                           ? reserve(self, "127.0.0.1") && reserve(self, "::1")
                           : reserve(self, target->host);
    int fd = bridge_socket_connect(target->host, target->port);
    if (fd >= 0) {
        close(fd);
        return "another process already listens there, and would receive the requests";
    }
    return is_reserved ? NULL : "another service run uses that port; give each program its own";
}

void bridge_port_release(bridge_port_t *self)
{
    while (self->reservations_n > 0) {
        close(self->reservations[--self->reservations_n]);
    }
}

static void end_probe(bridge_port_t *self)
{
    if (self->probe_end_us) {
        close(self->probe_fd);
        self->probe_end_us = 0;
    }
}

void bridge_port_deinit(bridge_port_t *self)
{
    bridge_port_release(self);
    end_probe(self);
}

/* Gunicorn listens before it imports the application, so a connection proves little. The first one is half-closed, and
 * the server shows that it reads by closing its side. Unlike a request, this runs none of the program's handlers. */
bool bridge_port_check(bridge_port_t *self)
{
    bool has_probed = self->probe_end_us != 0;
    if (clock_monotonic_us() < self->probe_end_us &&
        poll(&(struct pollfd){.fd = self->probe_fd, .events = POLLIN}, 1, 0) <= 0) {
        return false;
    }
    end_probe(self);
    int fd = bridge_socket_connect(self->target->host, self->target->port);
    /* A full accept queue or a lack of descriptors is overload, which must not make every worker unready. */
    self->is_ready = (self->is_ready || has_probed) && (fd >= 0 || errno != ECONNREFUSED);
    if (fd >= 0 && self->is_ready) {
        close(fd);
    } else if (fd >= 0) {
        (void)shutdown(fd, SHUT_WR);
        self->probe_fd = fd;
        self->probe_end_us = clock_monotonic_us() + PROBE_US;
    }
    return self->is_ready;
}
