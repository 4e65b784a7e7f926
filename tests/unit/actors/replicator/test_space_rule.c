/* What a member does about its full disk. */
#include "actors/replicator/space_rule.h"
#include "messages/limits.h"
#include "tests/support/test.h"

static const uint64_t MIB = 1 << 20;

/* A follower with a reserve of 100 MiB and a store of 500 MiB. */
static space_facts_t follower(uint64_t free_mib, space_need_t need, uint64_t missing_mib)
{
    return (space_facts_t){
        .disk = {.left = free_mib > 100 ? (free_mib - 100) * MIB : 0,
                 .reserve = 100 * MIB,
                 .reserve_used = free_mib < 100 ? (100 - free_mib) * MIB : 0},
        .store_bytes = 500 * MIB,
        .wal_free_bytes = 8 * MIB,
        .leader = {.need = need, .missing_bytes = missing_mib * MIB, .store_bytes = 500 * MIB}};
}

static space_state_t next(space_state_t state, space_facts_t facts)
{
    return space_rule_next(state, &facts);
}

TEST(a_member_pauses_above_its_reserve_and_resumes_later)
{
    assert_int_equal(next(SPACE_AMPLE, follower(111, NEED_NONE, 0)), SPACE_AMPLE);
    assert_int_equal(next(SPACE_AMPLE, follower(109, NEED_NONE, 0)), SPACE_PAUSED);
    assert_int_equal(next(SPACE_PAUSED, follower(119, NEED_NONE, 1)), SPACE_PAUSED);
    assert_int_equal(next(SPACE_PAUSED, follower(121, NEED_NONE, 1)), SPACE_AMPLE);
}

TEST(a_current_member_pauses_only_if_a_majority_has_space)
{
    assert_int_equal(next(SPACE_AMPLE, follower(0, NEED_SPACE, 0)), SPACE_BORROWING);
    assert_int_equal(next(SPACE_AMPLE, follower(0, NEED_QUORUM, 0)), SPACE_BORROWING);
    assert_int_equal(next(SPACE_BORROWING, follower(0, NEED_NONE, 0)), SPACE_PAUSED);
}

TEST(neither_a_leader_nor_a_member_of_a_mixed_cluster_pauses)
{
    space_facts_t facts = follower(0, NEED_NONE, 0);
    facts.is_leader = true;
    assert_int_equal(next(SPACE_AMPLE, facts), SPACE_BORROWING);
    assert_int_equal(next(SPACE_PAUSED, follower(0, NEED_ALWAYS, 0)), SPACE_BORROWING);
}

TEST(a_member_that_has_paused_before_a_shared_disk_was_known_resumes)
{
    space_facts_t facts = follower(0, NEED_SPACE, 0);
    facts.has_just_frozen = true;
    assert_int_equal(next(SPACE_PAUSED, facts), SPACE_BORROWING);
    facts.leader.missing_bytes = MIB;
    assert_int_equal(next(SPACE_PAUSED, facts), SPACE_PAUSED);
}

TEST(a_member_that_has_just_frozen_does_not_apply_a_log_that_would_fill_its_disk)
{
    space_facts_t facts = follower(30, NEED_QUORUM, 0);
    facts.has_just_frozen = true;
    facts.unapplied_bytes = 60 * MIB;
    assert_int_equal(next(SPACE_LOG_ONLY, facts), SPACE_LOG_ONLY);
    facts.unapplied_bytes = MIB;
    assert_int_equal(next(SPACE_LOG_ONLY, facts), SPACE_BORROWING);
}

TEST(a_member_catches_up_only_if_half_of_its_reserve_remains)
{
    assert_int_equal(next(SPACE_PAUSED, follower(100, NEED_SPACE, 16)), SPACE_BORROWING);
    space_facts_t facts = follower(100, NEED_SPACE, 26);
    assert_int_equal(next(SPACE_PAUSED, facts), SPACE_PAUSED);
    facts.is_behind = true;
    assert_int_equal(next(SPACE_AMPLE, facts), SPACE_PAUSED);
}

