/* Followers that need entries which have left the leader's memory (docs/internals/consensus.md, "Lagging followers").
 *
 * Such entries are committed, so they never change (Raft paper, figure 3, State Machine Safety), and a read from the
 * WAL stays valid however long it takes. Each read begins one entry early, because an append must identify the entry
 * before its own (section 5.3). */
#include <assert.h>

#include "actors/replicator/join_policy.h"
#include "actors/replicator/replicator_state.h"

/* The WAL writer cannot write while it reads, so one read must take only a few milliseconds. */
enum { READ_ENTRIES = 4 * LIMIT_APPEND_ENTRIES, READ_BYTES = 8 * LIMIT_PEER_APPEND_BYTES };

static bool is_stuck(const replicator_t *self, const progress_t *follower)
{
    return self->now_us - follower->progress_us >= LIMIT_SNAPSHOT_SILENCE_US;
}

bool replicator_can_send_after(const replicator_t *self, const progress_t *follower, uint64_t index)
{
    bool is_kept = follower->keep_from && index + 1 >= follower->keep_from;
    bool is_recent = index >= self->applied || self->applied - index <= self->cfg.catchup_entries;
    return index >= self->log.base_index ||
           (index > self->lagging.missing_index && (is_kept || is_recent));
}

void replicator_serve_lagging(replicator_t *self, progress_t *follower, outbox_t *out)
{
    if (!replicator_can_send_after(self, follower, follower->next - 1)) {
        replicator_send_snapshot(self, follower, out);
    } else if (replicator_is_alive(self, follower)) {
        follower->needs_read = true;
        if (follower->keep_from == 0 && follower->state == PROGRESS_REPLICATE &&
            !is_stuck(self, follower)) {
            follower->keep_from = follower->match + 1;
        }
    }
}

/* ---- reading ---- */

static void read_for(replicator_t *self, const progress_t *follower, outbox_t *out)
{
    bool has_room =
        follower->state == PROGRESS_REPLICATE && progress_may_send(follower, self->now_us);
    size_t room = has_room ? follower->window_bytes_max - follower->window_bytes : 0;
    size_t count = room / LIMIT_ENTRY_OVERHEAD_BYTES;
    uint64_t last = follower->next + (count < READ_ENTRIES ? count : READ_ENTRIES);
    replicator_read_log(
        self,
        (msg_read_log_t){.first = follower->next - 1,
                         .last = last < self->log.base_index ? last : self->log.base_index,
                         .member = follower->member,
                         .bytes = room < READ_BYTES ? room : READ_BYTES},
        out);
}

/* One read is in progress at a time, and the followers take turns. */
void replicator_read_for_lagging(replicator_t *self, outbox_t *out)
{
    for (size_t i = 0; i < self->follower_count && replicator_may_read_log(self, out); i++) {
        progress_t *follower = &self->followers[self->lagging.turn++ % self->follower_count];
        if (follower->needs_read && follower->state != PROGRESS_SNAPSHOT && follower->next > 1 &&
            follower->next <= self->log.base_index) {
            read_for(self, follower, out);
        }
        follower->needs_read = false;
    }
}

void replicator_send_read_entries(replicator_t *self, const msg_read_log_t *read,
                                  const entries_t *entries, outbox_t *out)
{
    if (entries->count == 0) {
        uint64_t *missing = &self->lagging.missing_index;
        *missing = read->first > *missing ? read->first : *missing;
        return;
    }
    assert(entries->items[0].index == read->first && read->last <= self->commit);
    progress_t *follower = replicator_find_follower(self, read->member);
    if (!follower || follower->state == PROGRESS_SNAPSHOT || follower->next != read->first + 1) {
        return;
    }
    follower->needs_read = false;
    bool continues = true;
    while (continues && outbox_room(out, ACTOR_PEER)) {
        bool has_room = progress_may_send(follower, self->now_us);
        replicator_send_append(self, follower, entries, has_room ? LIMIT_PEER_APPEND_BYTES : 0,
                               out);
        continues = follower->next < read->first + entries->count &&
                    progress_may_send(follower, self->now_us);
    }
}

/* ---- keeping the WAL, and slowing writes ---- */

