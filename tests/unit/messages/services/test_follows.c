/* Whether the keys that an instance declares cover the ranges of a change. */
#include "messages/services/follows.h"
#include "messages/services/instance.h"
#include "tests/support/test.h"

#define INSTANCE(follows) "{\"address\":\"tcp://a:1\"," follows "}"

static follows_t check(const char *value, const char *key, slice_t range_end)
{
    key_range_t range = {.key = slice_str(key), .range_end = range_end};
    return follows_check(slice_str(value), &range, 1);
}

TEST(a_prefix_covers_its_keys_and_ranges_within_it)
{
    static const char value[] = INSTANCE("\"follows\":[\"/a/\",\"/config/\"]");
    slice_t none = slice(NULL, 0);
    slice_t open = slice((const uint8_t *)"", 1);
    assert_int_equal(check(value, "/config/x", none), FOLLOWS_ALL);
    assert_int_equal(check(value, "/config", none), FOLLOWS_NOT);
    assert_int_equal(check(value, "/other/x", none), FOLLOWS_NOT);
    assert_int_equal(check(value, "/config/", slice_str("/config0")), FOLLOWS_ALL);
    assert_int_equal(check(value, "/config/a", slice_str("/config/b")), FOLLOWS_ALL);
    assert_int_equal(check(value, "/config/", slice_str("/config1")), FOLLOWS_NOT);
    assert_int_equal(check(value, "/config/", slice_str("/d")), FOLLOWS_NOT);
    assert_int_equal(check(value, "/config/", open), FOLLOWS_NOT);
    assert_int_equal(check(INSTANCE("\"follows\":[\"\"]"), "/config/", open), FOLLOWS_ALL);
}

TEST(a_single_key_covers_itself)
{
    static const char value[] = INSTANCE("\"follows_keys\":[\"/flags\"]");
    assert_int_equal(check(value, "/flags", slice(NULL, 0)), FOLLOWS_ALL);
    assert_int_equal(check(value, "/flags", slice((const uint8_t *)"/flags", 7)), FOLLOWS_ALL);
    assert_int_equal(check(value, "/flags", slice_str("/flagt")), FOLLOWS_NOT);
    assert_int_equal(check(value, "/flags/x", slice(NULL, 0)), FOLLOWS_NOT);
}

TEST(all_of_a_change_has_to_be_followed)
{
    static const char value[] = INSTANCE("\"follows\":[\"/a/\"],\"follows_keys\":[\"/b\"]");
    key_range_t ranges[] = {
        {.key = slice_str("/a/x")}, {.key = slice_str("/b")}, {.key = slice_str("/c")}};
    assert_int_equal(follows_check(slice_str(value), ranges, 2), FOLLOWS_ALL);
    assert_int_equal(follows_check(slice_str(value), ranges, 3), FOLLOWS_NOT);
    assert_int_equal(follows_check(slice_str(value), NULL, 0), FOLLOWS_ALL);
}

TEST(an_instance_without_the_fields_follows_nothing)
{
    static const char *const values[] = {INSTANCE("\"weight\":1"), INSTANCE("\"follows\":[]"),
                                         INSTANCE("\"follows\":\"/a\""),
                                         INSTANCE("\"follows\":[7]")};
    for (size_t i = 0; i < sizeof values / sizeof *values; i++) {
        assert_int_equal(check(values[i], "/a", slice(NULL, 0)), FOLLOWS_NOT);
    }
}

/* Discovery ignores invalid instances, so a change must not wait for them either. */
TEST(an_invalid_instance_is_reported_as_such)
{
    static const char *const values[] = {"",
                                         "7",
                                         "{}",
                                         "{\"address\":\"\"}",
                                         "{\"follows\":[\"/a\"]}",
                                         INSTANCE("\"state\":\"asleep\",\"follows\":[\"/a\"]"),
                                         INSTANCE("\"weight\":-1,\"follows\":[\"/a\"]")};
    for (size_t i = 0; i < sizeof values / sizeof *values; i++) {
        assert_int_equal(check(values[i], "/a", slice(NULL, 0)), FOLLOWS_NO_INSTANCE);
    }
    static const char value[] = INSTANCE("\"follows\":[\"/a\"]");
    buf_t long_value = {0};
    buf_text(&long_value, value);
    while (long_value.len < INSTANCE_BYTES_MAX) {
        buf_byte(&long_value, ' ');
    }
    assert_int_equal(follows_check(buf_slice(&long_value), NULL, 0), FOLLOWS_ALL);
    buf_byte(&long_value, ' ');
    assert_int_equal(follows_check(buf_slice(&long_value), NULL, 0), FOLLOWS_NO_INSTANCE);
    buf_deinit(&long_value);
}