TEST(a_member_risks_a_close_fit_only_if_it_has_no_other_way)
{
    assert_int_equal(next(SPACE_PAUSED, follower(100, NEED_QUORUM, 24)), SPACE_BORROWING);
    space_facts_t facts = follower(100, NEED_SPACE, 24);
    facts.is_behind = true;
    assert_int_equal(next(SPACE_PAUSED, facts), SPACE_PAUSED);
    assert_int_equal(next(SPACE_BORROWING, facts), SPACE_BORROWING);
    facts.leader.store_bytes = 300 * MIB;
    assert_int_equal(next(SPACE_PAUSED, facts), SPACE_BORROWING);
    facts.leader.store_bytes = MIB;
    assert_int_equal(next(SPACE_PAUSED, facts), SPACE_WANTS_SNAPSHOT);
}

TEST(a_member_finishes_its_writes_only_if_all_that_it_has_missed_fits)
{
    space_facts_t facts = follower(100, NEED_SPACE, 16);
    assert_true(space_rule_can_finish_writes(&facts));
    facts.leader.missing_bytes = 18 * MIB;
    assert_false(space_rule_can_finish_writes(&facts));
    facts.leader.missing_bytes = SPACE_MISSING_UNKNOWN;
    assert_true(space_rule_can_finish_writes(&facts));
    facts.unapplied_bytes = 25 * MIB;
    assert_false(space_rule_can_finish_writes(&facts));
}

TEST(a_quorum_may_use_the_wal_of_a_member_that_cannot_apply)
{
    assert_int_equal(next(SPACE_PAUSED, follower(0, NEED_QUORUM, 7)), SPACE_LOG_ONLY);
    assert_int_equal(next(SPACE_PAUSED, follower(0, NEED_QUORUM, 8)), SPACE_PAUSED);
    assert_int_equal(next(SPACE_PAUSED, follower(100, NEED_QUORUM, 60)), SPACE_LOG_ONLY);
    assert_int_equal(next(SPACE_LOG_ONLY, follower(0, NEED_SPACE, 0)), SPACE_PAUSED);
}

TEST(the_early_allocation_of_a_segment_does_not_change_how_much_a_member_may_log)
{
    for (uint64_t spare_mib = 0; spare_mib * MIB <= LIMIT_WAL_SEGMENT_BYTES; spare_mib++) {
        space_facts_t facts = follower(42 - spare_mib, NEED_QUORUM, 8 + 15);
        facts.wal_spare_bytes = spare_mib * MIB;
        assert_int_equal(next(SPACE_LOG_ONLY, facts), SPACE_LOG_ONLY);
        facts =
            follower(40 - spare_mib, NEED_QUORUM, 8); /* the spare reaches into the last quarter */
        facts.wal_spare_bytes = spare_mib * MIB;
        assert_int_equal(next(SPACE_LOG_ONLY, facts), SPACE_PAUSED);
    }
}

TEST(a_burst_must_fit_into_either_the_current_segment_or_the_further_ones)
{
    space_facts_t facts = follower(42, NEED_QUORUM, 0);
    assert_true(space_rule_can_log(&facts, 15 * MIB));
    assert_false(space_rule_can_log(&facts, 16 * MIB));
    facts = follower(40, NEED_QUORUM, 0);
    assert_true(space_rule_can_log(&facts, 7 * MIB));
    assert_false(space_rule_can_log(&facts, 8 * MIB));
}

TEST(a_snapshot_must_fit_and_either_free_space_or_restore_the_quorum)
{
    space_facts_t facts = follower(100, NEED_NONE, 1000);
    facts.leader.store_bytes = 45 * MIB;
    assert_int_equal(next(SPACE_PAUSED, facts), SPACE_PAUSED);
    facts.leader.store_bytes = 30 * MIB;
    assert_int_equal(next(SPACE_PAUSED, facts), SPACE_WANTS_SNAPSHOT);
    facts.store_bytes = 30 * MIB;
    assert_int_equal(next(SPACE_PAUSED, facts), SPACE_PAUSED);
    facts.leader.need = NEED_QUORUM;
    assert_int_equal(next(SPACE_PAUSED, facts), SPACE_WANTS_SNAPSHOT);
}

TEST(a_paused_member_fetches_a_compaction_that_is_within_reach)
{
    space_facts_t facts = follower(100, NEED_NONE, 10);
    facts.leader.store_bytes = 300 * MIB;
    assert_int_equal(next(SPACE_PAUSED, facts), SPACE_BORROWING);
}

