#include "client/native/workers/client_outflow_shell.h"

#include <dirent.h>
#include <linux/tcp.h> /* the C library's struct tcp_info lacks the byte counters */
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/un.h>
#include <zmq.h>

#include "base/text/host_port.h"
#include "base/time/time_units.h"
#include "client/native/workers/quoral_worker_shell.h"

enum { ENDPOINT_BYTES = 256, LARGE_BYTES = 1 << 20 };

/* Returns 0 unless the socket is bound to a TCP port. */
static long bound_port(void *socket)
{
    char endpoint[ENDPOINT_BYTES];
    size_t size = sizeof endpoint;
    bool is_tcp = zmq_getsockopt(socket, ZMQ_LAST_ENDPOINT, endpoint, &size) == 0 &&
                  strncmp(endpoint, "tcp://", strlen("tcp://")) == 0;
    host_port_t parts;
    return is_tcp && host_port_split(slice_str(endpoint), &parts) ? parts.port_number : 0;
}

static bool has_local_port(int fd, long port)
{
    struct sockaddr_in6 address = {0}; /* an IPv4 address has its port at the same offset */
    socklen_t size = sizeof address;
    return getsockname(fd, (struct sockaddr *)&address, &size) == 0 &&
           ntohs(address.sin6_port) == port;
}

/* Adds a number to *progress that changes while connections of this local port deliver a backlog, and is 0 if none has
 * one. Returns false if there is no connection. libzmq does not list them, so this looks at all descriptors. */
static bool measure(long port, uint64_t *progress)
{
    DIR *directory = opendir("/proc/self/fd");
    if (!directory) {
        return false;
    }
    bool is_connected = false;
    for (const struct dirent *entry = readdir(directory); entry; entry = readdir(directory)) {
        int fd = entry->d_name[0] == '.' ? -1 : (int)strtol(entry->d_name, NULL, 10);
        struct tcp_info info = {0};
        socklen_t size = sizeof info;
        if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &size) == 0 &&
            info.tcpi_bytes_received > 0 && has_local_port(fd, port)) {
            bool has_backlog = info.tcpi_notsent_bytes > 0 || info.tcpi_retransmits > 0;
            *progress += has_backlog ? info.tcpi_bytes_acked : 0;
            is_connected = true;
        }
    }
    closedir(directory);
    return is_connected;
}

static bool has_local_path(int fd, const char *path)
{
    struct sockaddr_un address = {0};
    socklen_t size = sizeof address;
    if (getsockname(fd, (struct sockaddr *)&address, &size) != 0 || address.sun_family != AF_UNIX) {
        return false;
    }
    if (!address.sun_path[0]) { /* the abstract namespace */
        address.sun_path[0] = '@';
    }
    return strncmp(address.sun_path, path, sizeof address.sun_path) == 0;
}

bool client_outflow_has_callers(void *socket)
{
    char endpoint[ENDPOINT_BYTES] = "";
    size_t size = sizeof endpoint;
    DIR *directory = zmq_getsockopt(socket, ZMQ_LAST_ENDPOINT, endpoint, &size) == 0
                         ? opendir("/proc/self/fd")
                         : NULL;
    if (!directory) {
        return true;
    }
    long port = bound_port(socket);
    size_t found = 0;
    for (const struct dirent *entry = readdir(directory); entry; entry = readdir(directory)) {
        int fd = entry->d_name[0] == '.' ? -1 : (int)strtol(entry->d_name, NULL, 10);
        found += port ? has_local_port(fd, port) : has_local_path(fd, endpoint + strlen("ipc://"));
    }
    closedir(directory);
    return found != 1; /* the listener */
}

static uint64_t after_linger(uint64_t now_us)
{
    return now_us + (uint64_t)CLIENT_WORKER_LINGER_MS * US_PER_MS;
}

void client_outflow_note(client_outflow_t *self, size_t bytes, uint64_t now_us)
{
    if (bytes >= LARGE_BYTES) {
        self->give_up_us = after_linger(now_us);
    }
}

bool client_outflow_is_moving(client_outflow_t *self, void *socket, uint64_t now_us)
{
    long port = bound_port(socket);
    uint64_t found = 0;
    if (port == 0 || !measure(port, &found)) {
        return false;
    }
    if (found != self->progress) {
        self->progress = found;
        self->give_up_us = after_linger(now_us);
    }
    return now_us < self->give_up_us;
}
