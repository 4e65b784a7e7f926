#include "cli/service/bridge/bridge_port.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/containers/hash.h"
#include "base/time/clock_shell.h"
#include "base/time/deadline.h"
#include "cli/service/bridge/bridge_socket.h"

enum {
    PROBE_US = 30000000, /* Gunicorn gives its own children as long to start */
    /* Bounds the rate of connections. It also lets the owner notice the program's exit before its closed port. */
    RECONNECT_US = 500000,
    RETRY_US = 40000, /* after a failed handshake */
};

/* A port looks free until its program has started. The reservation is an abstract Unix socket, which belongs to the
 * network namespace as the port does, and disappears with its process. Returns false only if another process has it,
 * because a sandbox may forbid such sockets. */
static bool reserve(bridge_port_t *self, const char *host)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    (void)snprintf(address.sun_path + 1, sizeof address.sun_path - 1, "quoralctl/%s/%u", host,
                   self->address.port);
    size_t len = offsetof(struct sockaddr_un, sun_path) + 1 + strlen(address.sun_path + 1);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return true;
    }
    self->reservations[self->reservations_n++] = fd;
    return bind(fd, (struct sockaddr *)&address, (socklen_t)len) == 0 || errno != EADDRINUSE;
}

/* The directory's inode identifies a file however its path is spelled, and in whichever mount namespace. */
static bool reserve_path(bridge_port_t *self)
{
    const char *path = self->address.path;
    const char *slash = strrchr(path, '/');
    const char *file = slash ? slash + 1 : path;
    char text[sizeof self->address.path + 1];
    (void)snprintf(text, sizeof text, "%.*s.", (int)(file - path), path);
    struct stat directory = {0};
    if (path[0] == '@' || stat(text, &directory) != 0) {
        file = path;
    }
    char name[3 * sizeof "ffffffffffffffff"];
    (void)snprintf(name, sizeof name, "%jx/%jx/%" PRIx64, (uintmax_t)directory.st_dev,
                   (uintmax_t)directory.st_ino, hash_slice_stable(slice_str(file)));
    return reserve(self, name);
}

static const char *reserve_address(bridge_port_t *self)
{
    if (self->address.path[0]) {
        return reserve_path(self) ? NULL
                                  : "another service run uses that path; give each program its own";
    }
    bool is_reserved = strcmp(self->address.host, "localhost") == 0
                           ? reserve(self, "127.0.0.1") && reserve(self, "::1")
                           : reserve(self, self->address.host);
    return is_reserved ? NULL : "another service run uses that port; give each program its own";
}

const char *bridge_port_init(bridge_port_t *self, const bridge_address_t *address, bool is_zeromq)
{
    *self = (bridge_port_t){.address = *address, .is_zeromq = is_zeromq};
    const char *reserved = reserve_address(self);
    const char *used = bridge_socket_check_unused(address);
    return used ? used : reserved;
}

static void end_probe(bridge_port_t *self)
{
    if (self->probe_end_us) {
        bridge_link_deinit(&self->probe);
        self->probe_end_us = 0;
    }
}

void bridge_port_release(bridge_port_t *self)
{
    self->is_released = true;
    while (self->reservations_n > 0) {
        close(self->reservations[--self->reservations_n]);
    }
}

void bridge_port_close(bridge_port_t *self)
{
    bridge_port_release(self);
    end_probe(self);
}

void bridge_port_doubt(bridge_port_t *self)
{
    self->is_ready = false;
    if (self->probe_end_us == DEADLINE_NONE) {
        end_probe(self);
    }
}

/* Gunicorn listens before it imports the application, so a connection proves little. The first one is half-closed, and
 * the server shows that it reads by closing its side. Unlike a request, this runs none of the program's handlers. */
static void start_probe(bridge_port_t *self, int fd)
{
    bridge_link_init(&self->probe, fd, self->is_zeromq);
    self->probe_end_us = clock_monotonic_us() + PROBE_US;
    if (self->is_zeromq) {
        /* Heartbeats can have a short timeout, and go-zeromq accepts no other connection during a handshake. */
        (void)fcntl(fd, F_SETOWN, getpid());
        (void)fcntl(fd, F_SETFL, O_NONBLOCK | O_ASYNC);
        self->probe.req.waits_for_type = self->was_closed;
        bridge_link_send(&self->probe);
    } else {
        bridge_link_half_close(&self->probe);
    }
}

static bridge_link_handshake_t continue_probe(bridge_port_t *self)
{
    bool is_over = clock_monotonic_us() >= self->probe_end_us;
    if (!self->is_zeromq) {
        return is_over || poll(&(struct pollfd){.fd = self->probe.fd, .events = POLLIN}, 1, 0) > 0
                   ? BRIDGE_LINK_READY
                   : BRIDGE_LINK_PENDING;
    }
    bridge_link_handshake_t result = bridge_link_handshake(&self->probe);
    self->is_router = self->probe.req.is_router;
    self->was_closed = result == BRIDGE_LINK_CLOSED && self->probe.req.phase == ZMTP_REQ_METADATA;
    self->was_silent = result == BRIDGE_LINK_PENDING && is_over;
    self->unsupported = result == BRIDGE_LINK_UNSUPPORTED ? self->probe.req.error : NULL;
    return self->was_silent ? BRIDGE_LINK_CLOSED : result;
}

static void advance_probe(bridge_port_t *self)
{
    bridge_link_handshake_t result = continue_probe(self);
    if (result == BRIDGE_LINK_PENDING) {
        return;
    }
    self->is_ready = result == BRIDGE_LINK_READY;
    if (self->is_ready && self->is_zeromq) {
        self->probe_end_us = DEADLINE_NONE;
        return;
    }
    end_probe(self);
    /* A closed probe raises SIGIO, which would otherwise start the next one at once. */
    self->reconnect_us = self->is_zeromq ? clock_monotonic_us() + RETRY_US : 0;
}

bool bridge_port_check(bridge_port_t *self)
{
    if (self->probe_end_us && self->probe_end_us != DEADLINE_NONE) {
        advance_probe(self);
    }
    /* The end of a connection proves nothing, so the server stays ready unless the next one fails. */
    if (self->probe_end_us == DEADLINE_NONE && !bridge_link_keep_alive(&self->probe)) {
        end_probe(self);
        self->reconnect_us = clock_monotonic_us() + RECONNECT_US;
    }
    if (self->probe_end_us || self->unsupported || self->is_released ||
        clock_monotonic_us() < self->reconnect_us) {
        return self->is_ready;
    }
    int fd = bridge_socket_connect_to(&self->address);
    /* A full accept queue or a lack of descriptors is overload, which must not make every worker unready. */
    self->is_ready = self->is_ready && (fd >= 0 || errno != ECONNREFUSED);
    if (fd >= 0 && self->is_ready && !self->is_zeromq) {
        close(fd);
    } else if (fd >= 0) {
        start_probe(self, fd);
        advance_probe(self); /* input that came before O_ASYNC has raised no signal */
    }
    return self->is_ready;
}
