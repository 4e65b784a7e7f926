/* dns_sockets: TCP queries on loopback, and how much of the gateway thread's time they may use. */
#include "actors/gateway/discovery/dns_sockets_shell.h"

#include <netinet/in.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "messages/limits.h"
#include "tests/support/test.h"
#include "tests/unit/virtual_clock.h"

enum { INSTANCES = 10, CONNECTIONS = 4, QUERIES = 12, QUERIES_PER_TURN = 4, PATIENCE_MS = 60000 };

/* A length-prefixed query for big.service.quoral, type A, class IN. */
static const char query[] = "\0\44"
                            "\0\1\0\0\0\1\0\0\0\0\0\0"
                            "\3big\7service\6quoral\0\0\1\0\1";

static directory_t *service(void)
{
    directory_t *directory = directory_new(LIMIT_DIRECTORY_BYTES);
    for (int i = 0; i < INSTANCES; i++) {
        char key[32];
        snprintf(key, sizeof key, "/services/big/i%05d", i);
        native_kv_t kv = {.key = slice_str(key),
                          .value = slice_str("{\"address\":\"10.0.0.1:80\"}"),
                          .create_revision = 1,
                          .mod_revision = 1};
        directory_put(directory, NULL, &kv, 1);
    }
    directory_update(directory, 1);
    return directory;
}

static struct sockaddr_in listen_on_loopback(dns_sockets_t *sockets)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof address;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&address, len), 0);
    assert_int_equal(listen(fd, CONNECTIONS), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&address, &len), 0);
    free(dns_sockets_listen(sockets, fd)); /* the UDP port may be in use, and is not needed */
    return address;
}

TEST(queries_that_take_long_are_answered_over_many_turns)
{
    (void)state;
    metrics_t metrics = {0};
    directory_t *directory = service();
    dns_t *dns = dns_new(&(dns_cfg_t){.zone = "quoral", .seed = 1, .metrics = &metrics});
    dns_sockets_t *sockets = dns_sockets_new(&dns, 1);
    struct sockaddr_in address = listen_on_loopback(sockets);
    int clients[CONNECTIONS];
    for (int i = 0; i < CONNECTIONS; i++) {
        clients[i] = socket(AF_INET, SOCK_STREAM, 0);
        assert_int_equal(connect(clients[i], (struct sockaddr *)&address, sizeof address), 0);
        for (int j = 0; j < QUERIES; j++) {
            assert_int_equal(write(clients[i], query, sizeof query - 1), sizeof query - 1);
        }
    }
    for (int answered = 0; answered < CONNECTIONS * QUERIES;) {
        struct pollfd ready = {.fd = dns_sockets_fd(sockets), .events = POLLIN};
        assert_int_equal(poll(&ready, 1, PATIENCE_MS), 1);
        virtual_clock_start(NULL);
        virtual_clock_advance_on_reading(LIMIT_DNS_BURST_US / QUERIES_PER_TURN);
        dns_sockets_serve(sockets, directory, false, 1);
        virtual_clock_stop();
        int before = answered;
        answered = (int)metrics.values[METRIC_DNS_NOERROR];
        assert_in_range(answered - before, 0, QUERIES_PER_TURN);
    }
    for (int i = 0; i < CONNECTIONS; i++) {
        close(clients[i]);
    }
    dns_sockets_destroy(&sockets);
    directory_destroy(&directory);
}
