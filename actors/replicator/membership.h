/* membership: who belongs to the cluster, as encoded quoral.Configurations, and what a change makes of
 * one. Pure functions. The leader checks every change before it is appended; applying one never rejects. */
#pragma once

#include <membership.pb-c.h>

#include "base/bytes.h"
#include "messages/errors.h"

/* Was the member part of the cluster once, and is not any more? */
bool membership_is_removed(slice_t configuration, uint64_t member);

typedef enum {
    MEMBERSHIP_ADD,
    MEMBERSHIP_REMOVE,
    MEMBERSHIP_UPDATE,
    MEMBERSHIP_PROMOTE,
    MEMBERSHIP_SET_VOTERS /* concerns no member */
} membership_kind_t;

/* What the change is about. False: the bytes are no quoral.MembershipChange. */
bool membership_change_of(slice_t change, membership_kind_t *kind, uint64_t *member);

typedef struct {
    size_t learners_max; /* read replicas do not count */
    uint64_t match;      /* what the member that is promoted has on its disk, as the leader knows */
    uint64_t last;       /* the leader's last index */
    size_t founders;     /* in the leader's --join */
} membership_rules_t;

/* API_NONE: *result is the whole new configuration, with who waits for it. Else why not. */
api_error_t membership_apply(slice_t configuration, slice_t change, const membership_rules_t *rules,
                             bytes_t **result);

/* ---- on decoded configurations ---- */

enum { MEMBERSHIP_EXPIRED_IDS_MAX = 1024 };

size_t membership_count_voters(const Quoral__Configuration *configuration);
bool membership_has_removed(const Quoral__Configuration *configuration, uint64_t member);
/* Whether the member is among the last MEMBERSHIP_EXPIRED_IDS_MAX that were dropped without retiring their IDs. */
bool membership_has_expired(const Quoral__Configuration *configuration, uint64_t member);
/* Whether an operator has removed a managed member with this name. */
bool membership_bars_name(const Quoral__Configuration *configuration, const char *name);
bool membership_share_url(const Quoral__ConfigurationMember *a,
                          const Quoral__ConfigurationMember *b);

/* The difference between a configuration and the next one. */
typedef struct {
    /* Is added, or overwrites the entry with its ID; or NULL. If it is managed, its name is no longer barred. */
    const Quoral__ConfigurationMember *member;
    uint64_t dropped;    /* a member that leaves the configuration; or 0 */
    bool retires_id;     /* its ID can never be used again; otherwise it may rejoin with its data */
    bool bars_name;      /* its name cannot join again automatically */
    uint32_t voters;     /* the target after the change */
    uint64_t history_id; /* if it is not 0, the history begins, and a restore is complete */
    uint64_t origin, request_id;
} membership_edit_t;

/* Returns the encoded result, which the caller owns, or NULL if it is too large. The edit must leave a voter. */
bytes_t *membership_edit(const Quoral__Configuration *old, const membership_edit_t *edit);
