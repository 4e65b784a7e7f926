#include <arpa/inet.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include "net/tls/tls_stream_shell.h"
#include "tests/support/test.h"

TEST(an_ipv4_client_of_a_dual_stack_socket_has_an_ipv4_address)
{
    struct sockaddr_in6 own = {.sin6_family = AF_INET6};
    socklen_t len = sizeof own;
    assert_int_equal(inet_pton(AF_INET6, "::ffff:127.0.0.1", &own.sin6_addr), 1);
    int listener = socket(AF_INET6, SOCK_STREAM, 0);
    if (listener < 0) {
        skip(); /* the kernel has no IPv6 */
    }
    assert_int_equal(setsockopt(listener, IPPROTO_IPV6, IPV6_V6ONLY, &(int){0}, sizeof(int)), 0);
    assert_int_equal(bind(listener, (struct sockaddr *)&own, len), 0);
    assert_int_equal(listen(listener, 1), 0);
    assert_int_equal(getsockname(listener, (struct sockaddr *)&own, &len), 0);

    struct sockaddr_in name = {
        .sin_family = AF_INET, .sin_port = own.sin6_port, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    len = sizeof name;
    int client = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(connect(client, (struct sockaddr *)&name, len), 0);
    assert_int_equal(getsockname(client, (struct sockaddr *)&name, &len), 0);

    stream_t stream = {.fd = accept(listener, NULL, NULL)};
    char address[64];
    char expected[64];
    stream_address(&stream, address, sizeof address);
    (void)snprintf(expected, sizeof expected, "127.0.0.1:%u", ntohs(name.sin_port));
    assert_string_equal(address, expected);
    close(stream.fd);
    close(client);
    close(listener);
}
