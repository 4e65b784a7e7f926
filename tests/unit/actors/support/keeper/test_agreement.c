/* Deciding from the members' responses which one has diverged. */
#include "actors/support/keeper/agreement.h"
#include "tests/support/test.h"

/* Responses of members 1 to count with these hashes; 0 = no response. */
static void fill(agreement_answer_t *answers, const uint64_t *hashes, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        answers[i] = (agreement_answer_t){.member = i + 1,
                                          .is_voter = true,
                                          .has_response = hashes[i] != 0,
                                          .rule = AGREEMENT_RULE,
                                          .hash = hashes[i],
                                          .revision = 100,
                                          .compacted = 50,
                                          .position = {200, 100, 50}};
    }
}

static void expect(const agreement_answer_t *answers, size_t count, agreement_t kind,
                   uint64_t member)
{
    agreement_verdict_t verdict = agreement_verdict(answers, count);
    assert_int_equal(verdict.kind, kind);
    assert_int_equal(verdict.member, member);
}

TEST(the_majority_identifies_the_diverged_member)
{
    static const struct {
        uint64_t hashes[5];
        size_t count;
        agreement_t kind;
        uint64_t member;
    } cases[] = {
        {{7}, 1, AGREEMENT_EQUAL, 0},
        {{7, 7}, 2, AGREEMENT_EQUAL, 0},
        {{7, 8}, 2, AGREEMENT_SPLIT, 2},
        {{7, 0}, 2, AGREEMENT_OPEN, 0},
        {{7, 7, 7}, 3, AGREEMENT_EQUAL, 0},
        {{7, 7, 8}, 3, AGREEMENT_DIFFERS, 3},
        {{8, 7, 7}, 3, AGREEMENT_DIFFERS, 1},
        {{7, 7, 0}, 3, AGREEMENT_INCOMPLETE, 0},
        {{7, 8, 0}, 3, AGREEMENT_OPEN, 0},
        {{7, 8, 9}, 3, AGREEMENT_SPLIT, 2},
        {{7, 7, 7, 8, 9}, 5, AGREEMENT_DIFFERS, 4},
        {{7, 7, 8, 8, 0}, 5, AGREEMENT_OPEN, 0},
        {{7, 7, 8, 8, 9}, 5, AGREEMENT_SPLIT, 3},
        {{7, 7, 8, 8}, 4, AGREEMENT_SPLIT, 3},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        agreement_answer_t answers[5];
        fill(answers, cases[i].hashes, cases[i].count);
        expect(answers, cases[i].count, cases[i].kind, cases[i].member);
    }
}

TEST(the_hash_of_the_majority_goes_with_the_verdict)
{
    agreement_answer_t answers[3];
    fill(answers, (const uint64_t[]){8, 7, 7}, 3);
    assert_int_equal(agreement_verdict(answers, 3).hash, 7);
}

TEST(a_hash_that_cannot_be_compared_is_neither_equal_nor_different)
{
    agreement_answer_t answers[3];
    fill(answers, (const uint64_t[]){7, 7, 8}, 3);
    answers[2].rule++;
    expect(answers, 3, AGREEMENT_INCOMPLETE, 0);
    answers[2].rule--;
    answers[2].compacted = 60; /* by an entry that the others have not applied yet */
    answers[2].position = (agreement_position_t){201, 100, 60};
    expect(answers, 3, AGREEMENT_INCOMPLETE, 0);
    answers[1].rule = 0; /* it has no hash */
    expect(answers, 3, AGREEMENT_OPEN, 0);
}

TEST(positions_that_no_log_can_produce_are_divergence)
{
    static const struct {
        agreement_position_t position; /* the others: 200, 100, 50 */
        bool differs;
    } cases[] = {
        {{200, 99, 50}, true},  {{200, 101, 50}, true},  {{200, 100, 49}, true},
        {{200, 100, 51}, true}, {{201, 99, 50}, true},   {{201, 100, 49}, true},
        {{199, 101, 50}, true}, {{199, 100, 51}, true},  {{201, 101, 50}, false},
        {{199, 99, 49}, false}, {{201, 100, 51}, false}, {{0, 0, 50}, false},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        for (size_t odd = 0; odd < 3; odd++) {
            agreement_answer_t answers[3];
            fill(answers, (const uint64_t[]){7, 7, 7}, 3);
            answers[odd].position = cases[i].position;
            agreement_verdict_t verdict = agreement_verdict(answers, 3);
            assert_int_equal(verdict.kind == AGREEMENT_DIFFERS, cases[i].differs);
            assert_int_equal(verdict.member, cases[i].differs ? odd + 1 : 0);
        }
    }
}

