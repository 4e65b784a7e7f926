/* Keeps the number of voters at its target, and removes replicas that stay away.
 *
 * The changes converge. With the target reached, a replica is promoted only if it ranks above a managed voter. The
 * demotion that follows picks a voter that is down, which cannot be promoted again until it is back, or else the lowest
 * rank, which is below that of the promoted member. */
#include "actors/replicator/join_policy.h"

#include <assert.h>

/* A member's claim to a voter's seat. */
typedef enum { RANK_DOWN, RANK_NEVER_VOTES, RANK_ORDINARY, RANK_FOUNDER } rank_t;

static rank_t rank_of(const policy_member_t *member)
{
    if (member->never_votes) {
        return RANK_NEVER_VOTES;
    }
    return member->is_founder ? RANK_FOUNDER : RANK_ORDINARY;
}

bool policy_may_vote(const policy_member_t *member)
{
    return member->is_managed && member->learner && !member->never_votes;
}

bool policy_is_down(const policy_view_t *view, size_t position)
{
    return view->health[position].silent_us >= POLICY_SILENT_TIMEOUTS * view->election_timeout_us;
}

bool policy_has_healthy_majority(const policy_view_t *view, uint64_t excluded)
{
    size_t voters = 0;
    size_t healthy = 0;
    for (size_t i = 0; i < view->configuration->n_members; i++) {
        const policy_member_t *member = view->configuration->members[i];
        if (!member->learner && member->id != excluded) {
            voters++;
            healthy += view->health[i].is_healthy;
        }
    }
    return healthy > voters / 2;
}

static policy_decision_t decision_about(const policy_view_t *view, policy_action_t action,
                                        const policy_member_t *member)
{
    if (!member) {
        return (policy_decision_t){.action = POLICY_NOTHING};
    }
    policy_decision_t decision = {
        .action = action, .member = *member, .voters = view->configuration->voters};
    if (action == POLICY_PROMOTE || action == POLICY_DEMOTE) {
        decision.member.learner = action == POLICY_DEMOTE;
    }
    return decision;
}

/* ---- promotion ---- */

static bool outranks_a_voter(const policy_view_t *view, const policy_member_t *replica)
{
    for (size_t i = 0; i < view->configuration->n_members; i++) {
        const policy_member_t *member = view->configuration->members[i];
        if (member->is_managed && !member->learner && rank_of(member) < rank_of(replica)) {
            return true;
        }
    }
    return false;
}

/* A new voter must have caught up first, or it could stall commits (Raft dissertation, 4.2.1). It must also
 * have answered just now: promoting a replica that has crashed can cost a small cluster its quorum. */
static bool is_promotable(const policy_view_t *view, size_t position)
{
    const member_health_t *health = &view->health[position];
    return policy_may_vote(view->configuration->members[position]) && health->is_healthy &&
           health->silent_us < view->election_timeout_us / 2 &&
           health->healthy_us >= POLICY_STABLE_TIMEOUTS * view->election_timeout_us;
}

static const policy_member_t *choose_promotion(const policy_view_t *view, bool has_free_seat)
{
    const policy_member_t *best = NULL;
    for (size_t i = 0; i < view->configuration->n_members; i++) {
        const policy_member_t *member = view->configuration->members[i];
        if (is_promotable(view, i) && (!best || rank_of(member) > rank_of(best))) {
            best = member;
        }
    }
    return best && (has_free_seat || outranks_a_voter(view, best)) ? best : NULL;
}

/* ---- demotion ---- */

/* Whether a voter has not answered lately, but is not known to be down either, as after an election. */
static bool has_uncertain_voter(const policy_view_t *view)
{
    for (size_t i = 0; i < view->configuration->n_members; i++) {
        if (!view->configuration->members[i]->learner && !view->health[i].is_alive &&
            !policy_is_down(view, i)) {
            return true;
        }
    }
    return false;
}

/* Orders the voters for demotion, lowest first: by rank, then unhealthy before healthy, and the leader last. */
static unsigned demotion_order(const policy_view_t *view, size_t position)
{
    const policy_member_t *member = view->configuration->members[position];
    unsigned rank = policy_is_down(view, position) ? RANK_DOWN : rank_of(member);
    return rank << 2 | (unsigned)view->health[position].is_healthy << 1 |
           (member->id == view->leader);
}

/* If the chosen voter is needed for a healthy majority, the leader waits. Demoting a higher rank instead would only be
 * undone later. */
static const policy_member_t *choose_demotion(const policy_view_t *view)
{
    const policy_member_t *chosen = NULL;
    unsigned lowest = 0;
    for (size_t i = 0; i < view->configuration->n_members; i++) {
        const policy_member_t *member = view->configuration->members[i];
        unsigned order = demotion_order(view, i);
        if (member->is_managed && !member->learner && (!chosen || order < lowest)) {
            chosen = member;
            lowest = order;
        }
    }
    bool is_safe =
        chosen && !has_uncertain_voter(view) && policy_has_healthy_majority(view, chosen->id);
    return is_safe ? chosen : NULL;
}

bool policy_is_surplus(const Quoral__Configuration *configuration, uint64_t id)
{
    size_t voters = membership_count_voters(configuration);
    if (configuration->voters == 0 || voters <= configuration->voters) {
        return false;
    }
    const policy_member_t *voter = NULL;
    size_t by_rank[RANK_FOUNDER + 1] = {0};
    for (size_t i = 0; i < configuration->n_members; i++) {
        const policy_member_t *member = configuration->members[i];
        if (member->is_managed && !member->learner) {
            by_rank[rank_of(member)]++;
            voter = member->id == id ? member : voter;
        }
    }
    size_t position = 0; /* in the order of demotion, where a leader is the last of its rank */
    for (size_t rank = 0; voter && rank <= rank_of(voter); rank++) {
        position += by_rank[rank];
    }
    return voter && position <= voters - configuration->voters;
}

