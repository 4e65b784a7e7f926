/* Committed entries, towards the store, and how much of the log stays in memory. */
#include <assert.h>

#include "actors/replicator/replicator_state.h"
#include "messages/limits.h"

void replicator_raise_commit(replicator_t *self, uint64_t index)
{
    if (index <= self->commit) {
        return;
    }
    assert(index <= raft_log_last_index(&self->log));
    assert(!replicator_is_marking(self));
    self->commit = index;
    metrics_set(self->metrics, METRIC_PROPOSALS_COMMITTED, self->commit);
}

void replicator_deliver(replicator_t *self, outbox_t *out)
{
    uint64_t last = self->commit < self->durable ? self->commit : self->durable;
    if (replicator_replay(self, out)) {
        return;
    }
    while (self->delivered < last && outbox_room(out, ACTOR_APPLIER)) {
        msg_t *msg = msg_new(MSG_COMMITTED);
        entries_t *entries = &msg->u.committed.entries;
        while (self->delivered < last && entries->count < LIMIT_SPAN_ENTRIES &&
               entries->bytes < LIMIT_SPAN_BYTES) {
            const entry_t *entry = raft_log_at(&self->log, ++self->delivered);
            entries_append(entries, entry);
            replicator_match_entry(self, entry, out);
        }
        msg->u.committed.commit = self->commit;
        outbox_put(out, ACTOR_APPLIER, &msg);
    }
    replicator_settle(&self->pending, self->delivered);
    replicator_settle_forwarded(self, out);
}

/* Only committed entries count: the applier works those off whatever the leader does, whereas uncommitted ones may
 * need this member's acknowledgement first. A member in repair applies nothing; replicator_is_full bounds its log. */
bool replicator_has_backlog(const replicator_t *self)
{
    uint64_t after = self->applied > self->log.base_index ? self->applied : self->log.base_index;
    if (self->is_in_repair || self->commit <= after) {
        return false;
    }
    size_t share = replicator_own_share(self);
    uint64_t count = self->commit - after;
    size_t bytes = self->unapplied_bytes + count * LIMIT_ENTRY_OVERHEAD_BYTES;
    return count > LIMIT_FOLLOWER_BACKLOG_ENTRIES ||
           (bytes > share && bytes - raft_log_bytes_above(&self->log, self->commit) > share);
}

size_t replicator_log_memory(const replicator_t *self)
{
    return self->log.bytes + self->log.count * LIMIT_ENTRY_OVERHEAD_BYTES;
}

/* First index that is kept on purpose, for a follower that is catching up. */
static uint64_t kept_from(const replicator_t *self)
{
    uint64_t from = UINT64_MAX;
    for (size_t i = 0; i < self->follower_count; i++) {
        uint64_t wanted = self->followers[i].keep_from;
        from = wanted && wanted < from ? wanted : from;
    }
    return from;
}

void replicator_trim(replicator_t *self)
{
    uint64_t keep = self->cfg.catchup_entries;
    uint64_t from = kept_from(self);
    uint64_t until = self->applied > keep ? self->applied - keep : 0;
    until = until < from ? until : from - 1;
    if (self->log.base_index < until) {
        raft_log_drop_until(&self->log, until);
    }
    size_t share = replicator_cache_share(self);
    while (self->log.base_index < self->applied && replicator_log_memory(self) > share) {
        raft_log_drop_until(&self->log, self->log.base_index + 1);
    }
}

void replicator_on_applied(replicator_t *self, const msg_applied_t *applied)
{
    assert(applied->index >= self->applied && applied->index <= self->delivered);
    for (uint64_t index = self->applied + 1; index <= applied->index; index++) {
        const entry_t *entry = raft_log_at(&self->log, index);
        self->unapplied_bytes -= entry ? bytes_len(entry->payload) : 0;
    }
    self->applied = applied->index;
    self->level = applied->level;
    self->has_auth = applied->has_auth;
    replicator_note_repair(self, applied->is_in_repair);
    lease_entries_forget(&self->lease_entries, &self->log, self->applied);
    replicator_trim(self);
}
