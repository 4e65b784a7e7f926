/* admission: the connection limit also applies to libzmq's listeners. */
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>
#include <zmq.h>

#include "actors/runtime/libc/admission_shell.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "net/acceptor_shell.h"
#include "net/zmtp/zmtp.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

enum { CLIENTS = 400, WAIT_MS = 60000 };

typedef struct {
    metrics_t metrics;
    descriptors_t shares;
    _Atomic unsigned lines; /* written on ZeroMQ's thread */
    char *dir;
    struct sockaddr_un name;
    int listener;
    void *context, *router;
    int clients[CLIENTS];
} rig_t;

static void on_log(void *context, log_level_t level, const char *text, const log_field_t *fields)
{
    rig_t *rig = context;
    assert_int_equal(level, LEVEL_WARN);
    assert_non_null(strstr(text, "limit on open files"));
    assert_string_equal(fields[0].name, "refused");
    assert_string_equal(fields[0].data, "native-clients");
    rig->lines++;
}

static int set_up(void **state)
{
    rig_t *rig = xcalloc(1, sizeof *rig);
    admission_cfg_t cfg = {.descriptors = {.members = 1, .limit = 400},
                           .metrics = &rig->metrics,
                           .log = on_log,
                           .log_context = rig};
    rig->shares = descriptors_share(&cfg.descriptors);
    rig->dir = tmpdir_new();
    rig->name.sun_family = AF_UNIX;
    snprintf(rig->name.sun_path, sizeof rig->name.sun_path, "%.90s/s", rig->dir);
    rig->listener = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(rig->listener, (struct sockaddr *)&rig->name, sizeof rig->name), 0);
    assert_int_equal(listen(rig->listener, CLIENTS), 0);
    rig->context = zmq_ctx_new();
    rig->router = zmq_socket(rig->context, ZMQ_ROUTER);
    int copy = dup(rig->listener); /* listeners are identified by inode, not by descriptor */
    assert_int_equal(zmq_setsockopt(rig->router, ZMQ_USE_FD, &copy, sizeof copy), 0);
    admission_begin(&cfg);
    admission_listen(rig->listener, CONNECTION_NATIVE);
    assert_int_equal(zmq_bind(rig->router, "ipc://any"), 0);
    *state = rig;
    return 0;
}

static int tear_down(void **state)
{
    rig_t *rig = *state;
    zmq_close(rig->router);
    zmq_ctx_term(rig->context);
    admission_end();
    close(rig->listener);
    tmpdir_destroy(&rig->dir);
    free(rig);
    return 0;
}

/* An admitted client receives a greeting. A refused one is disconnected. */
static bool is_admitted(int fd)
{
    struct pollfd wait = {.fd = fd, .events = POLLIN};
    uint8_t byte = 0;
    assert_int_equal(poll(&wait, 1, WAIT_MS), 1);
    return recv(fd, &byte, 1, MSG_PEEK) == 1;
}

static int connect_client(const rig_t *rig)
{
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(connect(fd, (const struct sockaddr *)&rig->name, sizeof rig->name), 0);
    return fd;
}

static size_t admit_burst(rig_t *rig)
{
    size_t count = 0;
    for (int i = 0; i < CLIENTS; i++) {
        rig->clients[i] = connect_client(rig);
    }
    for (int i = 0; i < CLIENTS; i++) {
        count += is_admitted(rig->clients[i]);
    }
    return count;
}

static void close_clients(rig_t *rig)
{
    for (int i = 0; i < CLIENTS; i++) {
        close(rig->clients[i]);
    }
}

FIXTURE(set_up, tear_down)

TEST(a_burst_is_admitted_up_to_the_limit)
{
    rig_t *rig = *state;
    size_t capacity = descriptors_alone(&rig->shares, CONNECTION_NATIVE);
    assert_true(capacity > 10 && capacity < CLIENTS / 2);
    assert_int_equal(admit_burst(rig), capacity);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_NATIVE_CONNECTIONS_REFUSED),
                     CLIENTS - capacity);
    assert_int_equal(rig->lines, 1);
    close_clients(rig);
}

TEST(closed_connections_free_capacity)
{
    rig_t *rig = *state;
    size_t capacity = descriptors_alone(&rig->shares, CONNECTION_NATIVE);
    assert_int_equal(admit_burst(rig), capacity);
    close_clients(rig);
    for (size_t i = 0; i < capacity; i++) { /* retries while libzmq is still closing the old ones */
        while (!is_admitted(rig->clients[i] = connect_client(rig))) {
            close(rig->clients[i]);
        }
    }
    int one_more = connect_client(rig);
    assert_false(is_admitted(one_more));
    close(one_more);
    for (size_t i = 0; i < capacity; i++) {
        close(rig->clients[i]);
    }
}

