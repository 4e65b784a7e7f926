#include "net/wait_reason_shell.h"

#include <errno.h>
#include <poll.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/threads/thread_shell.h"
#include "base/xalloc.h"

enum {
    SLOTS = 8,         /* members on one machine can have the same port at different addresses */
    TEXT_BYTES = 4096, /* a longer reason is cut off */
    ANSWER_MS = 1000,  /* a member answers from memory, unless it is suspended */
};

static struct {
    int fd, stop_fd;
    pthread_t thread;
    char *name;           /* NULL unless the socket is open */
    pthread_mutex_t lock; /* protects `text` */
    char text[TEXT_BYTES];
} published = {.lock = PTHREAD_MUTEX_INITIALIZER};

/* Returns a socket that is bound or connected to the slot, or -1. */
static int open_slot(const char *port, int slot, bool is_listener)
{
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    int len = snprintf(name.sun_path + 1, sizeof name.sun_path - 1, "quoral-waiting-%.16s-%d", port,
                       slot);
    socklen_t size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + (size_t)len);
    const struct sockaddr *address = (const struct sockaddr *)&name;
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd >= 0 && (is_listener ? bind(fd, address, size) != 0 || listen(fd, SOMAXCONN) != 0
                                : connect(fd, address, size) != 0)) {
        close(fd);
        return -1;
    }
    return fd;
}

/* ---- the member ---- */

static void answer(int fd)
{
    struct ucred peer;
    socklen_t len = sizeof peer;
    if (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &len) == 0 &&
        (peer.uid == 0 || peer.uid == geteuid())) {
        pthread_mutex_lock(&published.lock);
        (void)send(fd, published.text, strlen(published.text), MSG_NOSIGNAL | MSG_DONTWAIT);
        pthread_mutex_unlock(&published.lock);
    }
    close(fd);
}

static void *serve(void *unused)
{
    struct pollfd fds[] = {{.fd = published.stop_fd, .events = POLLIN},
                           {.fd = published.fd, .events = POLLIN}};
    while (poll(fds, 2, -1) < 0 || fds[0].revents == 0) {
        int fd = accept4(published.fd, NULL, NULL, SOCK_CLOEXEC);
        if (fd >= 0) {
            answer(fd);
        } else if (errno != EAGAIN && errno != ECONNABORTED) {
            (void)poll(fds, 1,
                       ANSWER_MS); /* without a free descriptor, the listener stays readable */
        }
    }
    return unused;
}

void wait_reason_open(const char *client_port, const char *name)
{
    published.stop_fd = eventfd(0, EFD_CLOEXEC);
    if (published.stop_fd < 0) {
        return;
    }
    for (int slot = 0; slot < SLOTS; slot++) {
        published.fd = open_slot(client_port, slot, true);
        if (published.fd >= 0) {
            published.name = xstrdup(name);
            (void)snprintf(published.text, sizeof published.text, "%s is starting", name);
            published.thread = thread_start("wait-reason", serve, NULL);
            return;
        }
    }
    close(published.stop_fd);
}

void wait_reason_set(const char *reason)
{
    if (published.name) {
        pthread_mutex_lock(&published.lock);
        (void)snprintf(published.text, sizeof published.text,
                       "%s is waiting to form or join a cluster: %s", published.name, reason);
        pthread_mutex_unlock(&published.lock);
    }
}

void wait_reason_close(void)
{
    if (published.name) {
        (void)eventfd_write(published.stop_fd, 1);
        pthread_join(published.thread, NULL);
        close(published.stop_fd);
        close(published.fd);
        free(published.name);
        published.name = NULL;
    }
}

/* ---- quoralctl ---- */

void wait_reason_query(const char *client_port, void (*take)(void *context, slice_t text),
                       void *context)
{
    for (int slot = 0; slot < SLOTS; slot++) {
        struct pollfd member = {.fd = open_slot(client_port, slot, false), .events = POLLIN};
        if (member.fd < 0) {
            continue;
        }
        char text[TEXT_BYTES];
        ssize_t len = poll(&member, 1, ANSWER_MS) == 1 ? read(member.fd, text, sizeof text) : 0;
        close(member.fd);
        if (len > 0) {
            take(context, slice(text, (size_t)len));
        }
    }
}
