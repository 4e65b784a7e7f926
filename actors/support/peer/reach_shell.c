#include "actors/support/peer/reach_shell.h"

#include <errno.h>
#include <netdb.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "net/connect_shell.h"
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

static char *parse_address(const url_t *url, const char *address, reach_address_t *target)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICHOST};
    struct addrinfo *found = NULL;
    int rc = getaddrinfo(address, url->port, &hints, &found);
    if (rc) {
        return xasprintf("%s cannot be resolved: %s", url->host, gai_strerror(rc));
    }
    memcpy(&target->address, found->ai_addr, found->ai_addrlen);
    target->len = found->ai_addrlen;
    freeaddrinfo(found);
    return NULL;
}

static char *resolve_url(const reach_t *item, reach_address_t *target)
{
    urls_t urls = {0};
    char *why = urls_parse_each(&urls, &item->url, 1);
    if (!why && url_is_encrypted(&urls.items[0]) && url_is_unix(&urls.items[0])) {
        why = xstrdup("only http, https and unix URLs are supported");
    }
    if (!why) {
        const url_t *url = &urls.items[0];
        why = url_is_unix(url) ? resolve_unix(url->host, target)
                               : parse_address(url, item->address, target);
    }
    urls_deinit(&urls);
    return why;
}

/* Starts a connection and returns its socket. On failure, returns a negative number and sets *why. */
static int start_connect(const reach_address_t *target, char **why)
{
    int fd = connect_begin((const struct sockaddr *)&target->address, target->len);
    *why = fd < 0 ? xstrdup(strerror(errno)) : NULL;
    return fd;
}

static void finish_connect(reach_t *item, struct pollfd *polled)
{
    int error = connect_finish(polled->fd);
    item->why = error ? xstrdup(strerror(error)) : NULL;
    close(polled->fd);
    polled->fd = -1; /* poll() ignores it */
}

void reach_try(reach_t *items, size_t count, uint64_t timeout_us)
{
    uint64_t end_us = clock_monotonic_us() + timeout_us;
    struct pollfd *polled = xcalloc(count + 1, sizeof *polled);
    size_t open = 0;
    for (size_t i = 0; i < count; i++) {
        reach_address_t target = {0};
        polled[i].fd = -1;
        items[i].why = resolve_url(&items[i], &target);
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
