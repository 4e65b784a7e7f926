#include "server/storage/force_policy.h"
#include "tests/support/peer_rig.h"
#include "tests/support/test.h"

/* Each digit is a member ID. Member 1 decides, and member 9 has been removed. */
static force_decision_t decide(const char *members, const char *answering, const char *url, bool is_left_over)
{
    bytes_t *configuration = peer_rig_members_of(members, "9");
    urls_t urls = {0};
    assert_null(urls_parse(&urls, url));
    uint64_t ids[9] = {0};
    for (size_t i = 0; answering[i]; i++) {
        ids[i] = (uint64_t)(answering[i] - '0');
    }
    force_decision_t decision = force_decide(&(force_facts_t){.configuration = bytes_slice(configuration),
                                                              .member_id = 1,
                                                              .urls = &urls,
                                                              .is_left_over = is_left_over,
                                                              .answering = ids,
                                                              .answering_count = strlen(answering)});
    urls_deinit(&urls);
    bytes_unref(&configuration);
    return decision;
}

#define HOME  "http://m1:1"
#define SPARE "http://spare:1"

TEST(the_flag_applies_without_a_quorum)
{
    assert_int_equal(decide("123", "00", HOME, false), FORCE_APPLY);
    assert_int_equal(decide("123", "", SPARE, false), FORCE_APPLY);
    assert_int_equal(decide("123", "9", HOME, false), FORCE_APPLY);
    assert_int_equal(decide("12345", "22", HOME, false), FORCE_APPLY);
    assert_int_equal(decide("1", "", SPARE, false), FORCE_APPLY);
}

TEST(the_flag_is_ignored_if_it_is_needless_or_left_over)
{
    assert_int_equal(decide("123", "2", HOME, false), FORCE_IGNORE);
    assert_int_equal(decide("123", "78", HOME, false), FORCE_IGNORE);
    assert_int_equal(decide("123", "", HOME, true), FORCE_IGNORE);
    assert_int_equal(decide("123", "", SPARE, true), FORCE_IGNORE);
}

TEST(a_copy_does_not_start_as_an_ordinary_member)
{
    assert_int_equal(decide("123", "23", SPARE, false), FORCE_REFUSE);
    assert_int_equal(decide("123", "1", HOME, false), FORCE_REFUSE);
}
