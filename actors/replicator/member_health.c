#include "actors/replicator/member_health.h"

#include "base/time/deadline.h"

void member_health_init(member_health_t *self, uint64_t id, uint64_t now_us)
{
    *self = (member_health_t){.id = id, .observed_us = now_us, .goal_us = now_us};
}

void member_health_observe(member_health_t *self, const progress_t *follower, uint64_t commit,
                           uint64_t election_timeout_us, uint64_t now_us)
{
    /* A longer gap means that the leader was paused, and could not have heard the member. */
    uint64_t elapsed_us = earlier(now_us - self->observed_us, election_timeout_us);
    uint64_t unheard_us = follower->was_heard ? now_us - follower->heard_us : UINT64_MAX;
    self->observed_us = now_us;
    self->incarnation = follower->incarnation;
    self->silent_us = earlier(self->silent_us + elapsed_us, unheard_us);
    self->is_alive = unheard_us < election_timeout_us;

    bool has_reached = self->goal_index > 0 && follower->match >= self->goal_index;
    bool is_late = now_us - self->goal_us >= election_timeout_us;
    bool was_healthy = self->is_healthy;
    self->is_healthy = self->is_alive && follower->repair_above == 0 && !is_late &&
                       !space_is_paused(follower->standing.condition.space) &&
                       (was_healthy || has_reached || (commit > 0 && follower->match >= commit));
    self->healthy_us = self->is_healthy && was_healthy ? self->healthy_us + elapsed_us : 0;
    if (has_reached || is_late || self->goal_index == 0) {
        self->goal_index = commit;
        self->goal_us = now_us;
    }
}