TEST(a_compaction_in_its_own_log_frees_a_frozen_member)
{
    space_facts_t facts = follower(70, NEED_NONE, 0);
    facts.leader.store_bytes = MIB;
    assert_int_equal(next(SPACE_PAUSED, facts), SPACE_PAUSED); /* it has applied the compaction */
    facts.unapplied_bytes = 19 * MIB;
    assert_int_equal(next(SPACE_PAUSED, facts), SPACE_BORROWING);
    facts.unapplied_bytes = 21 * MIB;
    assert_int_equal(next(SPACE_PAUSED, facts), SPACE_WANTS_SNAPSHOT);
    facts.leader.need = NEED_QUORUM;
    assert_int_equal(next(SPACE_LOG_ONLY, facts), SPACE_WANTS_SNAPSHOT);
}

/* A measurement of the disk can be out of date, so the WAL can take one segment more than the rule has counted. */
TEST(a_small_snapshot_frees_a_member_however_much_it_has_logged)
{
    for (uint64_t free_mib = 100 / 4 - (LIMIT_WAL_SEGMENT_BYTES >> 20); free_mib < 100;
         free_mib++) {
        for (space_need_t need = NEED_NONE; need <= NEED_QUORUM; need++) {
            space_facts_t facts = follower(free_mib, need, 0);
            facts.unapplied_bytes = 60 * MIB;
            facts.leader.store_bytes = MIB;
            assert_int_equal(next(SPACE_LOG_ONLY, facts), SPACE_WANTS_SNAPSHOT);
        }
    }
}

TEST(a_snapshot_leaves_half_of_the_remaining_reserve_and_never_takes_the_last_of_it)
{
    space_facts_t facts = follower(40, NEED_NONE, 1000);
    facts.leader.store_bytes = 14 * MIB;
    assert_int_equal(next(SPACE_PAUSED, facts), SPACE_WANTS_SNAPSHOT);
    facts.leader.store_bytes = 16 * MIB;
    assert_int_equal(next(SPACE_PAUSED, facts), SPACE_PAUSED);
    facts = follower(6, NEED_NONE, 1000);
    facts.leader.store_bytes = 1;
    assert_int_equal(next(SPACE_PAUSED, facts), SPACE_PAUSED);
}

TEST(a_member_with_too_little_space_for_its_snapshot_pauses_again)
{
    space_facts_t facts = follower(540, NEED_NONE, 0);
    facts.leader.missing_bytes = SPACE_MISSING_SNAPSHOT;
    assert_int_equal(next(SPACE_AMPLE, facts), SPACE_PAUSED);
    facts.leader.store_bytes = 450 * MIB;
    assert_int_equal(next(SPACE_AMPLE, facts), SPACE_AMPLE);
}

TEST(fast_writes_wait_once_before_a_member_pauses)
{
    space_facts_t facts = follower(100, NEED_NONE, 0);
    assert_int_equal(next(SPACE_RECLAIMING, facts), SPACE_PAUSED);
    facts.may_reclaim = true;
    assert_int_equal(next(SPACE_AMPLE, facts), SPACE_RECLAIMING);
    assert_int_equal(next(SPACE_PAUSED, facts), SPACE_PAUSED);
}

TEST(a_member_stays_frozen_until_the_snapshot_that_it_needs_fits)
{
    space_facts_t facts = follower(400, NEED_NONE, 0);
    facts.leader.missing_bytes = SPACE_MISSING_UNKNOWN; /* the log may do */
    assert_int_equal(next(SPACE_PAUSED, facts), SPACE_AMPLE);
    facts.leader.missing_bytes = SPACE_MISSING_SNAPSHOT;
    facts.disk.left += space_rule_lacking_bytes(&facts) - 1;
    assert_int_equal(next(SPACE_PAUSED, facts), SPACE_PAUSED);
    facts.disk.left++;
    assert_int_equal(next(SPACE_PAUSED, facts), SPACE_AMPLE);
}

TEST(emptying_a_member_helps_only_if_the_store_has_shrunk_enough)
{
    space_facts_t facts = follower(100, NEED_NONE, 1000);
    assert_false(space_rule_fits_if_emptied(&facts));
    facts.leader.store_bytes = 400 * MIB;
    assert_true(space_rule_fits_if_emptied(&facts));
}