static void update_kept(const replicator_t *self, progress_t *follower)
{
    bool is_current = follower->match >= self->lagging.tick_applied;
    bool is_away = follower->keep_from == 0 && !replicator_is_alive(self, follower);
    bool is_transferring = follower->state == PROGRESS_SNAPSHOT; /* the keeper times that out */
    if (is_current || is_away || is_transferring || follower->match != follower->match_at_tick) {
        follower->progress_us = self->now_us;
    }
    if (follower->keep_from == 0 || is_transferring) {
        return;
    }
    bool has_begun = follower->match + 1 >= follower->keep_from;
    if ((is_current && has_begun) || is_stuck(self, follower)) {
        follower->keep_from = 0;
    } else if (has_begun) {
        follower->keep_from = follower->match + 1;
    }
}

/* A follower that has been sent everything goes at the speed of the writes, which says nothing about its own. The limit
 * then ends, except that a learner must first empty its window and keep up for long enough to be promoted. */
static void update_limit(const replicator_t *self, progress_t *follower)
{
    enum { DRAIN_US = 2 * LIMIT_PEER_INFLIGHT_BYTES / CATCH_UP_MIN_BYTES_PER_S * 1000000 };
    uint64_t promotion_us = DRAIN_US + self->cfg.election_timeout_us * 2 * POLICY_STABLE_TIMEOUTS;
    catch_up_t *catch_up = &follower->catch_up;
    catch_up_sample_t sample = {self->now_us, self->lagging.appended_bytes, follower->acked_bytes};
    bool is_tracked = (follower->keep_from || catch_up->bytes_per_s) && catch_up->start.now_us &&
                      !replicator_stays_replica(self, follower->member);
    bool is_behind =
        follower->state != PROGRESS_REPLICATE || follower->next <= self->lagging.tick_applied;
    if (is_tracked && is_behind) {
        follower->behind_us = self->now_us;
        catch_up_observe(catch_up, sample, replicator_is_alive(self, follower),
                         follower->state == PROGRESS_SNAPSHOT);
    } else if (is_tracked && !follower->is_voter &&
               self->now_us < follower->behind_us + promotion_us) {
        catch_up->start = sample;
    } else {
        catch_up_reset(catch_up, sample);
    }
}

void replicator_observe_lagging(replicator_t *self, outbox_t *out)
{
    uint64_t lowest = 0;
    for (size_t i = 0; i < self->follower_count; i++) {
        progress_t *follower = &self->followers[i];
        const catch_up_t *catch_up = &follower->catch_up;
        bool was_limiting = catch_up->bytes_per_s != 0;
        update_kept(self, follower);
        update_limit(self, follower);
        if (catch_up->bytes_per_s && !was_limiting) {
            outbox_log(out, LEVEL_WARN, "slowing writes until a member has caught up",
                       LOG_FIELDS(log_hex("member", follower->member),
                                  log_u64("bytes-per-second", catch_up->bytes_per_s)));
        }
        if (catch_up->bytes_per_s && (lowest == 0 || catch_up->bytes_per_s < lowest)) {
            lowest = catch_up->bytes_per_s;
        }
    }
    self->lagging.bytes_per_s = lowest;
    self->lagging.tick_applied = self->applied;
}

/* Followers that keep up count too: the log in memory may be so short that they need the WAL at any moment. Their
 * position is that of the last heartbeat, so that it does not cost a message per write. */
static uint64_t needed_index(const replicator_t *self, const progress_t *follower)
{
    if (follower->keep_from) {
        return follower->keep_from > 1 ? follower->keep_from - 1 : 1;
    }
    bool is_served = replicator_is_alive(self, follower) && !is_stuck(self, follower) &&
                     replicator_can_send_after(self, follower, follower->next - 1);
    return is_served ? follower->match_at_tick : 0;
}

void replicator_keep_log(replicator_t *self, outbox_t *out)
{
    uint64_t oldest = 0;
    for (size_t i = 0; i < self->follower_count; i++) {
        uint64_t index = needed_index(self, &self->followers[i]);
        oldest = index && (oldest == 0 || index < oldest) ? index : oldest;
    }
    if (oldest != self->lagging.keep_index && outbox_room(out, ACTOR_WAL_WRITER)) {
        self->lagging.keep_index = oldest;
        msg_t *msg = msg_new(MSG_KEEP_LOG);
        msg->u.keep_index = oldest;
        outbox_put(out, ACTOR_WAL_WRITER, &msg);
    }
}
