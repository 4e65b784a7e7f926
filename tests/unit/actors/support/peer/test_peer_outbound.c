/* outbound: redialing and queueing, with real sockets. The tests call outbound_retry in place of the
 * shell's timer. */
#include <arpa/inet.h>
#include <stdlib.h>
#include <unistd.h>

#include "actors/runtime/wiring.h"
#include "actors/support/peer/outbound_shell.h"
#include "base/time/clock_shell.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "tests/support/names.h"
#include "tests/support/test.h"

enum { WAIT_MS = 60000, RETRIES = 40 };

typedef struct {
    metrics_t metrics;
    handshakes_t handshakes;
    outbound_env_t env;
    outbound_t outbound;
    int fd;          /* bound to the member's port, or -1 */
    zsock_t *router; /* or NULL */
} fixture_t;

static int set_up(void **state)
{
    fixture_t *f = xcalloc(1, sizeof *f);
    f->handshakes.metrics = &f->metrics;
    f->env = (outbound_env_t){.handshakes = &f->handshakes, .spare_places = 1};
    f->outbound = (outbound_t){.env = &f->env, .member = 2, .place = 1};
    f->fd = -1;
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    fixture_t *f = *state;
    outbound_deinit(&f->outbound);
    zsock_destroy(&f->router);
    if (f->fd >= 0) {
        close(f->fd);
    }
    free(f);
    return 0;
}

FIXTURE(set_up, tear_down)

/* Returns a port that refuses connections until the test calls listen(). */
static int bind_port(fixture_t *f)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof address;
    f->fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(f->fd, (struct sockaddr *)&address, len), 0);
    assert_int_equal(getsockname(f->fd, (struct sockaddr *)&address, &len), 0);
    return ntohs(address.sin_port);
}

static void connect_to_host(fixture_t *f, const char *host, int port)
{
    char *url = xasprintf("http://%s:%d", host, port);
    bytes_t *urls = bytes_new(url, strlen(url));
    outbound_connect(&f->outbound, urls);
    bytes_unref(&urls);
    free(url);
}

static void connect_to(fixture_t *f, int port)
{
    connect_to_host(f, "127.0.0.1", port);
}

static void wait_for(zsock_t *socket, short events)
{
    zmq_pollitem_t item = {.socket = zsock_resolve(socket), .events = events};
    assert_int_equal(zmq_poll(&item, 1, WAIT_MS), 1);
}

static void retry_after_refusal(fixture_t *f)
{
    while (!f->outbound.has_failed) {
        bool is_closed = false;
        wait_for(f->outbound.monitor, ZMQ_POLLIN);
        outbound_read_events(&f->outbound, 1, &is_closed);
    }
    outbound_retry(&f->outbound);
}

TEST(a_member_that_is_down_is_redialed_less_often_until_it_is_heard)
{
    fixture_t *f = *state;
    connect_to(f, bind_port(f));
    for (int i = 0; i < RETRIES; i++) {
        retry_after_refusal(f);
    }
    unsigned attempts = f->outbound.attempts;
    assert_in_range(attempts, RETRIES / 8, RETRIES / 4);
    outbound_reset_backoff(&f->outbound);
    retry_after_refusal(f);
    assert_int_equal(f->outbound.attempts, attempts + 1);
}

TEST(connections_to_a_member_that_ignores_us_are_replaced_less_often)
{
    fixture_t *f = *state;
    f->router = zsock_new(ZMQ_ROUTER);
    connect_to(f, zsock_bind(f->router, "tcp://127.0.0.1:*"));
    wait_for(f->outbound.sockets[LANE_CONSENSUS], ZMQ_POLLOUT);
    for (int i = 0; i < RETRIES; i++) {
        outbound_retry(&f->outbound);
        if (f->outbound.spares[LANE_CONSENSUS]) {
            wait_for(f->outbound.spares[LANE_CONSENSUS], ZMQ_POLLOUT);
        }
    }
    assert_in_range(f->outbound.spare_attempts, RETRIES / 8, RETRIES / 4);
}

TEST(a_stuck_handshake_gets_a_spare_attempt_on_every_retry)
{
    fixture_t *f = *state;
    int port = bind_port(f);
    assert_int_equal(listen(f->fd, RETRIES), 0);
    connect_to(f, port);
    for (unsigned i = 1; i < RETRIES / 2; i++) {
        outbound_retry(&f->outbound);
        assert_int_equal(f->outbound.attempts, 1);
        assert_int_equal(f->outbound.spare_attempts, 1 + i);
    }
}

TEST(without_descriptors_for_spare_attempts_the_primary_one_is_restarted)
{
    fixture_t *f = *state;
    int port = bind_port(f);
    assert_int_equal(listen(f->fd, RETRIES), 0);
    f->env.spare_places = 0;
    connect_to(f, port);
    for (int i = 0; i < RETRIES; i++) {
        outbound_retry(&f->outbound);
        assert_null(f->outbound.spares[LANE_CONSENSUS]);
    }
    assert_int_equal(f->outbound.attempts, 1 + RETRIES / 8);
}

/* The core asks for the same URLs whenever a member falls silent, which an overloaded one does again and again. */
TEST(a_slow_handshake_survives_repeated_silences)
{
    fixture_t *f = *state;
    int port = bind_port(f);
    assert_int_equal(listen(f->fd, RETRIES), 0);
    for (int i = 0; i < RETRIES / 2; i++) {
        connect_to(f, port);
    }
    assert_int_equal(f->outbound.attempts, 1);
}

