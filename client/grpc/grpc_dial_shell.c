#include "client/grpc/grpc_dial_shell.h"

#include <errno.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/time/clock_shell.h"
#include "net/connect_shell.h"

enum { PATIENCE_US = 100000 }; /* how long a lookup may take before the last answer is used */

void grpc_dial_init(grpc_dial_t *self)
{
    *self = (grpc_dial_t){.fd = -1};
}

void grpc_dial_close(grpc_dial_t *self)
{
    if (self->fd >= 0) {
        close(self->fd);
    }
    name_answer_deinit(&self->addresses);
    grpc_dial_init(self);
}

/* 0, GRPC_DIAL_PENDING, or -errno. */
static int try_address(grpc_dial_t *self, const struct sockaddr *address, socklen_t size)
{
    if (self->fd >= 0) {
        close(self->fd);
    }
    self->fd = connect_begin(address, size);
    if (self->fd < 0) {
        self->fd = -1;
        return -errno;
    }
    return address->sa_family == AF_UNIX ? 0 : GRPC_DIAL_PENDING;
}

static int failed(int error, const char **reason_p)
{
    *reason_p = strerror(error);
    return error == ECONNREFUSED || error == ENOENT ? GRPC_DIAL_REFUSED : GRPC_DIAL_FAILED;
}

/* Goes on to the next address of a name until one connects or is about to. */
static int try_next(grpc_dial_t *self, int error, const char **reason_p)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICHOST};
    while (self->next < self->addresses.count) {
        struct addrinfo *address = NULL;
        int rc = getaddrinfo(self->addresses.items[self->next++], self->endpoint->port, &hints,
                             &address);
        if (rc != 0) {
            *reason_p = gai_strerror(rc);
            return GRPC_DIAL_FAILED;
        }
        rc = try_address(self, address->ai_addr, address->ai_addrlen);
        freeaddrinfo(address);
        if (rc >= 0) {
            return rc;
        }
        error = -rc;
    }
    return failed(error, reason_p);
}

static int start_unix(grpc_dial_t *self, const char *path, const char **reason_p)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    size_t size = strlen(path);
    if (size >= sizeof address.sun_path) {
        *reason_p = "the path of the unix socket is too long";
        return GRPC_DIAL_HOPELESS;
    }
    memcpy(address.sun_path, path, size + 1);
    int rc = try_address(self, (const struct sockaddr *)&address, sizeof address);
    return rc < 0 ? failed(-rc, reason_p) : rc;
}

/* By the lengths of its labels (RFC 1035, section 2.3.4). Others may appear in the DNS when their machine starts. */
static bool can_be_host(const char *host)
{
    const char *label = host;
    do {
        size_t len = strcspn(label, ".");
        if (len == 0 || len > 63) {
            return false;
        }
        label += len + (label[len] == '.');
    } while (*label);
    return true;
}

static int look_up_failed(int rc, const char *host, const char **reason_p)
{
    *reason_p = rc == EAI_NONAME ? "no such host" : gai_strerror(rc);
    if (rc != EAI_NONAME) {
        return GRPC_DIAL_FAILED;
    }
    return can_be_host(host) ? GRPC_DIAL_REFUSED : GRPC_DIAL_HOPELESS;
}

static int look_up(grpc_dial_t *self, const char **reason_p)
{
    name_answer_t *found = &self->addresses;
    name_answer_deinit(found);
    *found = name_cache_addresses(self->endpoint->host, self->started_us);
    bool uses_last = found->count > 0 && clock_monotonic_us() >= self->started_us + PATIENCE_US;
    self->check_us = found->is_pending && !uses_last ? found->check_us : 0;
    if (self->check_us) {
        return GRPC_DIAL_PENDING;
    }
    return found->count > 0 ? try_next(self, ENOENT, reason_p)
                            : look_up_failed(found->status, self->endpoint->host, reason_p);
}

int grpc_dial_start(grpc_dial_t *self, const grpc_endpoint_t *endpoint, const char **reason_p)
{
    if (endpoint->unix_socket) {
        return start_unix(self, endpoint->path, reason_p);
    }
    self->endpoint = endpoint;
    self->started_us = clock_monotonic_us();
    return look_up(self, reason_p);
}

int grpc_dial_continue(grpc_dial_t *self, const char **reason_p)
{
    if (self->check_us) {
        return look_up(self, reason_p);
    }
    int error = connect_finish(self->fd);
    return error == 0 ? 0 : try_next(self, error, reason_p);
}
