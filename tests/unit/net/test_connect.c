/* connect_shell, on loopback. */
#include <arpa/inet.h>
#include <errno.h>
#include <unistd.h>

#include "net/connect_shell.h"
#include "tests/support/test.h"

enum { WAIT_MS = 60000 };

typedef union {
    struct sockaddr any;
    struct sockaddr_in v4;
} ipv4_address_t;

/* Returns a socket that is bound to a free port. */
static int bind_to_loopback(ipv4_address_t *address)
{
    address->v4 = (struct sockaddr_in){.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(fd, &address->any, sizeof *address), 0);
    assert_int_equal(getsockname(fd, &address->any, &(socklen_t){sizeof *address}), 0);
    return fd;
}

TEST(only_a_port_that_listens_is_connected_to)
{
    ipv4_address_t address;
    int listener = bind_to_loopback(&address);
    assert_int_equal(connect_within(&address.any, sizeof address, WAIT_MS), CONNECT_FAILED);
    assert_int_equal(errno, ECONNREFUSED);
    assert_int_equal(listen(listener, 1), 0);
    int fd = connect_within(&address.any, sizeof address, WAIT_MS);
    assert_true(fd >= 0);
    close(fd);
    close(listener);
}

TEST(a_socket_that_cannot_be_created_is_told_apart)
{
    struct sockaddr unknown = {.sa_family = AF_UNSPEC};
    assert_int_equal(connect_begin(&unknown, sizeof unknown), CONNECT_NO_SOCKET);
    assert_int_equal(errno, EAFNOSUPPORT);
}

TEST(a_socket_that_is_connected_to_itself_is_refused_and_frees_its_port)
{
    ipv4_address_t address;
    int fd = bind_to_loopback(&address);
    assert_int_equal(connect(fd, &address.any, sizeof address), 0);
    assert_int_equal(connect_finish(fd), ECONNREFUSED);
    struct linger linger = {0};
    assert_int_equal(getsockopt(fd, SOL_SOCKET, SO_LINGER, &linger, &(socklen_t){sizeof linger}), 0);
    assert_true(linger.l_onoff && linger.l_linger == 0);
    close(fd);
}
