/* stale_join: decides whether a member's --join still protects its cluster, and which list would
 * (docs/guides/cluster.md#keep-join-up-to-date). Pure functions.
 *
 * Founding needs every listed machine, and a restore needs a majority of them. A list is therefore stale if it has one
 * founder although the cluster is to have several voters, or if it has an entry that is no member. */
#pragma once

#include <membership.pb-c.h>

#include "net/urls.h"

typedef struct {
    urls_t founders;   /* empty without --join */
    uint64_t hash;     /* equal on members that have the same list */
    uint32_t expected; /* --bootstrap-expect, if `founders` is one DNS name for all of them */
    bool has_names;    /* an entry begins with NAME= */
} join_list_t;

typedef enum { STALE_JOIN_NONE, STALE_JOIN_ONE_FOUNDER, STALE_JOIN_NOT_A_MEMBER } stale_join_t;

/* Returns whether the member may be in the list under another address than it advertises, such as a DNS name. A founder
 * is, if it has the same list. */
bool stale_join_may_be_alias(const join_list_t *list, const Quoral__ConfigurationMember *member);

/* `aliases` counts the members for which stale_join_may_be_alias holds, except those known to have another list. */
stale_join_t stale_join_check(const join_list_t *list, const Quoral__Configuration *configuration,
                              size_t aliases);

/* Returns the line for quorald.yaml, such as "join: a,b,c", or "" while the cluster has too few members for a better
 * list. The caller frees it. */
char *stale_join_setting(const join_list_t *list, const Quoral__Configuration *configuration);
