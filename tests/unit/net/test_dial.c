/* dial: loss detection and send buffers, on a loopback connection. */
#include <arpa/inet.h>
#include <linux/filter.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "net/dial_shell.h"
#include "net/tls/tls_pair_shell.h"
#include "tests/support/test.h"

enum { WAIT_MS = 60000, MIB = 1 << 20 };

typedef struct {
    int sender, receiver;
} fixture_t;

static int set_up(void **state)
{
    fixture_t *f = xcalloc(1, sizeof *f);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof address;
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(bind(listener, (struct sockaddr *)&address, len), 0);
    assert_int_equal(getsockname(listener, (struct sockaddr *)&address, &len), 0);
    assert_int_equal(listen(listener, 1), 0);
    f->receiver = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(connect(f->receiver, (struct sockaddr *)&address, len), 0);
    f->sender = accept4(listener, NULL, NULL, SOCK_NONBLOCK);
    close(listener);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    fixture_t *f = *state;
    close(f->sender);
    close(f->receiver);
    free(f);
    return 0;
}

FIXTURE(set_up, tear_down)

TEST(dropped_packets_are_reported)
{
    const fixture_t *f = *state;
    assert_false(dial_may_be_losing_packets(f->sender));
    struct sock_filter drop = BPF_STMT(BPF_RET | BPF_K, 0);
    struct sock_fprog filter = {.len = 1, .filter = &drop};
    if (setsockopt(f->receiver, SOL_SOCKET, SO_ATTACH_FILTER, &filter, sizeof filter) < 0) {
        skip();
    }
    assert_int_equal(write(f->sender, "x", 1), 1);
    for (int ms = 0; !dial_may_be_losing_packets(f->sender); ms++) {
        assert_true(ms < WAIT_MS);
        usleep(1000);
    }
}

static int buffer_bytes(int fd)
{
    int bytes = 0;
    socklen_t len = sizeof bytes;
    assert_int_equal(getsockopt(fd, SOL_SOCKET, SO_SNDBUF, &bytes, &len), 0);
    return bytes;
}

/* Returns the size that the kernel has granted. */
static int resize_buffer(int fd, int option, int bytes)
{
    (void)setsockopt(fd, SOL_SOCKET, option, &(int){bytes / 2}, sizeof(int));
    return buffer_bytes(fd);
}

static void relay_until_blocked(int fd)
{
    static tls_pair_scratch_t scratch;
    tls_pair_t pair = {.outer.fd = fd, .inner = -1};
    while (!pair.is_outer_blocked) {
        buf_append(&pair.outward, scratch.bytes, sizeof scratch.bytes);
        assert_true(tls_pair_outer(&pair, EPOLLOUT, &scratch));
    }
    buf_deinit(&pair.outward);
}

TEST(a_small_send_buffer_is_left_alone)
{
    const fixture_t *f = *state;
    int bytes = resize_buffer(f->sender, SO_SNDBUF, MIB / 8);
    relay_until_blocked(f->sender);
    assert_int_equal(buffer_bytes(f->sender), bytes);
}

TEST(a_full_send_buffer_of_4_mib_grows_if_allowed_and_never_shrinks)
{
    const fixture_t *f = *state;
    int allowed = resize_buffer(f->receiver, SO_SNDBUF, 8 * MIB);
    if (resize_buffer(f->sender, allowed < 4 * MIB ? SO_SNDBUFFORCE : SO_SNDBUF, 4 * MIB) !=
        4 * MIB) {
        skip();
    }
    relay_until_blocked(f->sender);
    assert_int_equal(buffer_bytes(f->sender), allowed > 4 * MIB ? allowed : 4 * MIB);
}
