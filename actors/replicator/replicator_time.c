/* The time of each entry. The leader says it when it appends the entry, so that it is the same on all members.
 *
 * It never goes back along the log: not below any time that the log, or what the store has applied, has had, whoever
 * has said that. So a single clock that was ahead could spoil it for years. Therefore what counts is the latest time
 * that the clocks of a quorum have reached: followers tell theirs with each acknowledgement. Who has not been heard in
 * this term counts with what the leader before has told in its heartbeats. A process that has heard neither that nor a
 * quorum does not know the time. If it leads, it takes no proposals until the first acknowledgements tell it. Its own
 * first entry has no time: it makes no revision.
 *
 * A clock is kept as the time that it showed when this process's monotonic one stood at 0: so it goes on by itself. */
#include "actors/replicator/replicator_state.h"
#include "messages/limits.h"
#include "messages/version.h"

static uint64_t local_ms(const replicator_t *self)
{
    return self->now_us / 1000;
}

uint64_t replicator_epoch_of(const replicator_t *self, uint64_t clock_ms)
{
    return clock_ms > local_ms(self) ? clock_ms - local_ms(self) : 0;
}

void replicator_hear_time(replicator_t *self, uint64_t clock_ms)
{
    self->epoch_ms = clock_ms ? replicator_epoch_of(self, clock_ms) : self->epoch_ms;
}

static void ask_clocks(replicator_t *self)
{
    uint64_t own_ms = replicator_epoch_of(self, wall_clock_ms(&self->cfg.clock));
    uint64_t agreed_ms = replicator_quorum_epoch(self, own_ms);
    self->epoch_ms = agreed_ms ? agreed_ms : self->epoch_ms;
}

uint64_t replicator_clock_ms(replicator_t *self)
{
    if (self->lead) {
        ask_clocks(self);
    }
    uint64_t now_ms = self->epoch_ms ? self->epoch_ms + local_ms(self) : 0;
    return now_ms < LIMIT_TIME_MS ? now_ms : LIMIT_TIME_MS;
}

void replicator_note_time(replicator_t *self, uint64_t time_ms)
{
    self->latest_ms = time_ms > self->latest_ms ? time_ms : self->latest_ms;
}

/* Any time in the log proves that their feature level is in force, also to a process that has just started and has not
 * heard so from its applier. */
static bool has_times(const replicator_t *self)
{
    return self->level >= LEVEL_REVISION_TIME || self->latest_ms > 0;
}

uint64_t replicator_next_time(replicator_t *self)
{
    if (!has_times(self)) {
        return 0;
    }
    uint64_t now_ms = replicator_clock_ms(self);
    return now_ms > self->latest_ms ? now_ms : self->latest_ms;
}

/* With its first entry a quorum has acknowledged something. Should clocks be unknown even then, entries have the latest
 * time of the log. */
bool replicator_awaits_time(replicator_t *self)
{
    return has_times(self) && self->commit < self->lead_first && replicator_clock_ms(self) == 0 &&
           wall_clock_ms(&self->cfg.clock) != 0;
}
