/* join_policy: the leader's rules for members that run with --join (docs/internals/consensus.md#joining). Pure
 * functions that map a committed configuration and the health of its members to the next change.
 *
 * Every change adds or removes at most one voter, so the quorums before and after it overlap (Raft dissertation, 4.1).
 * No timer alone removes or demotes a voter: that takes a successor, or more voters than the target. */
#pragma once

#include <join.pb-c.h>

#include "actors/replicator/member_health.h"
#include "actors/replicator/membership.h"

typedef Quoral__ConfigurationMember policy_member_t;

/* In election timeouts. */
enum {
    POLICY_SILENT_TIMEOUTS = 3,  /* a member counts as down, and its successor may replace it */
    POLICY_STABLE_TIMEOUTS = 3,  /* a replica has been healthy for long enough to vote */
    POLICY_EXPIRY_TIMEOUTS = 600 /* a silent replica is removed: ten minutes by default */
};

typedef struct {
    const Quoral__Configuration *configuration;
    const member_health_t *health; /* of each member of the configuration, in the same order */
    uint64_t leader;
    uint64_t election_timeout_us;
    bool uses_join;       /* the leader runs with --join */
    size_t founder_count; /* in its --join */
    bool is_open;         /* and with --allow-open-join */
    bool is_auth_known;   /* the leader has applied all entries of earlier terms */
    bool has_auth;        /* authentication is enabled */
} policy_view_t;

typedef enum {
    POLICY_NOTHING,
    POLICY_ADMIT,
    POLICY_REPLACE,
    POLICY_UPDATE,
    POLICY_PROMOTE,
    POLICY_DEMOTE,
    POLICY_EXPIRE,
    POLICY_HAND_OVER /* the leader itself is to be demoted, so another voter must lead */
} policy_action_t;

typedef struct {
    policy_action_t action;
    /* The member that the action is about. It borrows from the view and from the application. */
    policy_member_t member;
    uint64_t replaced; /* for POLICY_REPLACE */
    uint32_t voters;   /* the target after the change */
    /* For an application that causes no change. The caller frees the reason, which may be NULL. */
    Quoral__JoinReply__Verdict verdict;
    char *reason;
} policy_decision_t;

/* ---- join_policy_applications.c ---- */
/* Decides on an application that join_application_decode has accepted. After the resulting change, the same application
 * is ACCEPTED without another one. */
policy_decision_t policy_decide(const policy_view_t *view,
                                const Quoral__JoinApplication *application);

/* ---- join_policy.c ---- */
/* Returns the next promotion, demotion or expiry. */
policy_decision_t policy_maintain(const policy_view_t *view);
/* Returns the configuration after the decision, or NULL if it would be too large. The caller owns it. */
bytes_t *policy_apply(const policy_view_t *view, const policy_decision_t *decision);
/* Whether the leader may draw the history ID, after which a restored cluster starts to serve. */
bool policy_may_begin_history(const policy_view_t *view);
/* Whether the member at this position has been silent for POLICY_SILENT_TIMEOUTS. */
bool policy_is_down(const policy_view_t *view, size_t position);
/* Whether a majority of the voters is healthy, in the configuration without `excluded`, which may be 0. */
bool policy_has_healthy_majority(const policy_view_t *view, uint64_t excluded);
/* Whether this voter is to be demoted even if it leads, because there are more voters than the target. */
bool policy_is_surplus(const Quoral__Configuration *configuration, uint64_t id);
/* Whether the member is a read replica that may be promoted. */
bool policy_may_vote(const policy_member_t *member);