/* A libzmq that was built without accept4() calls accept(). */
TEST(accept_has_the_same_limit_as_accept4)
{
    rig_t *rig = *state;
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    snprintf(name.sun_path, sizeof name.sun_path, "%.90s/t", rig->dir);
    int listener = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(listener, (struct sockaddr *)&name, sizeof name), 0);
    assert_int_equal(listen(listener, CLIENTS), 0);
    admission_listen(listener, CONNECTION_NATIVE);
    size_t capacity = descriptors_alone(&rig->shares, CONNECTION_NATIVE);
    int inside[CLIENTS];
    for (size_t i = 0; i <= capacity; i++) {
        rig->clients[i] = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
        assert_int_equal(connect(rig->clients[i], (struct sockaddr *)&name, sizeof name), 0);
        inside[i] = accept(listener, NULL, NULL);
        assert_true(i < capacity ? inside[i] >= 0 : inside[i] < 0 && errno == ECONNABORTED);
    }
    for (size_t i = 0; i <= capacity; i++) {
        close(rig->clients[i]);
        close(inside[i]);
    }
    close(listener);
}

/* Refused clients retry at once, which must not starve other work. */
TEST(refusing_ends_with_the_turn)
{
    rig_t *rig = *state;
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    snprintf(name.sun_path, sizeof name.sun_path, "%.90s/t", rig->dir);
    int listener = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(listener, (struct sockaddr *)&name, sizeof name), 0);
    assert_int_equal(listen(listener, CLIENTS), 0);
    admission_listen(listener, CONNECTION_NATIVE);
    int epoll = epoll_create1(EPOLL_CLOEXEC);
    acceptor_t turns = acceptor(epoll);
    acceptor_add(&turns, 0, listener, NULL);
    for (int i = 0; i < CLIENTS; i++) {
        rig->clients[i] = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
        assert_int_equal(connect(rig->clients[i], (struct sockaddr *)&name, sizeof name), 0);
    }
    size_t count = 0;
    int inside[CLIENTS];
    while ((inside[count] = acceptor_next(&turns, turns.listeners, 0)) >= 0) {
        count++;
    }
    assert_int_equal(count, descriptors_alone(&rig->shares, CONNECTION_NATIVE));
    assert_int_equal(metrics_get(&rig->metrics, METRIC_NATIVE_CONNECTIONS_REFUSED),
                     LIMIT_ACCEPT_BURST);
    for (size_t i = 0; i < count; i++) {
        close(inside[i]);
    }
    close_clients(rig);
    acceptor_close(&turns);
    close(epoll);
}

/* libzmq's listener for Unix sockets would abort on EMFILE. */
TEST(without_any_descriptor_the_process_lives)
{
    rig_t *rig = *state;
    struct rlimit limit;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &limit), 0);
    int waiting = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    struct rlimit none = {.rlim_cur = (rlim_t)waiting + 1, .rlim_max = limit.rlim_max};
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &none), 0);
    assert_int_equal(connect(waiting, (const struct sockaddr *)&rig->name, sizeof rig->name), 0);
    struct pollfd wait = {.fd = waiting, .events = POLLIN};
    assert_int_equal(poll(&wait, 1, 100), 0); /* it waits meanwhile */
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &limit), 0);
    assert_true(is_admitted(waiting));
    close(waiting);
}

static void count_low_limits(void *context, log_level_t level, const char *text,
                             const log_field_t *fields)
{
    assert_int_equal(level, LEVEL_WARN);
    assert_non_null(strstr(text, "too low for this many members"));
    assert_string_equal(fields[0].name, "members");
    ++*(unsigned *)context;
}

FIXTURE(NULL, NULL)

TEST(a_cluster_that_outgrows_the_limit_on_open_files_is_reported)
{
    unsigned lines = 0;
    metrics_t metrics = {0};
    admission_cfg_t cfg = {.descriptors = {.members = 3, .limit = 1024, .has_tls = true},
                           .metrics = &metrics,
                           .log = count_low_limits,
                           .log_context = &lines};
    admission_begin(&cfg);
    admission_set_members(7);
    assert_int_equal(lines, 0);
    admission_set_members(LIMIT_MEMBERS);
    admission_set_members(LIMIT_MEMBERS);
    assert_int_equal(lines, 1);
    admission_end();
}
