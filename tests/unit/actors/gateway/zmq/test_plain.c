/* plain: a subscriber to "K", a key prefix and "*" receives every change under that prefix, revision by revision, and
 * can detect from each message whether it has missed an earlier one. */
#include <stdio.h>
#include <stdlib.h>

#include "actors/gateway/zmq/plain.h"
#include "base/xalloc.h"
#include "tests/support/publisher_rig.h"
#include "tests/support/test.h"

#define TEXT(literal) slice(literal, sizeof(literal) - 1)

static void expect(publisher_rig_t *rig, slice_t joined)
{
    const published_t *message = publisher_rig_next(rig);
    assert_non_null(message);
    slice_t is = bytes_slice(message->joined);
    if (!slice_equal(is, joined)) {
        fail_msg("published: %.*s\nexpected:  %.*s", (int)is.len, (const char *)is.data,
                 (int)joined.len, (const char *)joined.data);
    }
}

#define EXPECT(rig, literal) expect(rig, TEXT(literal))

static void expect_nothing(publisher_rig_t *rig)
{
    assert_null(publisher_rig_next(rig));
}

/* The store is at revision 10, and the first progress notification has arrived. */
static publisher_rig_t *new_rig(slice_t subscription)
{
    publisher_rig_t *rig = publisher_rig_new(0, 0);
    publisher_rig_subscribe(rig, subscription);
    assert_int_equal(publisher_rig_create(rig, 10), 0);
    publisher_rig_turn(rig);
    publisher_rig_forget(rig);
    return rig;
}

static void delete (publisher_rig_t *rig, int64_t revision, slice_t key)
{
    publisher_rig_change(rig, revision, key, NULL, NULL);
}

TEST(the_first_message_has_the_start_revision)
{
    publisher_rig_t *rig = publisher_rig_new(0, 0);
    publisher_rig_subscribe(rig, TEXT("K/a/*"));
    publisher_rig_create(rig, 10);
    publisher_rig_turn(rig);
    EXPECT(rig, "K/a/*|10|10");
    expect_nothing(rig);
    publisher_rig_free(&rig);
}

TEST(a_message_has_a_whole_revision_and_names_the_previous_one)
{
    publisher_rig_t *rig = new_rig(TEXT("K/a/*"));
    publisher_rig_put(rig, 11, TEXT("/a/x"), TEXT("one"));
    publisher_rig_put(rig, 12, TEXT("/b/x"), TEXT("not asked for"));
    publisher_rig_put(rig, 13, TEXT("/a/x"), TEXT(""));
    publisher_rig_put(rig, 13, TEXT("/b/x"), TEXT("neither"));
    delete (rig, 13, TEXT("/a/y"));
    publisher_rig_put(rig, 13, TEXT("/a/z"), TEXT("three"));
    publisher_rig_deliver(rig);
    EXPECT(rig, "K/a/*|10|11|put|/a/x|one");
    EXPECT(rig, "K/a/*|11|13|put|/a/x||delete|/a/y||put|/a/z|three");
    expect_nothing(rig);
    publisher_rig_put(rig, 14, TEXT("/b/x"), TEXT(""));
    publisher_rig_deliver(rig);
    rig->now_us += RIG_PROGRESS_US;
    publisher_rig_turn(rig);
    EXPECT(rig, "K/a/*|13|14");
    expect_nothing(rig);
    publisher_rig_free(&rig);
}

TEST(each_subscription_has_its_own_messages)
{
    publisher_rig_t *rig = new_rig(TEXT("K*"));
    publisher_rig_put(rig, 11, TEXT("b"), TEXT("1"));
    publisher_rig_deliver(rig);
    publisher_rig_subscribe(rig, TEXT("Ka*"));
    publisher_rig_subscribe(rig, TEXT("Ka/b*"));
    publisher_rig_put(rig, 12, TEXT("a/b"), TEXT("2"));
    publisher_rig_put(rig, 12, TEXT("a"), TEXT("3"));
    publisher_rig_put(rig, 12, TEXT("c"), TEXT("4"));
    publisher_rig_deliver(rig);
    EXPECT(rig, "K*|10|11|put|b|1");
    EXPECT(rig, "Ka/b*|11|12|put|a/b|2");
    EXPECT(rig, "Ka*|11|12|put|a/b|2|put|a|3");
    EXPECT(rig, "K*|11|12|put|a/b|2|put|a|3|put|c|4");
    expect_nothing(rig);
    publisher_rig_free(&rig);
}

TEST(events_and_plain_changes_do_not_touch_each_other)
{
    publisher_rig_t *rig = new_rig(TEXT("K/a*"));
    publisher_rig_subscribe(rig, TEXT("E/a"));
    publisher_rig_put(rig, 11, TEXT("/a"), TEXT("1"));
    publisher_rig_put(rig, 12, TEXT("K/a"), TEXT("2"));
    publisher_rig_deliver(rig);
    const published_t *event = publisher_rig_next(rig);
    native_event_t read;
    assert_int_equal(native_event_read(bytes_slice(event->head), &read), 0);
    assert_int_equal(read.link_count, 1);
    assert_int_equal(read.links[0].subscription_len, 3);
    EXPECT(rig, "K/a*|10|11|put|/a|1");
    expect_nothing(rig);
    publisher_rig_free(&rig);
}

