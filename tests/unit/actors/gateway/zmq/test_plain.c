/* plain: a subscription that the publisher cannot serve gets a notice that explains why. */
#include "actors/gateway/zmq/plain.h"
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

TEST(an_invalid_subscription_gets_a_notice)
{
    publisher_rig_t *rig = publisher_rig_new(0, 0);
    publisher_rig_subscribe(rig, TEXT("W/a"));
    publisher_rig_subscribe(rig, TEXT("W"));
    publisher_rig_subscribe(rig, TEXT("W/%2F*"));
    publisher_rig_subscribe(rig, TEXT("W/%2A%25*"));
    publisher_rig_turn(rig);
    EXPECT(rig, "W/a|a subscription must consist of W, a key prefix and a final *");
    EXPECT(rig, "W|a subscription must consist of W, a key prefix and a final *");
    EXPECT(rig, "W/%2F*|in a key prefix, write * as %2A and % as %25; no other escapes are allowed");
    assert_int_equal(metrics_get(&rig->metrics, METRIC_NATIVE_REGISTRATIONS), 0);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_NATIVE_REGISTRATIONS_REFUSED), 3);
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
    publisher_rig_subscribe(rig, TEXT("K/config/*"));
    /* a subscription to progress notifications */
    publisher_rig_subscribe(rig, TEXT("MEa\x00\x02"));
    publisher_rig_turn(rig);
    EXPECT(rig, "|" PLAIN_HINT);
    EXPECT(rig, "/config/|" PLAIN_HINT);
    EXPECT(rig, "Metrics/|" PLAIN_HINT);
    EXPECT(rig, "K/config/*|" PLAIN_HINT);
    assert_false(publisher_is_wanted(rig->publisher));
    expect_nothing(rig);
    publisher_rig_free(&rig);
}

TEST(queued_notices_are_bounded)
{
    publisher_rig_t *rig = publisher_rig_new(0, 0);
    for (int i = 0; i < 2 * LIMIT_NATIVE_COMPLAINTS; i++) {
        publisher_rig_subscribe(rig, TEXT("W/a"));
    }
    publisher_rig_turn(rig);
    assert_int_equal(rig->count, LIMIT_NATIVE_COMPLAINTS);
    publisher_rig_subscribe(rig, TEXT("W/a")); /* never sent */
    publisher_rig_free(&rig);
}
