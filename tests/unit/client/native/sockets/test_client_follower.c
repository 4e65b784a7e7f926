/* client_follower: when a followed socket connects and disconnects. */
#include <stdio.h>

#include "client/native/sockets/client_follower.h"
#include "messages/limits.h"
#include "tests/support/test.h"

static client_follower_t follower;
static client_filter_t filter;
static buf_t calls;
static uint64_t now_us;

static void record(const char *sign, const char *address)
{
    buf_append(&calls, sign, 1);
    buf_append(&calls, address, strlen(address));
}

static bool on_connect(void *arg, const char *address)
{
    (void)arg;
    record("+", address);
    return address[0] != '!';
}

static void on_disconnect(void *arg, const char *address)
{
    (void)arg;
    record("-", address);
}

static void start(bool is_receiver, const char *zone)
{
    client_follower_init(
        &follower, is_receiver,
        (client_follower_io_t){.connect = on_connect, .disconnect = on_disconnect});
    quoral_filter_t given = {
        .metadata = &(quoral_metadata_t){"version", "1"}, .metadata_n = 1, .zone = zone};
    assert_null(client_filter_init(&filter, &given));
}

static int stop(void **state)
{
    (void)state;
    client_follower_deinit(&follower);
    client_filter_deinit(&filter);
    buf_deinit(&calls);
    return 0;
}

FIXTURE(NULL, stop)

static void expect_calls(const char *expected)
{
    buf_append(&calls, "", 1);
    assert_string_equal((const char *)calls.data, expected);
    buf_clear(&calls);
}

#define INSTANCE(at, is, version, zone)                                                            \
    &(service_instance_t)                                                                          \
    {                                                                                              \
        .state = INSTANCE_SET_##is, .value = {                                                     \
            .address = (at),                                                                       \
            .weight = 1,                                                                           \
            .metadata = (instance_metadata_t[]){{"version", version}, {"zone", zone}},             \
            .metadata_n = 2                                                                        \
        }                                                                                          \
    }
#define AT(at, is) INSTANCE(at, is, "1", "here")

/* Applies these instances, and expects the calls that follow. */
#define SET(expected, ...)                                                                         \
    do {                                                                                           \
        const service_instance_t *list[] = {NULL, __VA_ARGS__};                                    \
        size_t list_n = sizeof list / sizeof *list - 1;                                            \
        assert_int_equal(client_follower_set(&follower, &filter, list + 1, list_n, now_us), 0);    \
        expect_calls(expected);                                                                    \
    } while (0)

static void check(unsigned times, bool is_empty, const char *expected)
{
    for (unsigned i = 0; i < times; i++) {
        assert_int_equal(follower.check_us, now_us + CLIENT_FOLLOWER_CHECK_US);
        now_us = follower.check_us;
        client_follower_check(&follower, is_empty, now_us);
    }
    expect_calls(expected);
}

TEST(a_sender_is_connected_to_exactly_the_candidates)
{
    start(false, NULL);
    SET("+a+b", AT("b", READY), AT("a", READY), AT("c", UNREADY), INSTANCE("d", READY, "2", ""));
    SET("-a+c", AT("b", READY), AT("a", DRAINING), AT("c", READY));
    SET("-b", AT("c", SUSPECT));
    assert_true(follower.check_us == UINT64_MAX);
}

TEST(instances_that_share_an_address_share_a_connection)
{
    start(false, NULL);
    SET("+a", AT("a", READY), AT("a", READY));
    SET("", AT("a", DRAINING), AT("a", READY));
    SET("-a", AT("a", DRAINING));
}

TEST(a_receiver_stays_connected_to_an_instance_that_takes_no_work)
{
    start(true, NULL);
    SET("+a+b+c", AT("a", READY), AT("b", READY), AT("c", READY), AT("d", DRAINING));
    SET("+e", AT("a", DRAINING), AT("b", UNREADY), AT("c", SUSPECT), AT("e", READY));
    assert_true(follower.check_us == UINT64_MAX);
}

TEST(a_receiver_disconnects_only_after_consecutive_empty_checks)
{
    start(true, NULL);
    SET("+a+b", AT("a", READY), AT("b", READY));
    SET("", AT("b", READY));
    check(CLIENT_FOLLOWER_CHECKS - 1, true, "");
    check(1000, false, "");
    check(1, true, "");
    SET("");
    check(CLIENT_FOLLOWER_CHECKS - 2, true, "");
    check(1, true, "-a");
    check(1, true, "-b");
    assert_true(follower.check_us == UINT64_MAX);
}

TEST(a_subscriber_never_has_two_connections_to_a_publisher_that_moves)
{
    start(true, NULL);
    follower.is_subscriber = true;
    service_instance_t *publisher = AT("a:1", READY);
    publisher->name = "p";
    SET("+a:1", publisher);
    publisher->value.address = "b:1";
    SET("-a:1+b:1", publisher);

    /* Each of these is another socket, so the last messages of the previous one are still wanted. */
    publisher->value.address = "b:2";
    SET("+b:2", publisher);
    publisher->value.address = "c:2";
    publisher->create_revision++;
    SET("+c:2", publisher);
    publisher->value.address = "d:2";
    publisher->name = "q";
    SET("+d:2", publisher);
}

TEST(an_address_that_returns_keeps_its_connection)
{
    start(true, NULL);
    SET("+a", AT("a", READY));
    SET("");
    check(CLIENT_FOLLOWER_CHECKS - 1, true, "");
    SET("", AT("a", READY));
    SET("");
    check(CLIENT_FOLLOWER_CHECKS - 1, true, "");
    check(1, true, "-a");
}

TEST(a_receiver_leaves_other_zones_and_other_versions)
{
    start(true, "here");
    SET("+a", AT("a", READY), INSTANCE("b", READY, "1", "there"));
    SET("+b", AT("a", DRAINING), INSTANCE("b", READY, "1", "there"));
    SET("+c", INSTANCE("a", READY, "2", "here"), INSTANCE("b", READY, "1", "there"),
        AT("c", READY));
    check(CLIENT_FOLLOWER_CHECKS, true, "-a-b");
}

TEST(an_unusable_address_is_tried_once_and_never_disconnected)
{
    start(true, NULL);
    SET("+!", AT("!", READY));
    SET("", AT("!", READY));
    SET("");
    assert_int_equal(follower.items_n, 0);
}

TEST(addresses_above_the_limit_wait_for_a_free_place)
{
    enum { COUNT = LIMIT_FOLLOWED_ADDRESSES + 2 };
    static service_instance_t instances[COUNT];
    static const service_instance_t *list[COUNT];
    static char addresses[COUNT][8];
    start(false, NULL);
    for (size_t i = 0; i < COUNT; i++) {
        snprintf(addresses[i], sizeof addresses[i], "%04zu", i);
        instances[i] = *AT(addresses[i], READY);
        list[i] = &instances[i];
    }
    assert_int_equal(client_follower_set(&follower, &filter, list, COUNT, now_us), 2);
    buf_clear(&calls);
    assert_int_equal(client_follower_set(&follower, &filter, list + 1, COUNT - 1, now_us), 1);
    expect_calls("-0000+4096");
}
