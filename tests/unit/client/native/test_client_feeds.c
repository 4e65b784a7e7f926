/* client_feeds, when a member answers requests but its publish socket is unreachable. */
#include <stdio.h>

#include "client/native/client_feeds.h"
#include "native.pb-c.h"
#include "tests/support/test.h"

enum { PROGRESS_MS = 10000 };

typedef struct {
    client_session_t *session;
    client_feeds_t feeds;
    uint64_t now_us;
    char asked[200]; /* methods that were called first */
    size_t cancelled;
} rig_t;

/* Consumes the client's output, and answers HELLO with WELCOME. */
static void serve(rig_t *rig)
{
    slice_t frames[NATIVE_FRAMES_MAX];
    size_t count = 0;
    while (client_session_output(rig->session, rig->now_us, frames, &count)) {
        native_message_t said;
        assert_int_equal(native_decode(NATIVE_FROM_CLIENT, frames, count, &said), NATIVE_OK);
        if (said.header.command == NATIVE_CALL &&
            strlen(rig->asked) + said.method.len < sizeof rig->asked) {
            strncat(rig->asked, (const char *)said.method.data, said.method.len);
        }
        rig->cancelled += said.header.command == NATIVE_CANCEL;
        if (said.header.command == NATIVE_HELLO) {
            Quoral__Welcome welcome = QUORAL__WELCOME__INIT;
            welcome.heartbeat_ms = 3600000;
            welcome.calls_max = 10;
            welcome.window_bytes = 1000000;
            welcome.progress_ms = PROGRESS_MS;
            welcome.publish_port = 2382;
            uint8_t body[64];
            uint8_t header[NATIVE_HEADER_BYTES];
            native_header_write(
                header, &(native_header_t){.command = NATIVE_WELCOME, .call = said.header.call});
            slice_t answer[] = {slice(header, sizeof header),
                                slice(body, quoral__welcome__pack(&welcome, body))};
            client_session_message(rig->session, client_session_link(rig->session).number, answer,
                                   2, rig->now_us);
        }
    }
}

static void turn(rig_t *rig)
{
    client_session_step(rig->session, rig->now_us);
    client_feeds_step(&rig->feeds, rig->session, client_session_endpoint(rig->session),
                      rig->now_us);
    serve(rig);
}

/* Fails each event connection until the session fails over. Returns the number of failures. */
static unsigned fail_until_it_moves(rig_t *rig)
{
    unsigned failures = 0;
    char first[32];
    snprintf(first, sizeof first, "%s", client_session_endpoint(rig->session));
    while (strcmp(client_session_endpoint(rig->session), first) == 0 ||
           !client_session_member(rig->session)) {
        turn(rig);
        const client_feeds_link_t *link = client_feeds_link(&rig->feeds);
        if (link->number && !rig->feeds.is_broken) {
            client_feeds_broken(&rig->feeds, link->number, rig->now_us);
            failures++;
        }
        assert_true(failures < 100);
        rig->now_us += 10000;
    }
    return failures;
}

/* A session with the first of the endpoints, and one cache. */
static rig_t begin(char **endpoints, size_t endpoints_n)
{
    client_session_cfg_t cfg = {.endpoints = endpoints,
                                .endpoints_n = endpoints_n,
                                .dial_timeout_us = 1000000,
                                .waiting_max = 10};
    client_cache_cfg_t cache = {
        .key = slice_str("a"), .prefix = true, .queue_max = 10, .queue_bytes_max = 1000};
    rig_t rig = {.session = client_session_new(&cfg), .now_us = 10000000};
    client_feed_t *feed = client_feed_new(&cache);
    client_feeds_add(&rig.feeds, &feed, rig.session, rig.now_us);
    client_session_step(rig.session, rig.now_us);
    serve(&rig);
    return rig;
}

static void end(rig_t *rig)
{
    client_session_close(rig->session, rig->now_us);
    client_feeds_deinit(&rig->feeds, rig->session, rig->now_us);
    client_session_destroy(&rig->session);
}

