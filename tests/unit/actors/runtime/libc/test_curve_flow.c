/* curve_flow: the test makes the calls of libzmq's I/O thread, for one client that has sent its greeting. */
#include <errno.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "actors/runtime/libc/admission_shell.h"
#include "actors/runtime/libc/curve_flow_shell.h"
#include "messages/frame_memory.h"
#include "tests/support/test.h"

enum { MIB = 1 << 20, GREETING_BYTES = 64, HEADER_BYTES = 9 };

static memory_budget_t memory = {.limit = 128 << 20};
static int listener, client, accepted, epoll;

static ssize_t receive(void)
{
    uint8_t buffer[FRAME_SMALL_BYTES];
    return recv(accepted, buffer, sizeof buffer, 0);
}

static bool has_event(void)
{
    struct epoll_event event;
    return epoll_wait(epoll, &event, 1, 0) == 1;
}

static void connect_client(void)
{
    static const uint8_t greeting[GREETING_BYTES];
    struct sockaddr_un name;
    socklen_t len = sizeof name;
    assert_int_equal(getsockname(listener, (struct sockaddr *)&name, &len), 0);
    client = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(connect(client, (struct sockaddr *)&name, len), 0);
    accepted = accept4(listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    assert_int_equal(epoll_ctl(epoll, EPOLL_CTL_ADD, accepted, &(struct epoll_event){.events = EPOLLIN}), 0);
    assert_int_equal(write(client, greeting, sizeof greeting), sizeof greeting);
    assert_int_equal(receive(), sizeof greeting);
}

static void close_client(void)
{
    assert_int_equal(epoll_ctl(epoll, EPOLL_CTL_DEL, accepted, NULL), 0);
    close(accepted);
    close(client);
}

static int set_up(void **state)
{
    (void)state;
    memory.overhead = 0;
    epoll = epoll_create1(EPOLL_CLOEXEC);
    listener = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    /* The kernel chooses an abstract name. */
    assert_int_equal(bind(listener, &(struct sockaddr){.sa_family = AF_UNIX}, sizeof(sa_family_t)), 0);
    assert_int_equal(listen(listener, 1), 0);
    admission_begin(&(admission_cfg_t){.descriptors = {.members = 1, .limit = 400}});
    admission_listen(listener, CONNECTION_NATIVE);
    curve_flow_begin(&memory, MIB);
    connect_client();
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    close_client();
    curve_flow_begin(NULL, 0);
    admission_end();
    close(listener);
    close(epoll);
    return 0;
}

FIXTURE(set_up, tear_down)

static void send_header(uint64_t size)
{
    uint8_t header[HEADER_BYTES] = {2};
    for (int i = HEADER_BYTES - 1; i > 0; i--, size >>= 8) {
        header[i] = (uint8_t)size;
    }
    assert_int_equal(write(client, header, sizeof header), sizeof header);
}

static void assert_waits(void)
{
    assert_true(receive() < 0 && errno == EAGAIN);
    assert_false(has_event());
    assert_true(curve_flow_awaits_memory(curve_flow_id(accepted)));
}

static void begin_frame_without_memory(void)
{
    memory.overhead = memory.limit;
    send_header(MIB);
    assert_int_equal(receive(), HEADER_BYTES - 1);
    assert_waits();
}

TEST(memory_that_was_free_during_a_pause_does_not_admit_a_frame_after_it)
{
    begin_frame_without_memory();
    curve_flow_pause(curve_flow_id(accepted), true);
    memory.overhead = 0;
    assert_false(has_event());
    memory.overhead = memory.limit;
    curve_flow_pause(curve_flow_id(accepted), false);
    assert_waits();
    memory.overhead = 0;
    assert_true(has_event());
    assert_int_equal(receive(), 1);
}

TEST(a_waiter_that_closes_does_not_affect_the_next_user_of_its_descriptor)
{
    uint64_t id = curve_flow_id(accepted);
    begin_frame_without_memory();
    shutdown(client, SHUT_RDWR);
    assert_true(has_event());
    assert_int_equal(receive(), 0);
    close_client();
    connect_client();
    assert_int_equal(accepted, (uint32_t)id);
    curve_flow_pause(id, true);
    memory.overhead = 0;
    send_header(MIB);
    assert_true(has_event());
    assert_int_equal(receive(), HEADER_BYTES);
}

TEST(an_oversized_frame_is_left_for_libzmq_to_refuse_and_holds_no_memory)
{
    memory.overhead = memory.limit;
    send_header(UINT64_MAX);
    assert_int_equal(receive(), HEADER_BYTES);
    close_client();
    connect_client();
    memory.overhead = 0;
    send_header(MIB);
    assert_int_equal(receive(), HEADER_BYTES);
}