TEST(keys_may_have_any_bytes)
{
    publisher_rig_t *rig = new_rig(TEXT("K\x00\xff%2A%25*"));
    publisher_rig_put(rig, 11, TEXT("\x00\xff*%*\x00"), TEXT("\x00"));
    publisher_rig_put(rig, 12, TEXT("\x00\xff*"), TEXT("shorter"));
    publisher_rig_put(rig, 12, TEXT("\x00\xff%2A%25"), TEXT("not escaped in a key"));
    publisher_rig_deliver(rig);
    EXPECT(rig, "K\x00\xff%2A%25*|10|11|put|\x00\xff*%*\x00|\x00");
    expect_nothing(rig);
    publisher_rig_free(&rig);
}

TEST(a_key_longer_than_any_subscription_is_matched_by_its_beginning)
{
    publisher_rig_t *rig = publisher_rig_new(0, 0);
    enum { LONGEST = LIMIT_NATIVE_TOPIC_BYTES };
    buf_t text = {0};
    buf_byte(&text, 'K');
    while (text.len < LONGEST + 100) {
        buf_byte(&text, 'a');
    }
    slice_t key = slice(text.data + 1, text.len - 1);
    text.data[LONGEST - 1] = '*';
    publisher_rig_subscribe(rig, slice(text.data, LONGEST));
    publisher_rig_create(rig, 10);
    text.data[LONGEST - 1] = 'a';
    publisher_rig_put(rig, 11, key, TEXT("1"));
    publisher_rig_deliver(rig);
    const published_t *message = publisher_rig_next(rig);
    assert_non_null(message);
    assert_int_equal(bytes_len(message->topic), LONGEST);
    assert_int_equal(bytes_len(message->joined), LONGEST + key.len + sizeof "|10|11|put||1" - 1);
    publisher_rig_free(&rig);
    buf_deinit(&text);
}

/* The progress notification starts after the revision, so every subscriber that lacks it detects a gap. */
TEST(an_oversized_change_shows_as_a_gap_at_once)
{
    publisher_rig_t *rig = new_rig(TEXT("Kk*"));
    uint8_t *value = xcalloc(LIMIT_NATIVE_INLINE_BYTES, 1);
    publisher_rig_put(rig, 11, TEXT("k"), slice(value, LIMIT_NATIVE_INLINE_BYTES - 1));
    publisher_rig_deliver(rig);
    assert_int_equal(rig->count, 1);
    publisher_rig_forget(rig);
    publisher_rig_put(rig, 12, TEXT("k"), slice(value, LIMIT_NATIVE_INLINE_BYTES));
    publisher_rig_put(rig, 13, TEXT("k"), TEXT("small"));
    publisher_rig_deliver(rig);
    publisher_rig_turn(rig);
    EXPECT(rig, "Kk*|12|13|put|k|small");
    EXPECT(rig, "Kk*|13|13");
    expect_nothing(rig);
    publisher_rig_free(&rig);
    free(value);
}

static void put_many(publisher_rig_t *rig, int64_t revision, int count)
{
    for (int i = 0; i < count; i++) {
        char key[16];
        int len = snprintf(key, sizeof key, "k%d", i);
        publisher_rig_put(rig, revision, slice(key, (size_t)len), TEXT(""));
    }
    publisher_rig_deliver(rig);
    publisher_rig_turn(rig);
}

TEST(a_large_revision_is_a_gap_only_where_it_exceeds_the_limit)
{
    publisher_rig_t *rig = new_rig(TEXT("Kk*"));
    put_many(rig, 11, LIMIT_NATIVE_PLAIN_CHANGES);
    assert_int_equal(rig->count, 1);
    publisher_rig_forget(rig);
    publisher_rig_subscribe(rig, TEXT("Kk256*"));
    publisher_rig_turn(rig);
    EXPECT(rig, "Kk256*|11|11");
    put_many(rig, 12, LIMIT_NATIVE_PLAIN_CHANGES + 1);
    EXPECT(rig, "Kk256*|11|12|put|k256|");
    EXPECT(rig, "Kk*|12|12");
    expect_nothing(rig);
    put_many(rig, 13, LIMIT_NATIVE_REVISION_EVENTS + 1); /* above the limit for publishing at all */
    EXPECT(rig, "Kk256*|13|13");
    EXPECT(rig, "Kk*|13|13");
    expect_nothing(rig);
    publisher_rig_free(&rig);
}

