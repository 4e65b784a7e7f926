#include "server/listeners/port_handover_shell.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/text/host_port.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "server/options/options.h"

enum {
    SLOTS = LIMIT_MEMBERS, /* members can have the same client port on different addresses */
    REQUEST_BYTES = 128,   /* "http://[IPv6 address]:port" */
    NO_REPLY = -1,
};

struct port_handover {
    int fd;
};

typedef struct {
    struct sockaddr_un address;
    socklen_t len;
} socket_name_t;

static socket_name_t socket_name(long client_port, unsigned slot)
{
    socket_name_t name = {.address = {.sun_family = AF_UNIX}};
    int len = snprintf(name.address.sun_path + 1, sizeof name.address.sun_path - 1,
                       "quoral-derived-ports-%ld-%u", client_port, slot);
    name.len = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + (size_t)len);
    return name;
}

/* SO_PASSCRED also makes the kernel give a connecting socket a name, which the reply needs. Returns -1 on failure. */
static int open_socket(void)
{
    int on = 1;
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_PASSCRED, &on, sizeof on) != 0) {
        close(fd);
        return -1;
    }
    return fd;
}

/* ---- the member that holds the port ---- */

port_handover_t *port_handover_new(const url_t *client)
{
    int fd = open_socket();
    if (fd < 0) {
        return NULL;
    }
    for (unsigned slot = 0; slot < SLOTS; slot++) {
        socket_name_t name = socket_name(strtol(client->port, NULL, 10), slot);
        if (bind(fd, (const struct sockaddr *)&name.address, name.len) == 0) {
            port_handover_t *self = xmalloc(sizeof *self);
            self->fd = fd;
            return self;
        }
    }
    close(fd);
    return NULL;
}

void port_handover_destroy(port_handover_t **self_p)
{
    port_handover_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        close(self->fd);
        free(self);
    }
}

int port_handover_fd(const port_handover_t *self)
{
    return self->fd;
}

static bool is_permitted(struct msghdr *message)
{
    struct cmsghdr *header = CMSG_FIRSTHDR(message);
    if (!header || header->cmsg_level != SOL_SOCKET || header->cmsg_type != SCM_CREDENTIALS) {
        return false;
    }
    struct ucred sender;
    memcpy(&sender, CMSG_DATA(header), sizeof sender);
    return sender.uid == 0 || sender.uid == getuid();
}

void port_handover_serve(port_handover_t *self, port_handover_decide_t decide, void *context)
{
    char text[REQUEST_BYTES + 1] = "";
    struct sockaddr_un sender;
    /* The credentials fill this buffer, so the kernel discards any descriptors that a sender attaches. */
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(struct ucred))];
    struct iovec data = {.iov_base = text, .iov_len = REQUEST_BYTES};
    struct msghdr message = {.msg_name = &sender,
                             .msg_namelen = sizeof sender,
                             .msg_iov = &data,
                             .msg_iovlen = 1,
                             .msg_control = control,
                             .msg_controllen = sizeof control};
    if (recvmsg(self->fd, &message, 0) < 0) {
        return;
    }
    urls_t wanted = {0};
    char *error = urls_parse_each(&wanted, (const char *const[]){text}, 1);
    uint8_t answer = HANDOVER_NOT_HELD;
    if (!error) {
        answer = (uint8_t)decide(context, &wanted.items[0], is_permitted(&message));
    }
    (void)sendto(self->fd, &answer, 1, 0, (const struct sockaddr *)&sender, message.msg_namelen);
    free(error);
    urls_deinit(&wanted);
}

/* ---- the member that needs the port ---- */

/* Returns a handover_answer_t, or NO_REPLY. */
static int ask(const socket_name_t *name, const char *request, uint64_t deadline_us)
{
    int fd = open_socket();
    if (fd < 0) {
        return HANDOVER_NOT_HELD;
    }
    int answer = HANDOVER_NOT_HELD;
    if (connect(fd, (const struct sockaddr *)&name->address, name->len) == 0) {
        struct pollfd reply = {.fd = fd, .events = POLLIN};
        uint8_t byte = 0;
        bool has_reply = send(fd, request, strlen(request), 0) >= 0 &&
                         poll(&reply, 1, clock_poll_ms(deadline_us)) == 1 &&
                         recv(fd, &byte, 1, 0) == 1;
        answer = has_reply ? byte : NO_REPLY;
    }
    close(fd);
    return answer;
}

static char *explain(int answer, long client_port, long offset)
{
    const char *reason = answer == HANDOVER_IN_USE
                             ? "has ZeroMQ clients or is configured for ZeroMQ"
                         : answer == HANDOVER_OTHER_USER ? "runs as another user"
                                                         : "does not respond";
    bool is_request = offset == REQUEST_PORT_OFFSET;
    return xasprintf(
        "the member with client port %ld on this host uses port %ld as its default "
        "ZeroMQ %s port, and keeps it because it %s; restart that member with --%s set "
        "to another address or to none, or choose another port for this one",
        client_port, client_port + offset, is_request ? "request" : "publish", reason,
        flag_info(is_request ? FLAG_LISTEN_NATIVE : FLAG_LISTEN_PUBLISH)->name);
}

char *port_handover_request(const url_t *url)
{
    if (url_is_unix(url)) {
        return NULL;
    }
    char *request = host_port_join("http", url->host, url->port);
    char *refusal = NULL;
    uint64_t deadline_us = clock_monotonic_us() + LIMIT_PORT_HANDOVER_US;
    for (long offset = REQUEST_PORT_OFFSET; offset <= PUBLISH_PORT_OFFSET; offset++) {
        long client_port = strtol(url->port, NULL, 10) - offset;
        for (unsigned slot = 0; slot < SLOTS && !refusal; slot++) {
            socket_name_t name = socket_name(client_port, slot);
            int answer = ask(&name, request, deadline_us);
            if (answer != HANDOVER_NOT_HELD && answer != HANDOVER_RELEASED) {
                refusal = explain(answer, client_port, offset);
            }
        }
    }
    free(request);
    return refusal;
}
