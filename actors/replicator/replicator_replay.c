/* Replay after a start. Only the newest entries of the WAL are loaded into memory. Older ones that the store still
 * lacks are all committed: the WAL writer reads them back piece by piece, and they go straight to the applier.
 *
 * The applier queues whatever it is sent, so the pace comes from APPLIED: at most two pieces are outstanding. Each
 * piece but the last is a full span, and the applier reports at least once per span, so the replay cannot stall. */
#include <assert.h>

#include "actors/replicator/replicator_state.h"

_Static_assert(LIMIT_REPORT_ENTRIES <= LIMIT_SPAN_ENTRIES,
               "the applier reports its position within every full piece");

bool replicator_may_read_log(const replicator_t *self, const outbox_t *out)
{
    return self->reading.first == 0 && outbox_room(out, ACTOR_WAL_WRITER);
}

void replicator_read_log(replicator_t *self, msg_read_log_t read, outbox_t *out)
{
    assert(self->reading.first == 0 && read.first > 0 && read.last <= self->durable);
    self->reading = read;
    msg_t *msg = msg_new(MSG_READ_LOG);
    msg->u.read_log = read;
    outbox_put(out, ACTOR_WAL_WRITER, &msg);
}

bool replicator_replay(replicator_t *self, outbox_t *out)
{
    replay_t *replay = &self->replay;
    if (self->is_in_repair && self->delivered < replay->last) {
        /* The applier discards entries until its store is replaced. */
        self->delivered = replay->last;
    }
    if (self->delivered >= replay->last) {
        return false;
    }
    bool is_due = self->applied >= replay->read_at_applied && !replicator_is_installing(self);
    if (is_due && replicator_may_read_log(self, out) && outbox_room(out, ACTOR_APPLIER)) {
        replicator_read_log(
            self, (msg_read_log_t){.first = self->delivered + 1, .last = replay->last}, out);
    }
    return true;
}

void replicator_on_log_entries(replicator_t *self, entries_t *entries, outbox_t *out)
{
    replay_t *replay = &self->replay;
    msg_read_log_t read = self->reading;
    assert(read.first != 0);
    self->reading.first = 0;
    if (read.member) {
        replicator_send_read_entries(self, &read, entries, out);
        return;
    }
    if (self->delivered >= replay->last || replicator_is_installing(self)) {
        return; /* a snapshot or a repair has made the replay unnecessary */
    }
    assert(entries->count > 0 && entries->items[0].index == self->delivered + 1);
    replay->read_at_applied = self->delivered;
    self->delivered += entries->count;
    assert(self->delivered <= replay->last && replay->last <= self->commit);
    msg_t *msg = msg_new(MSG_COMMITTED);
    msg->u.committed = (msg_committed_t){.entries = *entries, .commit = self->commit};
    *entries = (entries_t){0};
    outbox_put(out, ACTOR_APPLIER, &msg);
}
