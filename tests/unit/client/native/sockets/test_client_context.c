/* client_context_shell: a shortage of file descriptors is an error, and does not reach libzmq's assertions. */
#include <errno.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <unistd.h>
#include <zmq.h>

#include "client/native/sockets/client_context_shell.h"
#include "tests/support/test.h"

enum { LIMIT = 64, NEEDED = 6 };

static size_t take_all(int *fds, size_t n)
{
    while ((fds[n] = eventfd(0, 0)) >= 0) {
        n++;
    }
    return n;
}

TEST(a_context_starts_at_once_or_not_at_all)
{
    struct rlimit before;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &before), 0);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &(struct rlimit){LIMIT, before.rlim_max}), 0);
    int fds[LIMIT + 1];
    size_t n = take_all(fds, 0);
    assert_true(n >= NEEDED);
    for (int spare = 0; spare < NEEDED; spare++) {
        assert_null(client_context_new());
        assert_int_equal(errno, EMFILE);
        close(fds[--n]);
    }
    void *context = client_context_new();
    assert_non_null(context);
    /* A context that had not started its threads yet would abort with one spare descriptor. */
    n = take_all(fds, n);
    close(fds[--n]);
    void *socket = zmq_socket(context, ZMQ_DEALER);
    while (n > 0) {
        close(fds[--n]);
    }
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &before), 0);
    assert_non_null(socket);
    zmq_close(socket);
    zmq_ctx_term(context);
}
