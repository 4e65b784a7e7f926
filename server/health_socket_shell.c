#include "server/health_socket_shell.h"

#include <errno.h>
#include <inttypes.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/xalloc.h"

enum {
    BACKLOG = 8,
    ANSWER_S = 4, /* the engine gives a check five seconds */
    ANSWER_BYTES = 4096,
};

/* No file, since there may be no place for one. Containers that share the network of their machine share such names,
 * too: each has mounts of its own, whose number makes its name unique. */
static char *find_name(struct sockaddr_un *name, socklen_t *size)
{
    const char *begin = getenv("HEALTH_SOCKET");
    struct stat mounts;
    if (!begin || !*begin) {
        return xstrdup("HEALTH_SOCKET is not set: this is for the health check of a container");
    }
    if (stat("/proc/self/ns/mnt", &mounts) != 0) {
        return xasprintf("/proc/self/ns/mnt: %s", strerror(errno));
    }
    *name = (struct sockaddr_un){.sun_family = AF_UNIX};
    int len = snprintf(name->sun_path + 1, sizeof name->sun_path - 1, "%s-%ju", begin,
                       (uintmax_t)mounts.st_ino);
    if (len >= (int)sizeof name->sun_path - 1) {
        return xstrdup("HEALTH_SOCKET is too long for the name of a socket");
    }
    *size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + (size_t)len);
    return NULL;
}

static int fail(int fd, char **error_p, const char *what)
{
    *error_p = xasprintf("%s: %s", what, strerror(errno));
    if (fd >= 0) {
        close(fd);
    }
    return -1;
}

int health_socket_listen(char **error_p)
{
    struct sockaddr_un name;
    socklen_t size = 0;
    *error_p = NULL;
    if (!getenv("HEALTH_SOCKET")) {
        return -1;
    }
    *error_p = find_name(&name, &size);
    if (*error_p) {
        return -1;
    }
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0 || bind(fd, (const struct sockaddr *)&name, size) != 0 || listen(fd, BACKLOG) != 0) {
        return fail(fd, error_p, "the socket for health checks");
    }
    return fd;
}

/* Until the member closes: that is the end of its answer. */
static char *ask(char answer[static ANSWER_BYTES])
{
    static const char question[] =
        "GET /health HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    static const char silent[] = "the member does not answer";
    const struct timeval patience = {.tv_sec = ANSWER_S};
    struct sockaddr_un name;
    socklen_t size = 0;
    char *error = find_name(&name, &size);
    if (error) {
        return error;
    }
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    /* Of a member that hangs, only the first checks get a connection: the others wait for that. */
    if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience) != 0 ||
        setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &patience, sizeof patience) != 0 ||
        connect(fd, (const struct sockaddr *)&name, size) != 0 ||
        send(fd, question, sizeof question - 1, MSG_NOSIGNAL) != sizeof question - 1) {
        (void)fail(fd, &error, errno == EAGAIN ? silent : "no member serves in this container");
        return error;
    }
    size_t len = 0;
    ssize_t got = 0;
    while (len < ANSWER_BYTES - 1 &&
           (got = recv(fd, answer + len, ANSWER_BYTES - 1 - len, 0)) > 0) {
        len += (size_t)got;
    }
    answer[len] = '\0';
    if (got < 0) {
        (void)fail(fd, &error, silent);
        return error;
    }
    close(fd);
    return NULL;
}

int health_socket_ask(FILE *out)
{
    static const char fine[] = "HTTP/1.1 200 ";
    char answer[ANSWER_BYTES];
    char *error = ask(answer);
    if (error) {
        fprintf(out, "%s\n", error);
        free(error);
        return EXIT_FAILURE;
    }
    const char *body = strstr(answer, "\r\n\r\n");
    fprintf(out, "%s\n", body ? body + 4 : answer);
    return strncmp(answer, fine, sizeof fine - 1) == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
