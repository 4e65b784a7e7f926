#include "actors/peer/reach_shell.h"

#include <errno.h>
#include <netdb.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/clock_shell.h"
#include "base/xalloc.h"
#include "net/urls.h"

typedef struct {
    struct sockaddr_storage address;
    socklen_t len;
} reach_address_t;

static char *resolve_unix(const char *path, reach_address_t *target)
{
    struct sockaddr_un *address = (struct sockaddr_un *)&target->address;
    if (strlen(path) >= sizeof address->sun_path) {
        return xstrdup(strerror(ENAMETOOLONG));
    }
    address->sun_family = AF_UNIX;
    memcpy(address->sun_path, path, strlen(path) + 1);
    target->len = sizeof *address;
    return NULL;
}

static bool has_ipv6_address(const char *host)
{
    struct addrinfo *found = NULL;
    if (getaddrinfo(host, NULL, &(struct addrinfo){.ai_family = AF_INET6}, &found) != 0) {
        return false;
    }
    freeaddrinfo(found);
    return true;
}

/* Resolves the host in the address family that ZeroMQ uses; see endpoint_names_are_ipv6. */
static char *resolve_host(const url_t *url, bool names_are_ipv6, reach_address_t *target)
{
    bool is_ipv6 = names_are_ipv6 || strchr(url->host, ':') != NULL;
    const struct addrinfo hints = {.ai_family = is_ipv6 ? AF_INET6 : AF_INET,
                                   .ai_socktype = SOCK_STREAM,
                                   .ai_flags = is_ipv6 ? AI_V4MAPPED : 0};
    struct addrinfo *found = NULL;
    int rc = getaddrinfo(url->host, url->port, &hints, &found);
    if (rc && rc != EAI_AGAIN && !is_ipv6 && has_ipv6_address(url->host)) {
        return xasprintf("%s has only IPv6 addresses, which are used only if every host in "
                         "--listen-peer-urls is IPv6, such as [::]",
                         url->host);
    }
    if (rc) {
        return xasprintf("%s cannot be resolved: %s", url->host, gai_strerror(rc));
    }
    memcpy(&target->address, found->ai_addr, found->ai_addrlen);
    target->len = found->ai_addrlen;
    freeaddrinfo(found);
    return NULL;
}

static char *resolve_url(const char *text, bool names_are_ipv6, reach_address_t *target)
{
    urls_t urls = {0};
    char *why = urls_parse_each(&urls, &text, 1);
    if (!why && url_is_encrypted(&urls.items[0]) && url_is_unix(&urls.items[0])) {
        why = xstrdup("only http, https and unix URLs are supported");
    }
    if (!why) {
        const url_t *url = &urls.items[0];
        why = url_is_unix(url) ? resolve_unix(url->host, target)
                               : resolve_host(url, names_are_ipv6, target);
    }
    urls_deinit(&urls);
    return why;
}

char *reach_resolve(const char *url, bool names_are_ipv6, char **address_p)
{
    reach_address_t target = {0};
    char *why = resolve_url(url, names_are_ipv6, &target);
    if (why) {
        return why;
    }
    char host[NI_MAXHOST];
    char port[NI_MAXSERV];
    int rc = getnameinfo((const struct sockaddr *)&target.address, target.len, host, sizeof host,
                         port, sizeof port, NI_NUMERICHOST | NI_NUMERICSERV);
    if (rc) {
        return xstrdup(gai_strerror(rc));
    }
    *address_p = xasprintf(strchr(host, ':') ? "http://[%s]:%s" : "http://%s:%s", host, port);
    return NULL;
}

/* Starts a connection and returns its socket. Returns -1 if the outcome is already known; *why is then set if it
 * failed. */
static int start_connect(const reach_address_t *target, char **why)
{
    int fd = socket(target->address.ss_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd >= 0 && connect(fd, (const struct sockaddr *)&target->address, target->len) == 0) {
        close(fd);
        return -1;
    }
    if (fd >= 0 && errno == EINPROGRESS) {
        return fd;
    }
    *why = xstrdup(strerror(errno));
    if (fd >= 0) {
        close(fd);
    }
    return -1;
}

static void finish_connect(reach_t *item, struct pollfd *polled)
{
    int error = 0;
    socklen_t len = sizeof error;
    (void)getsockopt(polled->fd, SOL_SOCKET, SO_ERROR, &error, &len);
    item->why = error ? xstrdup(strerror(error)) : NULL;
    close(polled->fd);
    polled->fd = -1; /* poll() ignores it */
}

void reach_try(reach_t *items, size_t count, bool names_are_ipv6, uint64_t timeout_us)
{
    uint64_t end_us = clock_monotonic_us() + timeout_us;
    struct pollfd *polled = xcalloc(count + 1, sizeof *polled);
    size_t open = 0;
    for (size_t i = 0; i < count; i++) {
        reach_address_t target = {0};
        polled[i].fd = -1;
        items[i].why = clock_poll_ms(end_us) > 0
                           ? resolve_url(items[i].url, names_are_ipv6, &target)
                           : xstrdup("timed out before this URL could be tried");
        if (!items[i].why) {
            polled[i] =
                (struct pollfd){.fd = start_connect(&target, &items[i].why), .events = POLLOUT};
            open += polled[i].fd >= 0;
        }
    }
    while (open > 0 && poll(polled, count, clock_poll_ms(end_us)) > 0) {
        for (size_t i = 0; i < count; i++) {
            if (polled[i].fd >= 0 && polled[i].revents) {
                finish_connect(&items[i], &polled[i]);
                open--;
            }
        }
    }
    for (size_t i = 0; i < count; i++) {
        if (polled[i].fd >= 0) {
            items[i].why = xstrdup("connection timed out");
            close(polled[i].fd);
        }
    }
    free(polled);
}