static policy_decision_t demote(const policy_view_t *view)
{
    const policy_member_t *member = choose_demotion(view);
    bool is_leader = member && member->id == view->leader;
    return decision_about(view, is_leader ? POLICY_HAND_OVER : POLICY_DEMOTE, member);
}

/* A replica that has the address of a voter that is down may be its replacement, or may just have been given that
 * address. It gets the voter's seat, but the voter remains a member, and can come back with its data. */
static const policy_member_t *choose_superseded(const policy_view_t *view)
{
    const Quoral__Configuration *configuration = view->configuration;
    for (size_t i = 0; i < configuration->n_members; i++) {
        const policy_member_t *voter = configuration->members[i];
        bool is_away = voter->is_managed && !voter->learner && policy_is_down(view, i);
        for (size_t k = 0; is_away && k < configuration->n_members; k++) {
            if (is_promotable(view, k) && membership_share_url(voter, configuration->members[k])) {
                return voter;
            }
        }
    }
    return NULL;
}

/* ---- restoring ---- */

/* One member's disk is not enough for a write to survive. Founders that have caught up are promoted first too, because
 * two voters would not survive the loss of either. */
static bool is_restore_complete(const policy_view_t *view)
{
    const Quoral__Configuration *configuration = view->configuration;
    bool has_free_seat = membership_count_voters(configuration) < configuration->voters;
    size_t founders = 0;
    for (size_t i = 0; i < configuration->n_members; i++) {
        const policy_member_t *member = configuration->members[i];
        bool has_data = member->is_founder && view->health[i].is_healthy;
        if (has_data && has_free_seat && policy_may_vote(member)) {
            return false;
        }
        founders += has_data && !member->learner;
    }
    return founders > view->founder_count / 2;
}

bool policy_may_begin_history(const policy_view_t *view)
{
    if (!view->configuration->is_restoring || view->founder_count <= 1) {
        return policy_has_healthy_majority(view, 0);
    }
    /* Open joining admits no applicants once authentication is enabled, so `member add` must be served. */
    bool is_closed = view->is_open && view->has_auth && view->configuration->n_members == 1;
    return is_closed || (is_restore_complete(view) && policy_has_healthy_majority(view, 0));
}

/* ---- the next change ---- */

static bool is_last_founder(const Quoral__Configuration *configuration, size_t position)
{
    size_t founders = 0;
    for (size_t i = 0; i < configuration->n_members; i++) {
        founders += configuration->members[i]->is_founder != 0;
    }
    return founders == 1 && configuration->members[position]->is_founder;
}

static const policy_member_t *choose_expiry(const policy_view_t *view)
{
    for (size_t i = 0; i < view->configuration->n_members; i++) {
        if (is_last_founder(view->configuration, i)) {
            continue; /* The PINGs to its address keep empty founders from founding a second cluster. */
        }
        const policy_member_t *member = view->configuration->members[i];
        if (member->is_managed && member->learner &&
            view->health[i].silent_us >= POLICY_EXPIRY_TIMEOUTS * view->election_timeout_us) {
            return member;
        }
    }
    return NULL;
}

policy_decision_t policy_maintain(const policy_view_t *view)
{
    size_t target = view->configuration->voters;
    size_t voters = membership_count_voters(view->configuration);
    if (target == 0 || !policy_has_healthy_majority(view, 0)) {
        return (policy_decision_t){.action = POLICY_NOTHING};
    }
    policy_decision_t decision =
        voters > target
            ? demote(view)
            : decision_about(view, POLICY_PROMOTE, choose_promotion(view, voters < target));
    if (decision.action == POLICY_NOTHING && voters == target) {
        decision = decision_about(view, POLICY_DEMOTE, choose_superseded(view));
    }
    return decision.action != POLICY_NOTHING
               ? decision
               : decision_about(view, POLICY_EXPIRE, choose_expiry(view));
}

static void assert_is_safe(const policy_view_t *view, const policy_decision_t *decision)
{
    policy_action_t action = decision->action;
    const policy_member_t *before = NULL;
    for (size_t i = 0; i < view->configuration->n_members; i++) {
        const policy_member_t *member = view->configuration->members[i];
        before = member->id == decision->member.id ? member : before;
    }
    assert(!before == (action == POLICY_ADMIT || action == POLICY_REPLACE));
    assert((decision->replaced != 0) == (action == POLICY_REPLACE));
    /* No application changes a member's right to vote, and no timer affects a member that is not managed. */
    bool changes_vote = before && !before->learner != !decision->member.learner;
    assert(changes_vote == (action == POLICY_PROMOTE || action == POLICY_DEMOTE));
    assert(decision->member.is_managed && decision->voters > 0);
    assert(action != POLICY_DEMOTE || decision->member.id != view->leader);
    assert(action == POLICY_UPDATE || policy_has_healthy_majority(view, 0));
}

bytes_t *policy_apply(const policy_view_t *view, const policy_decision_t *decision)
{
    assert(decision->action != POLICY_NOTHING && decision->action != POLICY_HAND_OVER);
    assert_is_safe(view, decision);
    membership_edit_t edit = {.voters = decision->voters};
    if (decision->action == POLICY_EXPIRE) {
        edit.dropped = decision->member.id; /* It may rejoin with its ID and its data. */
    } else {
        edit.member = &decision->member;
        edit.dropped = decision->replaced;
        edit.retires_id = decision->replaced != 0;
    }
    return membership_edit(view->configuration, &edit);
}
