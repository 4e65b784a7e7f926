/* Queries about unverified keys. A key is deleted if more members lack it than have it, and is otherwise valid once all
 * have responded. A member does not count if the key is unverified there too, if it has applied less, or if it has
 * diverged. Lost queries are repeated. A single member logs the keys once. */
#include <stdlib.h>

#include "store/migrate/unverified.h"
#include "store/mvcc/mvcc_internal.h"
#include "tests/support/keeper_rig.h"
#include "tests/support/peer_sample.h"
#include "tests/support/test.h"

enum { ASKER = 1, SECOND = 2, THIRD = 3, LATER_US = 1000000 };

/* Creates a cluster of `members`, with the unverified key "x", written by entry 2. */
static void fill(keeper_member_t *self, unsigned members, bool has_key)
{
    char *error = NULL;
    mvcc_t *mvcc = NULL;
    bool existed = false;
    bytes_t *configuration = peer_sample_members(members, false);
    mvcc_put_t put = {.key = slice_str(has_key ? "x" : "y")};
    assert_int_equal(mvcc_new(&mvcc, keeper_member_kv(self), &error), 0);
    mvcc_entry_begin(mvcc, 1, 1, 0);
    assert_int_equal(mvcc_meta_put(mvcc, MVCC_META_MEMBERS, bytes_slice(configuration)), 0);
    mvcc_raise_level(mvcc, 1);
    mvcc_entry_end(mvcc);
    mvcc_entry_begin(mvcc, 2, 1, 0);
    assert_int_equal(mvcc_put(mvcc, &put, NULL, &existed), 0);
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);
    mvcc_destroy(&mvcc);
    bytes_unref(&configuration);
}

static void write_row(keeper_member_t *self, const char *key, slice_t value)
{
    kv_batch_t *batch = kv_batch_new(keeper_member_kv(self));
    kv_batch_put(batch, slice_str(key), value);
    assert_int_equal(kv_write(keeper_member_kv(self), batch), 0);
    kv_batch_destroy(&batch);
}

static void doubt(keeper_member_t *self)
{
    write_row(self, "DKx", slice("\2\0", 2));
    keeper_restored(self, self->store);
}

static void apply_nothing(keeper_member_t *self)
{
    char *error = NULL;
    mvcc_t *mvcc = NULL;
    assert_int_equal(mvcc_new(&mvcc, keeper_member_kv(self), &error), 0);
    mvcc_entry_begin(mvcc, 3, 1, 0);
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);
    mvcc_destroy(&mvcc);
}

static void start(keeper_member_t *members, const bool *has_key)
{
    for (unsigned i = 0; i < 3; i++) {
        keeper_member_init(&members[i], i + 1);
        fill(&members[i], 3, has_key[i]);
    }
    doubt(&members[0]);
}

static void end(keeper_member_t *members)
{
    for (unsigned i = 0; i < 3; i++) {
        keeper_member_deinit(&members[i]);
    }
}

/* Delivers the query to the member, and its response back. */
static void exchange(keeper_member_t *members, uint64_t with)
{
    peer_msg_t *content = keeper_expect_peer(&members[0], with, PEER_DOUBTS);
    keeper_hear(&members[with - 1], ASKER, &content);
    content = keeper_expect_peer(&members[with - 1], ASKER, PEER_DOUBTS_ANSWER);
    keeper_hear(&members[0], with, &content);
}

/* `index` is the highest index that any member has applied. The lowest among the responders is always 2. */
static void expect_settle(keeper_member_t *asker, uint64_t index, bool returned, bool settled)
{
    actor_id_t to = ACTOR_NONE;
    msg_t *msg = keeper_next(asker, &to);
    assert_non_null(msg);
    assert_int_equal(to, ACTOR_APPLIER);
    assert_int_equal(msg->kind, MSG_SETTLE);
    assert_int_equal(msg->u.settle.index, index);
    assert_int_equal(msg->u.settle.since, 2);
    assert_int_equal(bytes_len(msg->u.settle.returned) > 0, returned);
    assert_int_equal(bytes_len(msg->u.settle.settled) > 0, settled);
    msg_free(&msg);
}

TEST(a_key_that_most_others_lack_is_deleted)
{
    keeper_member_t members[3];
    start(members, (const bool[]){true, false, false});
    exchange(members, SECOND);
    exchange(members, THIRD);
    expect_settle(&members[0], 2, true, false);
    end(members);
}

