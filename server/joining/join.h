/* join: what a process makes of the configuration of the cluster it joins (--initial-cluster-state=existing), and
 * of its own when it starts again, or goes on alone (--force-new-cluster). Pure. */
#pragma once

#include "server/options/options.h"

/* Finds out which member this process is: --initial-cluster must name the same members as the cluster has, told by
 * their peer URLs. `names` resolves those that differ as text, and may be NULL.
 * NULL = *member_id is set; else why it cannot join, yours. */
char *join_match(const bootstrap_t *named, const host_lookup_t *names, slice_t configuration,
                 uint64_t *member_id) __attribute__((warn_unused_result));
/* The id of the member that has this process's peer URLs; 0 = there is none. */
uint64_t join_find(const bootstrap_t *named, const host_lookup_t *names, slice_t configuration);
/* The cluster's members, as --initial-cluster names them; yours. */
char *join_members(slice_t configuration);
/* --initial-cluster names a peer URL that no member of the cluster has. */
bool join_names_others(const bootstrap_t *named, slice_t configuration);
/* What its log begins with: the same members, but itself as one that does not vote: that it may is for the
 * log to say. Yours. */
bytes_t *join_configuration(slice_t configuration, uint64_t member_id);
/* Returns the configuration with only this member, as a voter, or NULL if nothing would change. The caller owns it.
 * `urls` are used if the member has no entry. If the cluster has a history, a descendant with `history_id` begins. A
 * managed cluster keeps its target number of voters, and the names of the others are not barred, so they rejoin
 * automatically with empty data directories. */
bytes_t *alone_configuration(slice_t configuration, uint64_t member_id, const urls_t *urls,
                             uint64_t history_id);
