#include "client/native/connection/client_lookup_shell.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "client/native/client_thread_shell.h"

/* Limits the lookup threads of the whole process, so that retries cannot pile them up while DNS is slow. */
enum { THREADS_MAX = 64 };
static atomic_int threads;

struct client_lookup {
    int fd;
    pthread_mutex_t lock;
    bool is_released; /* the thread or the owner has let go; the other frees the lookup */
    struct addrinfo *addresses;
    char *host;
    char *port;
};

static struct addrinfo *resolve(const char *host, const char *port, int flags)
{
    struct addrinfo hints = {
        .ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV | flags};
    struct addrinfo *addresses = NULL;
    return getaddrinfo(host, port, &hints, &addresses) == 0 ? addresses : NULL;
}

static void release(client_lookup_t *self)
{
    pthread_mutex_lock(&self->lock);
    bool is_last = self->is_released;
    self->is_released = true;
    pthread_mutex_unlock(&self->lock);
    if (is_last) {
        if (self->addresses) {
            freeaddrinfo(self->addresses);
        }
        pthread_mutex_destroy(&self->lock);
        close(self->fd);
        free(self->host);
        free(self->port);
        free(self);
    }
}

static void *run(void *arg)
{
    client_lookup_t *self = arg;
    struct addrinfo *addresses = resolve(self->host, self->port, 0);
    pthread_mutex_lock(&self->lock);
    self->addresses = addresses;
    (void)eventfd_write(self->fd, 1); /* the only write, so it cannot overflow */
    pthread_mutex_unlock(&self->lock);
    release(self);
    atomic_fetch_sub(&threads, 1);
    return NULL;
}

/* A forked child has none of its parent's lookup threads, so nothing would release their slots. */
static void reset_threads(void)
{
    threads = 0;
}

static void watch_forks(void)
{
    pthread_atfork(NULL, NULL, reset_threads);
}

static int start_thread(client_lookup_t *self)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, watch_forks);
    pthread_t thread;
    int rc = atomic_fetch_add(&threads, 1) < THREADS_MAX ? client_thread_start(&thread, run, self)
                                                         : EAGAIN;
    if (rc) {
        atomic_fetch_sub(&threads, 1);
        return rc;
    }
    return pthread_detach(thread);
}

client_lookup_t *client_lookup_new(const char *host, const char *port,
                                   struct addrinfo **addresses_p)
{
    *addresses_p = resolve(host, port, AI_NUMERICHOST);
    int fd = *addresses_p ? -1 : eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    if (fd < 0) {
        return NULL;
    }
    client_lookup_t *self = xcalloc(1, sizeof *self);
    self->fd = fd;
    self->host = xstrdup(host);
    self->port = xstrdup(port);
    pthread_mutex_init(&self->lock, NULL);
    if (start_thread(self)) {
        self->is_released = true;
        release(self);
        return NULL;
    }
    return self;
}

client_lookup_t *client_lookup_url(const char *url, struct addrinfo **addresses_p)
{
    const char *text = url + strlen("tcp://");
    const char *colon = strrchr(text, ':');
    size_t len = (size_t)(colon - text);
    bool is_bracketed = len >= 2 && text[0] == '[' && text[len - 1] == ']';
    char *host = is_bracketed ? xstrndup(text + 1, len - 2) : xstrndup(text, len);
    client_lookup_t *lookup = client_lookup_new(host, colon + 1, addresses_p);
    free(host);
    return lookup;
}

bool client_lookup_is_done(const client_lookup_t *self)
{
    return poll(&(struct pollfd){.fd = self->fd, .events = POLLIN}, 1, 0) > 0;
}

/* IPv4 is preferred, because members listen on it far more often. */
char *client_lookup_to_url(struct addrinfo **addresses_p)
{
    const struct addrinfo *address = *addresses_p;
    if (!address) {
        return NULL;
    }
    while (address && address->ai_family != AF_INET) {
        address = address->ai_next;
    }
    address = address ? address : *addresses_p;
    char host[NI_MAXHOST];
    char port[NI_MAXSERV];
    char *url = NULL;
    if (getnameinfo(address->ai_addr, address->ai_addrlen, host, sizeof host, port, sizeof port,
                    NI_NUMERICHOST | NI_NUMERICSERV) == 0) {
        url = address->ai_family == AF_INET ? xasprintf("tcp://%s:%s", host, port)
                                            : xasprintf("tcp://[%s]:%s", host, port);
    }
    freeaddrinfo(*addresses_p);
    *addresses_p = NULL;
    return url;
}

int client_lookup_fd(const client_lookup_t *self)
{
    return self->fd;
}

struct addrinfo *client_lookup_take(client_lookup_t *self)
{
    pthread_mutex_lock(&self->lock);
    struct addrinfo *addresses = self->addresses;
    self->addresses = NULL;
    pthread_mutex_unlock(&self->lock);
    return addresses;
}

void client_lookup_destroy(client_lookup_t **self_p)
{
    if (*self_p) {
        release(*self_p);
        *self_p = NULL;
    }
}