/* That member may be wrong itself, or the other one may not have responded. */
TEST(one_member_without_the_key_is_not_enough)
{
    keeper_member_t members[3];
    start(members, (const bool[]){true, false, true});
    exchange(members, SECOND);
    peer_msg_t *lost = keeper_expect_peer(&members[0], THIRD, PEER_DOUBTS);
    peer_msg_free(&lost);
    keeper_expect_silence(&members[0]);
    members[0].test.now_us += LATER_US;
    exchange(members, SECOND);
    exchange(members, THIRD);
    expect_settle(&members[0], 2, false, true);
    end(members);
}

TEST(a_member_at_which_the_key_is_unverified_does_not_count)
{
    keeper_member_t members[3];
    start(members, (const bool[]){true, false, true});
    write_row(&members[2], "DKx", slice("\2\0", 2));
    exchange(members, SECOND);
    exchange(members, THIRD);
    expect_settle(&members[0], 2, true, false);
    end(members);
}

TEST(a_key_that_all_others_have_is_valid)
{
    keeper_member_t members[3];
    start(members, (const bool[]){true, true, true});
    peer_msg_t *lost = keeper_expect_peer(&members[0], SECOND, PEER_DOUBTS);
    peer_msg_free(&lost);
    lost = keeper_expect_peer(&members[0], THIRD, PEER_DOUBTS);
    peer_msg_free(&lost);
    members[0].test.now_us += LATER_US; /* asked again, and nothing was concluded */
    exchange(members, SECOND);
    exchange(members, THIRD);
    expect_settle(&members[0], 2, false, true);
    end(members);
}

/* One member has deleted a lease. The other has applied more, and may have a lease that was granted since. */
TEST(the_verdict_carries_the_lowest_index_of_the_responders)
{
    keeper_member_t members[3];
    start(members, (const bool[]){true, false, false});
    apply_nothing(&members[2]);
    exchange(members, SECOND);
    exchange(members, THIRD);
    expect_settle(&members[0], 3, true, false);
    end(members);
}

/* A member that ran 0.1.0 may have modified a resurrected key, which shifted its revisions. */
TEST(diverged_members_do_not_judge_each_other)
{
    keeper_member_t members[3];
    start(members, (const bool[]){true, false, true});
    write_row(&members[1], "Mlevel_revision", slice("\7", 1));
    exchange(members, SECOND);
    exchange(members, THIRD);
    expect_settle(&members[0], 2, false, true);
    write_row(&members[0], "Mlevel_revision", slice("\5", 1)); /* now it differs from both */
    doubt(&members[0]);
    exchange(members, SECOND);
    exchange(members, THIRD);
    keeper_expect_silence(&members[0]);
    members[0].test.now_us += LATER_US;
    keeper_expect_silence(&members[0]);
    unsigned lines = 0;
    for (const outbox_line_t *line; (line = outbox_next_line(members[0].test.outbox));) {
        lines += strstr(line->fields, "\"revision\":1,\"remote-revision\":7") != NULL;
    }
    assert_int_equal(lines, 1);
    end(members);
}

TEST(no_query_is_sent_before_all_members_support_it)
{
    keeper_member_t member;
    mvcc_head_t head = {.applied_index = 2, .term = 1, .revision = 2, .compacted = -1};
    buf_t value = {0};
    keeper_member_init(&member, ASKER);
    fill(&member, 3, true);
    mvcc_head_write(&head, &value);
    write_row(&member, "Mhead", buf_slice(&value));
    doubt(&member);
    keeper_expect_silence(&member);
    buf_deinit(&value);
    keeper_member_deinit(&member);
}

TEST(a_member_that_has_applied_less_does_not_respond)
{
    keeper_member_t members[3];
    start(members, (const bool[]){true, false, false});
    peer_msg_t *question = keeper_expect_peer(&members[0], SECOND, PEER_DOUBTS);
    question->u.doubts.index++;
    keeper_hear(&members[1], ASKER, &question);
    keeper_expect_silence(&members[1]);
    end(members);
}

TEST(a_single_member_logs_the_keys_once)
{
    keeper_member_t member;
    keeper_member_init(&member, ASKER);
    fill(&member, 1, true);
    doubt(&member);
    unsigned lines = 0;
    for (int minute = 0; minute < 3; minute++) {
        keeper_expect_silence(&member);
        for (const outbox_line_t *line; (line = outbox_next_line(member.test.outbox));) {
            lines += strstr(line->fields, "\"keys\":1,\"first\":[\"x\"]") != NULL;
        }
        member.test.now_us += 60 * (uint64_t)LATER_US;
    }
    assert_int_equal(lines, 1);
    assert_int_equal(metrics_get(&member.metrics, METRIC_DOUBTFUL_KEYS), 1);
    keeper_member_deinit(&member);
}
