/* succession: decides when a leader hands over to a voter with a higher priority (docs/internals/consensus.md, "Leader
 * priorities"). Pure; embedded in the replicator, and kept across terms.
 *
 * Every member counts how often each other member has recently become leader, or was asked to. The time for which
 * that member must be healthy before the next transfer doubles with this count. The count cannot be left to the
 * preferred member, because a crash would reset it. */
#pragma once

#include "actors/replicator/standing.h"

/* Times are in election timeouts. */
enum {
    SUCCESSION_WAIT = 10,
    SUCCESSION_WAIT_AT_ZERO = 2, /* if the leader has priority 0 */
    SUCCESSION_DOUBLINGS_MAX = 8,
    SUCCESSION_FORGET =
        7200, /* far above the longest wait, so that a cycle cannot reset the count */
    SUCCESSION_MANUAL_HOLD =
        600,                 /* time for the maintenance that a manual transfer usually precedes */
    SUCCESSION_RECORDS = 16, /* more than a cluster has voters; the oldest record is reused */
};

typedef struct {
    uint64_t member;
    uint64_t term, at_us; /* of its latest attempt to lead */
    unsigned attempts;
} succession_record_t;

typedef struct {
    uint64_t election_timeout_us;
    succession_record_t records[SUCCESSION_RECORDS];
} succession_t;

/* Records that this leader asks `member` to campaign for `term`. */
void succession_note_transfer(succession_t *self, uint64_t member, uint64_t term, uint64_t now_us);
/* Records that `member` leads `term`, unless that attempt is already counted. */
void succession_note_leader(succession_t *self, uint64_t member, uint64_t term, uint64_t now_us);
/* Returns the member to which a leader with this priority should hand over now, or NULL. */
const member_standing_t *succession_choose(const succession_t *self, const standings_t *standings,
                                           leader_priority_t own);
