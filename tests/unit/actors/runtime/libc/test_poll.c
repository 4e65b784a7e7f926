/* poll: the cache answers libzmq's polls without losing messages, and a hold works with or without the cache. */
#include "actors/runtime/libc/poll_shell.h"

#include <czmq.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "actors/runtime/libc/zmq_probe_shell.h"
#include "tests/support/test.h"

static int poll_once(int fd)
{
    struct pollfd one = {.fd = fd, .events = POLLIN};
    int count = poll(&one, 1, 0);
    assert_int_equal(one.revents, count ? POLLIN : 0);
    return count;
}

TEST(the_cache_repeats_the_last_result)
{
    int fd = eventfd(0, EFD_CLOEXEC);
    struct pollfd one = {.fd = fd, .events = POLLIN};
    assert_int_equal(poll_cache_poll(&one, 1, 0), 0);
    assert_true(poll_cache_contains(fd));
    assert_int_equal(eventfd_write(fd, 1), 0);
    assert_int_equal(poll_once(fd), 0); /* stale until the next turn */
    assert_int_equal(poll_cache_poll(&one, 1, -1), 1);
    assert_int_equal(poll_once(fd), 1);
    assert_int_equal(poll_once(fd), 0); /* "readable" is returned only once */
    poll_cache_clear();
    assert_false(poll_cache_contains(fd));
    assert_int_equal(poll_once(fd), 1);
    close(fd);
}

/* Sanitizer builds run this too, which shows that their interceptors do not get in the way.
 * It precedes the next test, whose sockets close in the background. */
TEST(the_installed_libzmq_passes_the_probe)
{
    int lowest_free = eventfd(0, EFD_CLOEXEC);
    close(lowest_free);
    zmq_probe_t probe = zmq_probe_run();
    assert_int_equal(probe.accept_error, 0);
    assert_true(probe.calls_accept);
    assert_true(probe.calls_getpid);
    assert_true(probe.obeys_cache);
    assert_int_equal(eventfd(0, EFD_CLOEXEC), lowest_free);
    close(lowest_free);
}

/* Imitates an actor's loop, with messages that arrive at any point of the turn. */
TEST(no_message_is_lost)
{
    enum { MESSAGES = 1000 };
    zsock_t *in = zsock_new_pull("@inproc://ready");
    zsock_t *out = zsock_new_push(">inproc://ready");
    struct pollfd one = {.fd = (int)zsock_fd(in), .events = POLLIN};
    int sent = 0;
    int taken = 0;
    while (taken < MESSAGES) {
        zmq_msg_t message;
        zmq_msg_init(&message);
        while (zmq_msg_recv(&message, zsock_resolve(in), ZMQ_DONTWAIT) >= 0) {
            taken++;
        }
        zmq_msg_close(&message);
        for (int i = 0; sent < MESSAGES && i <= sent % 3; i++, sent++) {
            assert_int_equal(zmq_send(zsock_resolve(out), "", 0, 0), 0);
        }
        if (taken < sent) {
            assert_int_equal(poll_cache_poll(&one, 1, 60000), 1);
        }
    }
    assert_int_equal(taken, sent);
    poll_cache_clear();
    zsock_destroy(&out);
    zsock_destroy(&in);
}

TEST(a_disabled_cache_asks_the_kernel)
{
    int fd = eventfd(0, EFD_CLOEXEC);
    poll_cache_enable(false);
    assert_int_equal(poll_cache_poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, 0), 0);
    assert_int_equal(eventfd_write(fd, 1), 0);
    assert_int_equal(poll_once(fd), 1);
    poll_cache_enable(true);
    close(fd);
}
