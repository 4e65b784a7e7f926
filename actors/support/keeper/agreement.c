#include "actors/support/keeper/agreement.h"

int64_t agreement_hashed_revision(int64_t requested, int64_t current, int64_t compacted)
{
    return requested >= compacted && requested <= current ? requested : current;
}

/* ---- two members ---- */

static bool is_usable(const agreement_answer_t *answer)
{
    return answer->has_response && !answer->is_in_repair;
}

/* The revision and the compacted revision depend only on the applied log (Raft paper, figure 3, State Machine Safety)
 * and never decrease. So a store cannot be ahead of one that has applied at least as many entries. */
static bool is_too_far_ahead(const agreement_position_t *a, const agreement_position_t *b)
{
    return a->index != 0 && a->index <= b->index &&
           (a->revision > b->revision || a->compacted > b->compacted);
}

static bool contradicts(const agreement_answer_t *a, const agreement_answer_t *b)
{
    return is_too_far_ahead(&a->position, &b->position) ||
           is_too_far_ahead(&a->position, &b->later) || is_too_far_ahead(&a->later, &b->position);
}

agreement_relation_t agreement_relate(const agreement_answer_t *a, const agreement_answer_t *b)
{
    if (!is_usable(a) || !is_usable(b)) {
        return RELATION_UNKNOWN;
    }
    if (a == b) {
        return RELATION_EQUAL;
    }
    if ((a->restore_id && b->restore_id && a->restore_id != b->restore_id) || contradicts(a, b) ||
        contradicts(b, a)) {
        return RELATION_DIFFERENT;
    }
    if (a->rule == 0 || a->rule != b->rule || a->revision != b->revision ||
        a->compacted != b->compacted) {
        return RELATION_UNKNOWN;
    }
    return a->hash == b->hash ? RELATION_EQUAL : RELATION_DIFFERENT;
}

/* ---- all members ---- */

typedef struct {
    const agreement_answer_t *answers;
    size_t count;
    size_t voters;
    size_t in_repair; /* of the voters */
    bool has_difference;
    const agreement_answer_t *best; /* the answer that the most voters are equal to; NULL = none */
    size_t votes;                   /* for `best`; 0 if a different answer has as many */
} votes_t;

static size_t count_voters(const votes_t *tally, const agreement_answer_t *answer,
                           agreement_relation_t relation)
{
    size_t voters = 0;
    for (size_t i = 0; i < tally->count; i++) {
        voters +=
            tally->answers[i].is_voter && agreement_relate(answer, &tally->answers[i]) == relation;
    }
    return voters;
}

/* Returns a member that differs from `answer`, or 0. One that was repaired before comes first: nothing else is repaired
 * as long as it differs. */
static uint64_t find_other(const votes_t *tally, const agreement_answer_t *answer)
{
    uint64_t member = 0;
    for (size_t i = 0; i < tally->count; i++) {
        const agreement_answer_t *other = &tally->answers[i];
        if (agreement_relate(answer, other) != RELATION_DIFFERENT) {
            continue;
        }
        if (other->was_repaired) {
            return other->member;
        }
        member = member ? member : other->member;
    }
    return member;
}

/* Equality is not transitive: a member without a restore id can be equal to two members that differ from each other.
 * Such a member supports both sides, but must not become the reference, which would hide their difference. */
static void find_best(votes_t *tally)
{
    bool is_tied = false;
    for (size_t i = 0; i < tally->count; i++) {
        const agreement_answer_t *answer = &tally->answers[i];
        if (!is_usable(answer) || (tally->has_difference && !find_other(tally, answer))) {
            continue;
        }
        size_t votes = count_voters(tally, answer, RELATION_EQUAL);
        if (!tally->best || votes > tally->votes) {
            tally->best = answer;
            tally->votes = votes;
            is_tied = false;
        } else if (votes == tally->votes) {
            is_tied |= agreement_relate(answer, tally->best) == RELATION_DIFFERENT;
        }
    }
    tally->votes = is_tied ? 0 : tally->votes;
}

static votes_t count_votes(const agreement_answer_t *answers, size_t count)
{
    votes_t tally = {.answers = answers, .count = count};
    for (size_t i = 0; i < count; i++) {
        tally.voters += answers[i].is_voter;
        tally.in_repair += answers[i].is_voter && answers[i].is_in_repair;
        tally.has_difference |= find_other(&tally, &answers[i]) != 0;
    }
    find_best(&tally);
    return tally;
}

/* Members are repaired one at a time. A repair stays open until a check has compared the repaired member again.
 * A member that neither votes nor responds does not delay the repair of others. */
static bool is_repair_open(const votes_t *tally)
{
    for (size_t i = 0; i < tally->count; i++) {
        const agreement_answer_t *answer = &tally->answers[i];
        bool is_known = agreement_relate(answer, tally->best) != RELATION_UNKNOWN;
        bool is_awaited = answer->is_voter || answer->has_response;
        if (answer->is_in_repair || (answer->was_repaired && is_awaited && !is_known)) {
            return true;
        }
    }
    return false;
}

static bool is_complete(const votes_t *tally)
{
    for (size_t i = 0; i < tally->count; i++) {
        if (agreement_relate(&tally->answers[i], tally->best) != RELATION_EQUAL) {
            return false;
        }
    }
    return true;
}

static size_t healthy_quorum(const votes_t *tally)
{
    return (tally->voters - tally->in_repair) / 2 + 1;
}

/* True if no member can reach a majority, whatever those that were not compared with it turn out to have. */
static bool is_split(const votes_t *tally)
{
    for (size_t i = 0; i < tally->count; i++) {
        const agreement_answer_t *answer = &tally->answers[i];
        size_t against = tally->in_repair + count_voters(tally, answer, RELATION_DIFFERENT);
        if (is_usable(answer) && tally->voters - against >= healthy_quorum(tally)) {
            return false;
        }
    }
    return tally->has_difference;
}

static standing_t own_standing(const votes_t *tally)
{
    const agreement_answer_t *own = &tally->answers[0];
    agreement_relation_t relation = tally->votes >= healthy_quorum(tally)
                                        ? agreement_relate(own, tally->best)
                                        : RELATION_UNKNOWN;
    if (relation != RELATION_UNKNOWN) {
        return relation == RELATION_EQUAL ? STANDING_RIGHT : STANDING_WRONG;
    }
    bool is_disputed = own->is_in_repair || count_voters(tally, own, RELATION_DIFFERENT) > 0;
    return is_disputed ? STANDING_OPEN : STANDING_UNDISPUTED;
}

agreement_verdict_t agreement_verdict(const agreement_answer_t *answers, size_t count)
{
    votes_t tally = count_votes(answers, count);
    agreement_verdict_t verdict = {.kind = AGREEMENT_OPEN,
                                   .own = own_standing(&tally),
                                   .has_difference = tally.has_difference};
    if (tally.votes > tally.voters / 2) {
        verdict.hash = tally.best->hash;
        if (!tally.has_difference) {
            verdict.kind = is_complete(&tally) ? AGREEMENT_EQUAL : AGREEMENT_INCOMPLETE;
        } else if (!is_repair_open(&tally)) {
            verdict.kind = AGREEMENT_DIFFERS;
            verdict.member = find_other(&tally, tally.best);
        }
    } else if (is_split(&tally)) {
        verdict.kind = AGREEMENT_SPLIT;
        verdict.member = find_other(&tally, is_usable(&answers[0]) ? &answers[0] : tally.best);
    }
    return verdict;
}
