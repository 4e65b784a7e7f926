/* Replay after a start. Only the newest entries of the WAL are loaded into memory. Older ones that the store still
 * lacks are all committed: the WAL writer reads them back piece by piece, and they go straight to the applier.
 *
 * The applier queues whatever it is sent, so the pace comes from APPLIED: at most two pieces are outstanding. Each
 * piece but the last is a full span, and the applier reports at least once per span, so the replay cannot stall. */
#include <assert.h>

#include "actors/replicator/replicator_state.h"

/* NOLINTNEXTLINE(misc-redundant-expression): two independent limits that are equal at present */
_Static_assert(LIMIT_REPORT_ENTRIES <= LIMIT_SPAN_ENTRIES && LIMIT_REPORT_BYTES <= LIMIT_SPAN_BYTES,
               "the applier reports its position within every full piece");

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
    bool is_due = !replay->is_reading && self->applied >= replay->read_at_applied;
    if (is_due && !replicator_is_installing(self) && outbox_room(out, ACTOR_WAL_WRITER) &&
        outbox_room(out, ACTOR_APPLIER)) {
        replay->is_reading = true;
        msg_t *msg = msg_new(MSG_READ_LOG);
        msg->u.read_log.first = self->delivered + 1;
        outbox_put(out, ACTOR_WAL_WRITER, &msg);
    }
    return true;
}

void replicator_on_log_entries(replicator_t *self, entries_t *entries, outbox_t *out)
{
    replay_t *replay = &self->replay;
    assert(replay->is_reading);
    replay->is_reading = false;
    if (self->delivered >= replay->last) {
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
