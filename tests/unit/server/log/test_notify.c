/* What the service manager is told, over a socket with a path and over an abstract one. */
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "server/log/notify_shell.h"
#include "tests/support/test.h"

static void assert_told(const char *address)
{
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    size_t len = strlen(address);
    memcpy(name.sun_path, address, len);
    if (*address == '@') {
        name.sun_path[0] = '\0';
    }
    socklen_t size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + len);
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK, 0);
    assert_int_equal(bind(fd, (const struct sockaddr *)&name, size), 0);
    assert_null(notify_send(address, "READY=1"));
    char text[32] = {0};
    assert_int_equal(recv(fd, text, sizeof text - 1, 0), 7);
    assert_string_equal(text, "READY=1");
    close(fd);
}

/* One that ends with the test. */
static int listen_at(const char *path)
{
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    memcpy(name.sun_path, path, strlen(path));
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK, 0);
    assert_int_equal(bind(fd, (const struct sockaddr *)&name, sizeof name), 0);
    return fd;
}

TEST(a_long_status_ends_with_a_whole_character)
{
    char *path = xasprintf("/tmp/quoral-status-%d", (int)getpid());
    int fd = listen_at(path);
    char text[2000];
    char told[2000];
    for (size_t i = 0; i < sizeof text; i += 2) {
        memcpy(text + i, "ü", 2);
    }
    notify_status(path, slice(text + 1, 3)); /* begins with half of one */
    assert_int_equal(recv(fd, told, sizeof told, 0), 7);
    notify_status(path, slice_str("1"));
    assert_int_equal(recv(fd, told, sizeof told, 0), 8);
    text[1] = 'x';
    notify_status(path, slice(text + 1, sizeof text - 1));
    assert_int_equal(recv(fd, told, sizeof told, 0), 7 + 1023);
    notify_status(NULL, slice_str("nobody hears it"));
    assert_int_equal(recv(fd, told, sizeof told, 0), -1);
    close(fd);
    unlink(path);
    free(path);
}

TEST(test_sockets)
{
    char *path = xasprintf("/tmp/quoral-notify-%d", (int)getpid());
    char *abstract = xasprintf("@quoral-notify-%d", (int)getpid());
    assert_told(path);
    assert_told(abstract);
    unlink(path);
    char *error = notify_send(path, "READY=1");
    assert_non_null(error);
    free(error);
    free(path);
    free(abstract);
}

TEST(test_nobody_asked)
{
    assert_null(notify_send(NULL, "READY=1"));
    assert_null(notify_send("", "READY=1"));
    char *error = notify_send("relative", "READY=1");
    assert_string_equal(error, "relative is not a valid socket address");
    free(error);
}