TEST(a_member_whose_events_cannot_be_reached_is_left)
{
    char *endpoints[] = {"tcp://a:1", "tcp://b:1"};
    rig_t rig = begin(endpoints, 2);
    assert_true(fail_until_it_moves(&rig) > 1);
    assert_string_equal(client_session_endpoint(rig.session), "tcp://b:1");
    /* The next member gets the same number of attempts. */
    assert_true(fail_until_it_moves(&rig) > 1);
    end(&rig);
}

/* The first progress notification may take as long as the server's interval. */
TEST(a_connection_that_holds_at_last_is_kept)
{
    char *endpoints[] = {"tcp://a:1"};
    rig_t rig = begin(endpoints, 1);
    for (unsigned failures = 0; failures < 10; rig.now_us += 10000) {
        turn(&rig);
        if (client_feeds_link(&rig.feeds)->number && !rig.feeds.is_broken) {
            client_feeds_broken(&rig.feeds, client_feeds_link(&rig.feeds)->number, rig.now_us);
            failures++;
        }
    }
    while (rig.feeds.is_broken) {
        rig.now_us += 10000;
        turn(&rig);
    }
    uint64_t link = client_feeds_link(&rig.feeds)->number;
    for (uint64_t end_us = rig.now_us + PROGRESS_MS * 1000; rig.now_us < end_us;
         rig.now_us += 10000) {
        turn(&rig);
        assert_int_equal(client_feeds_link(&rig.feeds)->number, link);
    }
    end(&rig);
}

/* With authentication, progress notifications use the subscription's own topic, and a refusal uses another one. */
TEST(progress_on_the_own_topic_cancels_the_watch)
{
    char *endpoints[] = {"tcp://a:1"};
    rig_t rig = begin(endpoints, 1);
    while (!client_feeds_link(&rig.feeds)->number) {
        turn(&rig);
    }
    uint64_t link = client_feeds_link(&rig.feeds)->number;
    const slice_t closed[] = {slice("MEa\0\2", 5), slice_str("\1\3")};
    client_feeds_message(&rig.feeds, link, closed, 2, rig.now_us);
    turn(&rig);
    buf_t head = {0};
    native_mark_write(&head, &(native_mark_t){.revision = 1, .last = {.revision = 1}});
    const slice_t topics[] = {slice("Ea\0\4", 4), slice("Eab\0\3", 5), slice("Ea\0\3", 4)};
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(rig.cancelled, 0);
        client_feeds_message(&rig.feeds, link, (slice_t[]){topics[i], buf_slice(&head)}, 2,
                             rig.now_us);
        turn(&rig);
    }
    assert_true(rig.cancelled >= 1);
    buf_deinit(&head);
    end(&rig);
}

/* As with authentication enabled, a watch detects changes until progress notifications resume. */
TEST(a_member_that_publishes_nothing_is_asked)
{
    char *endpoints[] = {"tcp://a:1"};
    rig_t rig = begin(endpoints, 1);
    while (!client_feeds_link(&rig.feeds)->number) {
        turn(&rig);
    }
    buf_t head = {0};
    native_closed_write(&head);
    slice_t frames[] = {client_feed_mark_topic(rig.feeds.feeds[0]), buf_slice(&head)};
    uint64_t link = client_feeds_link(&rig.feeds)->number;
    for (int i = 0; i < 2; i++) { /* only one request */
        client_feeds_message(&rig.feeds, link, frames, 2, rig.now_us);
        turn(&rig);
    }
    assert_string_equal(rig.asked, "quoral.Native/Snapshotetcdserverpb.Watch/Watch");
    buf_clear(&head);
    native_mark_write(&head,
                      &(native_mark_t){.cluster_id = 0, .revision = 1, .last = {.revision = 1}});
    frames[1] = buf_slice(&head);
    client_feeds_message(&rig.feeds, link, frames, 2, rig.now_us);
    turn(&rig);
    assert_true(rig.cancelled >= 1);
    buf_deinit(&head);
    end(&rig);
}
