#include "net/listen_shell.h"

#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/xalloc.h"

enum { BACKLOG = 4096 /* the kernel caps it at somaxconn */ };

static int fail_with_errno(int fd, char **error)
{
    int saved = errno;
    *error = xstrdup(strerror(saved));
    if (fd >= 0) {
        close(fd);
    }
    errno = saved;
    return -1;
}

/* Removes a stale socket file, which is one that refuses connections. Any other file is left alone. */
static void remove_stale(const struct sockaddr_un *name)
{
    struct stat info;
    if (lstat(name->sun_path, &info) < 0 || !S_ISSOCK(info.st_mode)) {
        return;
    }
    int probe = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (probe < 0) {
        return;
    }
    if (connect(probe, (const struct sockaddr *)name, sizeof *name) < 0 && errno == ECONNREFUSED) {
        unlink(name->sun_path);
    }
    close(probe);
}

static int listen_unix(const url_t *url, char **error)
{
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    size_t len = strlen(url->host);
    if (len >= sizeof name.sun_path) {
        errno = ENAMETOOLONG;
        return fail_with_errno(-1, error);
    }
    memcpy(name.sun_path, url->host, len + 1);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return fail_with_errno(fd, error);
    }
    remove_stale(&name);
    if (bind(fd, (const struct sockaddr *)&name, sizeof name) < 0 || listen(fd, BACKLOG) < 0) {
        return fail_with_errno(fd, error);
    }
    return fd;
}

static int listen_tcp(const struct addrinfo *info, const url_t *url, bool reuse_port, char **error)
{
    int fd = socket(info->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return fail_with_errno(fd, error);
    }
    int on = 1;
    int only_v6 = !url_host_is_any(url->host);
    if (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) < 0 ||
        (reuse_port && setsockopt(fd, SOL_SOCKET, SO_REUSEPORT, &on, sizeof on) < 0) ||
        (info->ai_family == AF_INET6 &&
         setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &only_v6, sizeof only_v6) < 0)) {
        return fail_with_errno(fd, error);
    }
    if (bind(fd, info->ai_addr, info->ai_addrlen) < 0 || listen(fd, BACKLOG) < 0) {
        return fail_with_errno(fd, error);
    }
    return fd;
}

/* Listens on the first address of `host`, or on the wildcard address if `host` is NULL. */
static int listen_host(const char *host, int family, const url_t *url, bool reuse_port,
                       char **error)
{
    struct addrinfo hints = {
        .ai_family = family, .ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE | AI_NUMERICSERV};
    struct addrinfo *found = NULL;
    int rc = getaddrinfo(host, url->port, &hints, &found);
    if (rc != 0) {
        *error = xstrdup(gai_strerror(rc));
        errno = 0;
        return -1;
    }
    int fd = listen_tcp(found, url, reuse_port, error);
    int saved = errno;
    freeaddrinfo(found);
    errno = saved;
    return fd;
}

/* Listens on a dual-stack socket. It falls back to IPv4 only if the system lacks IPv6, not if the port is in use. */
static int listen_everywhere(const url_t *url, bool reuse_port, char **error)
{
    int fd = listen_host(NULL, AF_INET6, url, reuse_port, error);
    if (fd >= 0 || (errno != EAFNOSUPPORT && errno != EADDRNOTAVAIL)) {
        return fd;
    }
    free(*error);
    *error = NULL;
    return listen_host(NULL, AF_INET, url, reuse_port, error);
}

int listen_on(const url_t *url, bool reuse_port, char **error)
{
    *error = NULL;
    if (url_is_unix(url)) {
        return listen_unix(url, error);
    }
    if (url_host_is_any(url->host)) {
        return listen_everywhere(url, reuse_port, error);
    }
    bool is_localhost = strcmp(url->host, "localhost") == 0;
    return listen_host(url->host, is_localhost ? AF_INET : AF_UNSPEC, url, reuse_port, error);
}

/* Returns whether the URL at index `at` is served by the socket of another URL. A wildcard address covers the other
 * wildcard and specific addresses on its port, but only if both use TLS or neither does: a setting meant for 127.0.0.1
 * must not apply to all addresses. http and https on the same address share a socket. */
static bool is_covered(const urls_t *urls, size_t at)
{
    const url_t *url = &urls->items[at];
    for (size_t i = 0; i < urls->count; i++) {
        const url_t *other = &urls->items[i];
        bool has_same_encryption = url_is_encrypted(url) == url_is_encrypted(other);
        bool covers = has_same_encryption && !url_is_unix(other) && url_host_is_any(other->host) &&
                      (i < at || !url_host_is_any(url->host));
        if (i != at && covers && urls_collide(url, other)) {
            return true;
        }
        if (i < at && !has_same_encryption && urls_share_socket(url, other) &&
            !is_covered(urls, i)) {
            return true;
        }
    }
    return false;
}

char *listen_on_all(const urls_t *urls, bool reuse_port, listen_take_t take, void *context,
                    bool *is_taken_p)
{
    *is_taken_p = false;
    for (size_t i = 0; i < urls->count; i++) {
        const url_t *url = &urls->items[i];
        if (is_covered(urls, i)) {
            continue;
        }
        char *reason = NULL;
        int fd = listen_on(url, reuse_port, &reason);
        if (fd < 0) {
            *is_taken_p = errno == EADDRINUSE;
            char *error = xasprintf("cannot listen on %s: %s", url->text, reason);
            free(reason);
            return error;
        }
        char *error = take(context, url, fd);
        if (error) {
            return error;
        }
    }
    return NULL;
}
