/* member_health: for how long a member has been silent or healthy, as its leader sees it. Pure; embedded in the
 * replicator, one per member, for one term.
 *
 * Both durations start at 0 when the leader begins to observe the member. A new leader therefore never mistakes a
 * member that has not answered yet for one that has been silent for long. */
#pragma once

#include "actors/replicator/progress.h"

typedef struct {
    uint64_t id;
    uint64_t incarnation; /* of the process that answered last */
    bool is_alive;        /* it has answered within an election timeout */
    /* It is alive, is neither being repaired nor paused, and has acknowledged what was committed an election timeout
     * ago. This is the catch-up rule of the Raft dissertation, 4.2.1. */
    bool is_healthy;
    uint64_t silent_us, healthy_us;
    uint64_t observed_us;
    uint64_t goal_index, goal_us; /* the commit index that it must reach next, and since when */
} member_health_t;

void member_health_init(member_health_t *self, uint64_t id, uint64_t now_us);
/* Updates the health from the leader's progress record. Call it at least once per heartbeat interval. */
void member_health_observe(member_health_t *self, const progress_t *follower, uint64_t commit,
                           uint64_t election_timeout_us, uint64_t now_us);