TEST(an_invalid_subscription_gets_a_notice)
{
    publisher_rig_t *rig = publisher_rig_new(1, 0);
    publisher_rig_subscribe(rig, TEXT("K/a"));
    publisher_rig_subscribe(rig, TEXT("K"));
    publisher_rig_subscribe(rig, TEXT("K/%2F*"));
    publisher_rig_turn(rig);
    EXPECT(rig, "K/a|a subscription must consist of K, a key prefix and a final *");
    EXPECT(rig, "K|a subscription must consist of K, a key prefix and a final *");
    EXPECT(rig, "K/%2F*|in a key prefix, write * as %2A and % as %25; no other escapes are allowed");
    assert_int_equal(metrics_get(&rig->metrics, METRIC_NATIVE_REGISTRATIONS), 0);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_NATIVE_REGISTRATIONS_REFUSED), 3);
    publisher_rig_subscribe(rig, TEXT("K/a*"));
    publisher_rig_subscribe(rig, TEXT("K/b*"));
    publisher_rig_turn(rig);
    EXPECT(rig, "K/b*|too many subscriptions are registered");
    publisher_rig_turn(rig);
    expect_nothing(rig);
    publisher_rig_free(&rig);
}

TEST(first_attempts_get_a_hint)
{
    publisher_rig_t *rig = publisher_rig_new(0, 0);
    publisher_rig_subscribe(rig, TEXT(""));
    publisher_rig_subscribe(rig, TEXT("/config/"));
    publisher_rig_subscribe(rig, TEXT("Metrics/"));
    /* a subscription to progress notifications */
    publisher_rig_subscribe(rig, TEXT("MEa\x00\x02"));
    publisher_rig_turn(rig);
    EXPECT(rig, "|" PLAIN_HINT);
    EXPECT(rig, "/config/|" PLAIN_HINT);
    EXPECT(rig, "Metrics/|" PLAIN_HINT);
    expect_nothing(rig);
    publisher_rig_free(&rig);
}

/* "K/a*b*" begins with "K/a*", whose subscribers would mistake the notice for one of their messages. */
TEST(notices_do_not_reach_other_subscribers)
{
    publisher_rig_t *rig = new_rig(TEXT("K/a*"));
    publisher_rig_subscribe(rig, TEXT("K/a*b*"));
    publisher_rig_unsubscribe(rig, TEXT("K/a")); /* is not that subscription either */
    publisher_rig_turn(rig);
    expect_nothing(rig);
    rig->now_us += 2 * RIG_LINGER_US;
    publisher_rig_turn(rig);
    EXPECT(rig, "K/a*|10|10");
    publisher_rig_free(&rig);
}

TEST(queued_notices_are_bounded)
{
    publisher_rig_t *rig = publisher_rig_new(0, 0);
    for (int i = 0; i < 2 * LIMIT_NATIVE_COMPLAINTS; i++) {
        publisher_rig_subscribe(rig, TEXT("K/a"));
    }
    publisher_rig_turn(rig);
    assert_int_equal(rig->count, LIMIT_NATIVE_COMPLAINTS);
    publisher_rig_subscribe(rig, TEXT("K/a")); /* never sent */
    publisher_rig_free(&rig);
}

TEST(with_authentication_a_notice_replaces_the_changes)
{
    publisher_rig_t *rig = new_rig(TEXT("K/a*"));
    publisher_set_mode(rig->publisher, PUBLISH_CLOSED);
    publisher_call_ended(rig->publisher, rig->now_us);
    rig->now_us += RIG_PROGRESS_US;
    publisher_rig_turn(rig);
    EXPECT(rig, "K/a*|" PLAIN_NEEDS_CURVE);
    expect_nothing(rig);
    publisher_rig_free(&rig);
}

/* A subscriber without a client library detects a failure only by silence. */
TEST(a_member_without_a_leader_publishes_nothing)
{
    publisher_rig_t *rig = new_rig(TEXT("K/a*"));
    publisher_leader(rig->publisher, false);
    rig->now_us += RIG_PROGRESS_US;
    publisher_rig_turn(rig);
    expect_nothing(rig);
    assert_int_equal(publisher_deadline(rig->publisher), rig->now_us + RIG_PROGRESS_US);
    publisher_leader(rig->publisher, true);
    rig->now_us += RIG_PROGRESS_US;
    publisher_rig_turn(rig);
    EXPECT(rig, "K/a*|10|10");
    publisher_rig_free(&rig);
}

/* A diverged store is replaced by one with fewer revisions. The next progress notification matches no subscriber's
 * position. */
TEST(subscribers_of_a_diverged_store_detect_a_gap)
{
    publisher_rig_t *rig = new_rig(TEXT("Ka*"));
    publisher_store_differed(rig->publisher);
    publisher_call_ended(rig->publisher, rig->now_us);
    rig->now_us += RIG_PROGRESS_US;
    publisher_call_began(rig->publisher);
    publisher_rig_create(rig, 8);
    publisher_leader(rig->publisher, false); /* the publisher also waits for a leader */
    publisher_rig_turn(rig);
    expect_nothing(rig);
    publisher_leader(rig->publisher, true);
    rig->now_us += RIG_PROGRESS_US;
    publisher_rig_turn(rig);
    EXPECT(rig, "Ka*|9223372036854775807|8");
    EXPECT(rig, "Ka*|8|8");
    expect_nothing(rig);
    publisher_rig_free(&rig);
}