/* The hashes are equal, as they are when two snapshots differ only in their leases or users. */
TEST(different_restore_ids_are_divergence_and_a_missing_one_is_not)
{
    static const struct {
        uint64_t ids[5];
        size_t count;
        agreement_t kind;
        uint64_t member;
    } cases[] = {
        {{1, 1, 1}, 3, AGREEMENT_EQUAL, 0},   {{1, 1, 0}, 3, AGREEMENT_EQUAL, 0},
        {{0, 0, 1}, 3, AGREEMENT_EQUAL, 0},   {{1, 1, 2}, 3, AGREEMENT_DIFFERS, 3},
        {{2, 1, 1}, 3, AGREEMENT_DIFFERS, 1}, {{1, 2, 3}, 3, AGREEMENT_SPLIT, 2},
        {{0, 1, 2}, 3, AGREEMENT_OPEN, 0},    {{0, 0, 2, 1, 1}, 5, AGREEMENT_DIFFERS, 3},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        agreement_answer_t answers[5];
        fill(answers, (const uint64_t[]){7, 7, 7, 7, 7}, cases[i].count);
        for (size_t k = 0; k < cases[i].count; k++) {
            answers[k].restore_id = cases[i].ids[k];
        }
        expect(answers, cases[i].count, cases[i].kind, cases[i].member);
    }
}

TEST(learners_have_no_vote_but_may_differ)
{
    agreement_answer_t answers[4];
    fill(answers, (const uint64_t[]){7, 7, 7, 8}, 4);
    answers[3].is_voter = false;
    expect(answers, 4, AGREEMENT_DIFFERS, 4);
    fill(answers, (const uint64_t[]){7, 8, 8, 8}, 4);
    answers[2].is_voter = false;
    answers[3].is_voter = false;
    expect(answers, 4, AGREEMENT_SPLIT, 2);
}

TEST(one_member_is_repaired_at_a_time)
{
    agreement_answer_t answers[5];
    fill(answers, (const uint64_t[]){7, 7, 7, 8, 9}, 5);
    answers[4].is_in_repair = true;
    expect(answers, 5, AGREEMENT_OPEN, 0);
    answers[4].is_in_repair = false;
    answers[4].has_response = false;
    expect(answers, 5, AGREEMENT_DIFFERS, 4);
    answers[4].was_repaired = true; /* the outcome of its repair is unknown */
    expect(answers, 5, AGREEMENT_OPEN, 0);
    answers[4].has_response = true;
    answers[4].hash = 7;
    expect(answers, 5, AGREEMENT_DIFFERS, 4);
}

TEST(a_silent_replica_does_not_delay_the_repair_of_a_voter)
{
    agreement_answer_t answers[4];
    fill(answers, (const uint64_t[]){7, 7, 8, 0}, 4);
    answers[3].is_voter = false;
    answers[3].was_repaired = true;
    expect(answers, 4, AGREEMENT_DIFFERS, 3);
}

TEST(replicas_do_not_outvote_the_voters)
{
    agreement_answer_t answers[5];
    fill(answers, (const uint64_t[]){7, 7, 8, 8, 8}, 5);
    answers[3].is_voter = false;
    answers[4].is_voter = false;
    expect(answers, 5, AGREEMENT_DIFFERS, 3);
}

TEST(a_member_that_diverges_again_is_reported_first)
{
    agreement_answer_t answers[5];
    fill(answers, (const uint64_t[]){7, 7, 7, 8, 9}, 5);
    answers[4].was_repaired = true;
    expect(answers, 5, AGREEMENT_DIFFERS, 5);
}

/* This decides whose store may be sent to a member that is being repaired. */
TEST(a_member_in_repair_has_no_vote)
{
    agreement_answer_t answers[3];
    fill(answers, (const uint64_t[]){7, 7, 8}, 3);
    assert_int_equal(agreement_verdict(answers, 3).own, STANDING_RIGHT);
    fill(answers, (const uint64_t[]){8, 7, 7}, 3);
    assert_int_equal(agreement_verdict(answers, 3).own, STANDING_WRONG);
    fill(answers, (const uint64_t[]){7, 8, 0}, 3);
    answers[2].has_response = true;
    answers[2].is_in_repair = true;
    assert_int_equal(agreement_verdict(answers, 3).own, STANDING_OPEN);
    assert_int_equal(agreement_verdict(answers, 3).kind, AGREEMENT_SPLIT);
    answers[1] = answers[2];
    assert_int_equal(agreement_verdict(answers, 2).own, STANDING_RIGHT);
}

TEST(an_unresponsive_member_disputes_nothing)
{
    agreement_answer_t answers[5];
    fill(answers, (const uint64_t[]){7, 0, 0}, 3);
    answers[2].has_response = true;
    answers[2].is_in_repair = true;
    assert_int_equal(agreement_verdict(answers, 3).own, STANDING_UNDISPUTED);
    fill(answers, (const uint64_t[]){7, 7, 0, 0, 0}, 5);
    assert_int_equal(agreement_verdict(answers, 5).own, STANDING_UNDISPUTED);
    fill(answers, (const uint64_t[]){7, 7, 8, 0, 0}, 5);
    assert_int_equal(agreement_verdict(answers, 5).own, STANDING_OPEN);
}
