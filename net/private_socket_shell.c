#include "net/private_socket_shell.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <pthread.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/threads/thread_shell.h"
#include "base/time/clock_shell.h"

#define PREFIX "quoral-private-"

/* Other processes can fill the backlog, although libzmq drains it as fast as it can refuse them. A blocking connect()
 * gets the next free slot, whereas a non-blocking one would keep failing. The limit protects the caller's loop. */
enum { BACKLOG_WAIT_US = 20000 };

/* Every name fills its array, except for the terminator. The address has the NUL byte in front instead. */
enum { ADDRESS_BYTES = offsetof(struct sockaddr_un, sun_path) + PRIVATE_SOCKET_NAME_BYTES };
_Static_assert(sizeof PREFIX + 32 == PRIVATE_SOCKET_NAME_BYTES, "the prefix and 32 hex digits");

/* How the ends of a connection are authenticated. check_kernel() sets the flags and the token once. */
static struct {
    pthread_once_t once;
    bool has_peer_ids, has_token;
    uint64_t token[2];
    pthread_mutex_t
        lock; /* held from connect() until the token is sent, so that its reader never waits for a client */
} auth = {.once = PTHREAD_ONCE_INIT, .lock = PTHREAD_MUTEX_INITIALIZER};

static bool has_own_peer_id(int fd)
{
    struct ucred peer = {0};
    socklen_t len = sizeof peer;
    return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &len) == 0 && peer.pid == getpid();
}

/* Runs on a thread of its own, because a thread id equals the process id on the main thread. */
static void *check_kernel(void *unused)
{
    int pair[2];
    int lone = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (lone >= 0 && socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) == 0) {
        auth.has_peer_ids = has_own_peer_id(pair[0]) && !has_own_peer_id(lone);
        close(pair[0]);
        close(pair[1]);
    }
    if (lone >= 0) {
        close(lone);
        auth.has_token =
            !auth.has_peer_ids && getrandom(auth.token, sizeof auth.token, 0) == sizeof auth.token;
    }
    return unused;
}

static void run_check(void)
{
    pthread_join(thread_start("socket-check", check_kernel, NULL), NULL);
}

bool private_socket_has_peer_ids(void)
{
    pthread_once(&auth.once, run_check);
    return auth.has_peer_ids;
}

static struct sockaddr_un address_of(const private_socket_t *self)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    memcpy(address.sun_path + 1, self->name, sizeof self->name - 1);
    return address;
}

static bool name_starts_with(int fd, const char *prefix)
{
    struct sockaddr_un address = {0};
    socklen_t len = sizeof address;
    return getsockname(fd, (struct sockaddr *)&address, &len) == 0 && len == ADDRESS_BYTES &&
           address.sun_family == AF_UNIX && address.sun_path[0] == '\0' &&
           strncmp(address.sun_path + 1, prefix, strlen(prefix)) == 0;
}

/* Closes the socket, keeps errno, and returns -1. */
static int discard(int fd)
{
    int error = errno;
    close(fd);
    errno = error;
    return -1;
}

static int open_listener(const struct sockaddr_un *address)
{
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return -1;
    }
    if (!private_socket_has_peer_ids() && !auth.has_token) {
        errno = ENOTSUP;
        return discard(fd);
    }
    if (bind(fd, (const struct sockaddr *)address, ADDRESS_BYTES) < 0 ||
        listen(fd, SOMAXCONN) < 0) {
        return discard(fd);
    }
    return fd;
}

bool private_socket_listen(private_socket_t *self)
{
    /* Early in boot there may be no random bytes. The name is no secret, and the time keeps it unique then. */
    uint64_t random = 0;
    (void)!getrandom(&random, sizeof random, GRND_NONBLOCK);
    snprintf(self->name, sizeof self->name, PREFIX "%016" PRIx64 "%016" PRIx64, random,
             clock_monotonic_us());
    struct sockaddr_un address = address_of(self);
    self->fd = open_listener(&address);
    return self->fd >= 0;
}

bool private_socket_is_open(const private_socket_t *self)
{
    return name_starts_with(self->fd, self->name);
}

static bool connect_to_own(const private_socket_t *self, int fd)
{
    struct sockaddr_un address = address_of(self);
    if (connect(fd, (const struct sockaddr *)&address, ADDRESS_BYTES) < 0) {
        return false;
    }
    /* If our listener is still open, no other process can have had its name during connect(). */
    if (!(private_socket_has_peer_ids() ? has_own_peer_id(fd) : private_socket_is_open(self))) {
        errno = EACCES;
        return false;
    }
    return true;
}

static bool connect_with_token(const private_socket_t *self, int fd)
{
    pthread_mutex_lock(&auth.lock);
    bool is_sent = connect_to_own(self, fd) &&
                   send(fd, auth.token, sizeof auth.token, MSG_NOSIGNAL) == sizeof auth.token;
    pthread_mutex_unlock(&auth.lock);
    return is_sent;
}

static bool receive_token(int fd)
{
    uint64_t token[2] = {0};
    pthread_mutex_lock(&auth.lock);
    bool is_complete = recv(fd, token, sizeof token, MSG_DONTWAIT) == sizeof token;
    pthread_mutex_unlock(&auth.lock);
    return is_complete && ((token[0] ^ auth.token[0]) | (token[1] ^ auth.token[1])) == 0;
}

int private_socket_connect(const private_socket_t *self)
{
    const struct timeval wait = {.tv_usec = BACKLOG_WAIT_US};
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return -1;
    }
    if (setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &wait, sizeof wait) < 0 ||
        !(private_socket_has_peer_ids() ? connect_to_own(self, fd)
                                        : connect_with_token(self, fd)) ||
        fcntl(fd, F_SETFL, O_NONBLOCK) < 0) {
        return discard(fd);
    }
    return fd;
}

bool private_socket_is_listener(int fd)
{
    return name_starts_with(fd, PREFIX);
}

bool private_socket_is_from_self(int fd)
{
    return private_socket_has_peer_ids() ? has_own_peer_id(fd)
                                         : auth.has_token && receive_token(fd);
}