TEST(a_connection_survives_a_silence_but_is_replaced_soon_if_no_answer_follows)
{
    fixture_t *f = *state;
    int port = bind_port(f);
    assert_int_equal(listen(f->fd, RETRIES), 0);
    connect_to(f, port);
    /* The member greets the two primary connections as a ZMTP 2.0 ROUTER, and leaves all spare attempts stuck. */
    static const uint8_t greeting[] = {0xff, 0, 0, 0, 0, 0, 0, 0, 1, 0x7f, 1, ZMQ_ROUTER, 0, 0};
    int accepted[LANES];
    for (int lane = 0; lane < LANES; lane++) {
        accepted[lane] = accept(f->fd, NULL, NULL);
        assert_int_equal(write(accepted[lane], greeting, sizeof greeting), sizeof greeting);
    }
    wait_for(f->outbound.sockets[LANE_CONSENSUS], ZMQ_POLLOUT);
    outbound_confirm(&f->outbound);
    connect_to(f, port);
    assert_int_equal(f->outbound.attempts, 1);
    assert_non_null(f->outbound.spares[LANE_CONSENSUS]);
    for (int i = 0; i < RETRIES / 4; i++) {
        outbound_retry(&f->outbound);
    }
    assert_int_equal(f->outbound.attempts, 2);
    close(accepted[LANE_CONSENSUS]);
    close(accepted[LANE_BULK]);
}

/* Each forwarded keepalive is a frame, and a dropped one is repeated only after a second. */
TEST(a_burst_of_as_many_frames_as_the_lease_actor_may_send_is_not_dropped)
{
    fixture_t *f = *state;
    f->router = zsock_new(ZMQ_ROUTER);
    connect_to(f, zsock_bind(f->router, "tcp://127.0.0.1:*"));
    wait_for(f->outbound.sockets[LANE_CONSENSUS], ZMQ_POLLOUT);
    static const uint8_t content[4096]; /* so that the kernel's buffers cannot take the burst */
    bytes_t *frame = bytes_new(content, sizeof content);
    for (uint32_t i = 0; i < wiring_find(ACTOR_LEASE, ACTOR_PEER)->messages_max; i++) {
        assert_true(outbound_send(&f->outbound, LANE_CONSENSUS, frame));
    }
    bytes_unref(&frame);
}

/* ---- host names ---- */

/* Plays the shell's loop, without retries. No failure may be reported on the way. */
static void assert_connects(fixture_t *f)
{
    uint64_t end_us = clock_monotonic_us() + WAIT_MS * 1000;
    bytes_t *frame = bytes_new("x", 1);
    while (!outbound_send(&f->outbound, LANE_CONSENSUS, frame)) {
        bool is_closed = false;
        uint64_t now_us = clock_monotonic_us();
        assert_true(now_us < end_us);
        if (f->outbound.lookup_check_us <= now_us) {
            outbound_follow_name(&f->outbound);
        }
        outbound_read_events(&f->outbound, now_us, &is_closed);
        assert_false(is_closed);
        zclock_sleep(1);
    }
    bytes_unref(&frame);
}

static void begin_lookup(fixture_t *f, const char *result)
{
    names_change(result);
    f->outbound.lookup_since_us = clock_monotonic_us();
    outbound_follow_name(&f->outbound);
}

static void finish_lookup(fixture_t *f)
{
    while (f->outbound.lookup_check_us != DEADLINE_NONE) {
        zclock_sleep(1);
        outbound_follow_name(&f->outbound);
    }
}

TEST(every_address_is_tried_and_the_one_that_worked_comes_first)
{
    fixture_t *f = *state;
    f->router = zsock_new(ZMQ_ROUTER);
    connect_to_host(f, "many.test", zsock_bind(f->router, "tcp://127.0.0.1:*"));
    assert_connects(f);
    outbound_confirm(&f->outbound);
    outbound_reconnect(&f->outbound);
    assert_string_equal(f->outbound.target.address, "127.0.0.1");
}

TEST(a_name_with_only_an_ipv6_address_is_reached)
{
    fixture_t *f = *state;
    f->router = zsock_new(ZMQ_ROUTER);
    zsock_set_ipv6(f->router, 1);
    int port = zsock_bind(f->router, "tcp://[::1]:*");
    if (port <= 0) {
        skip();
    }
    connect_to_host(f, "six.test", port);
    assert_connects(f);
}

TEST(the_last_address_is_used_until_the_name_server_gives_another_answer)
{
    fixture_t *f = *state;
    f->router = zsock_new(ZMQ_ROUTER);
    names_change("four.test");
    connect_to_host(f, "changing.test", zsock_bind(f->router, "tcp://127.0.0.1:*"));
    assert_connects(f);

    begin_lookup(f, NULL);
    finish_lookup(f);
    outbound_reconnect(&f->outbound);
    assert_connects(f);
    finish_lookup(f);

    begin_lookup(f, "stuck.test");
    outbound_reconnect(&f->outbound);
    assert_connects(f);

    begin_lookup(f, "stuck.test");
    names_release(); /* the name does not exist */
    finish_lookup(f);
    assert_connects(f); /* the established connection is kept */
    outbound_reconnect(&f->outbound);
    assert_null(f->outbound.target.address);
    finish_lookup(f);

    begin_lookup(f, "four.test");
    assert_connects(f);
}
