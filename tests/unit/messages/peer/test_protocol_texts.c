/* The texts that members of different versions compare. If a test here fails, restore the text in the product. */
#include <string.h>

#include "messages/errors.h"
#include "messages/peer/conflict.h"
#include "messages/remedies.h"
#include "store/mvcc/meta/capacity.h"
#include "tests/support/test.h"

TEST(the_errors_in_replies_between_members_keep_their_texts)
{
    static const struct {
        api_error_t error;
        const char *text;
    } sent[] = {
        {API_BAD_LEADER_TRANSFEREE, "etcdserver: bad leader transferee"},
        {API_COMPACTED, "etcdserver: mvcc: required revision has been compacted"},
        {API_FUTURE_REVISION, "etcdserver: mvcc: required revision is a future revision"},
        {API_LEADER_CHANGED, "etcdserver: leader changed"},
        {API_LEARNER_NOT_READY,
         "etcdserver: can only promote a learner member which is in sync with leader"},
        {API_MEMBER_BAD_URLS, "etcdserver: given member URLs are invalid"},
        {API_MEMBER_EXISTS, "etcdserver: member ID already exist"},
        {API_MEMBER_NOT_ENOUGH_STARTED,
         "etcdserver: re-configuration failed due to not enough started members"},
        {API_MEMBER_NOT_FOUND, "etcdserver: member not found"},
        {API_MEMBER_NOT_LEARNER, "etcdserver: can only promote a learner member"},
        {API_NEVER_VOTES, "quoral: this member runs with --replica and cannot be promoted: restart "
                          "it without that flag"},
        {API_NONE, ""},
        {API_NOT_CAPABLE, "etcdserver: not capable"},
        {API_NOT_LEADER, "etcdserver: not leader"},
        {API_NOT_MANAGED, "quoral: this cluster does not use --join, so it has no target number of "
                          "voters: use member add and member remove"},
        {API_NO_LEADER, "etcdserver: no leader"},
        {API_ONE_FOUNDER,
         "quoral: --join has only one founder, which would start a second cluster if it lost its "
         "data: first list all future voters in the leader's --join (or raise its "
         "--bootstrap-expect), and restart it"},
        {API_PEER_URL_EXISTS, "etcdserver: Peer URLs already exists"},
        {API_TIMEOUT, "etcdserver: request timed out"},
        {API_TIMEOUT_LEADER_FAIL,
         "etcdserver: request timed out, possibly due to previous leader failure"},
        {API_TOO_MANY_LEARNERS, "etcdserver: too many learner members in cluster"},
        {API_TOO_MANY_REQUESTS, "etcdserver: too many requests"},
        {API_TOO_MANY_VOTERS, "quoral: the number of voters must be between 1 and 64"},
        {API_UNHEALTHY, "etcdserver: unhealthy cluster"},
    };
    for (size_t i = 0; i < sizeof sent / sizeof *sent; i++) {
        assert_string_equal(api_error_text(sent[i].error), sent[i].text);
    }
}

TEST(a_text_identifies_one_error)
{
    for (int a = 0; a < API_ERRORS_COUNT; a++) {
        for (int b = 0; b < a; b++) {
            assert_string_not_equal(api_error_text((api_error_t)a), api_error_text((api_error_t)b));
        }
    }
}

TEST(the_notes_of_space_alarms_keep_their_texts)
{
    assert_string_equal(CAPACITY_WAIT_NOTE, "writes are waiting for disk space to be reclaimed");
    assert_string_equal(CAPACITY_DISK_NOTE, "a disk was full");
}

TEST(the_refusals_of_a_removed_member_keep_their_beginnings)
{
    assert_string_equal(REMOVED_MEMBER, "the member has been permanently removed from the cluster");
    assert_string_equal(REMOVED_NAME, "an operator has removed the member with this name");
}

static void assert_conflict(conflict_t conflict, const char *name, const char *cause)
{
    assert_string_equal(conflict_name(conflict), name);
    assert_int_equal(strncmp(conflict_explain(conflict), cause, strlen(cause)), 0);
}

/* A member stores the name, and quoralctl compares the first sentence. */
TEST(conflicts_keep_their_names_and_causes)
{
    assert_conflict(CONFLICT_RIVAL, "second-cluster",
                    "this member belongs to a second cluster, and the other one is serving.");
    assert_conflict(CONFLICT_REMOVED, "removed", "the cluster has continued without this member.");
    assert_conflict(CONFLICT_HISTORY, "lost-history",
                    "this member has committed writes that the cluster has lost, because another "
                    "member ran from an old copy of its disk.");
    assert_conflict(CONFLICT_DUPLICATE, "duplicate-id",
                    "another process runs with a copy of this member's data directory.");
    assert_conflict(CONFLICT_EMPTY, "empty-cluster",
                    "this member has founded an empty cluster, but another one with the same "
                    "--join is serving.");
}
