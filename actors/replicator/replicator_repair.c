/* Resynchronizes a member whose store has diverged from the majority (see docs/internals/consensus.md).
 *
 * On the diverged member, the applier reports the divergence and stops applying. The replicator still accepts and
 * acknowledges appends. As a follower it freezes its commit index, so that a snapshot can be installed above it (Raft
 * paper, section 7), and it requests one in its acknowledgements. It becomes leader only to transfer leadership,
 * because its log may be the only complete one (section 5.4.1).
 *
 * On the leader, the keeper sends the snapshot while appends continue. If the keeper finds that the leader has diverged
 * too, leadership moves to another member, which sends its own snapshot. Each acknowledgement repeats the request, so a
 * new leader needs no other state. */

#include "actors/replicator/replicator_state.h"
#include "base/memory/memory_shares.h"

/* A failed transfer is retried after this many election timeouts, and the delay doubles with each failure. Every
 * attempt makes all members hash their stores, and a disk may stay full for days. */
enum { REPAIR_TIMEOUTS = 5, REPAIR_DOUBLINGS_MAX = 6 };

/* ---- the diverged member ---- */

void replicator_note_repair(replicator_t *self, bool is_in_repair)
{
    self->members_due |=
        /* the election actor lets other members campaign first */
        self->is_in_repair != is_in_repair;
    self->is_in_repair = is_in_repair;
}

uint64_t replicator_repair_above(const replicator_t *self)
{
    return self->is_in_repair ? self->commit : 0;
}

/* A diverged or frozen member cannot apply entries, so it holds them in memory. Beyond this limit it is treated like a
 * follower that lags too far behind. */
bool replicator_is_full(const replicator_t *self)
{
    return (self->is_in_repair || replicator_is_frozen(self)) &&
           replicator_log_memory(self) > REPAIR_LOG_SHARES * replicator_own_share(self);
}

/* ---- the leader ---- */

static bool needs_snapshot(const replicator_t *self, const progress_t *follower)
{
    return follower->repair_above && follower->repair_id == 0 &&
           follower->state != PROGRESS_SNAPSHOT && self->now_us >= follower->repair_after_us &&
           !self->is_in_repair && replicator_is_alive(self, follower);
}

uint64_t replicator_repair_index(const progress_t *follower)
{
    return follower->repair_above ? follower->repair_above + 1 : 0;
}

static void send_snapshot(replicator_t *self, progress_t *follower, outbox_t *out)
{
    msg_t *msg = msg_new(MSG_SNAP_READ);
    msg->u.snap = (msg_snap_t){.id = replicator_begin_sending(self, follower->member),
                               .member = follower->member,
                               .term = self->lead,
                               .index = replicator_repair_index(follower)};
    follower->repair_id = msg->u.snap.id;
    outbox_log(
        out, LEVEL_INFO, "resynchronizing a diverged member from a snapshot",
        LOG_FIELDS(log_hex("member", follower->member), log_u64("above", follower->repair_above)));
    outbox_put(out, ACTOR_KEEPER, &msg);
}

void replicator_run_repair(replicator_t *self, progress_t *follower, outbox_t *out)
{
    if (!needs_snapshot(self, follower)) {
        return;
    }
    if (self->commit > follower->repair_above) {
        send_snapshot(self, follower, out);
    } else if (raft_log_last_index(&self->log) <= follower->repair_above) {
        /* The snapshot's index must be above the follower's commit index. In an idle cluster, a no-op entry achieves
         * that. */
        entry_t noop = {
            .index = raft_log_last_index(&self->log) + 1, .term = self->lead, .type = ENTRY_NORMAL};
        replicator_append(self, &noop);
    }
}

void replicator_repair_ended(replicator_t *self, progress_t *follower, const msg_snap_t *snap)
{
    follower->repair_id = 0;
    /* the follower repeats its request if necessary */
    follower->repair_above = snap->failed ? follower->repair_above : 0;
    self->is_to_hand_over |= snap->differs;
    unsigned before = follower->repair_failures;
    uint64_t timeouts = (uint64_t)REPAIR_TIMEOUTS
                        << (before < REPAIR_DOUBLINGS_MAX ? before : REPAIR_DOUBLINGS_MAX);
    follower->repair_failures = snap->failed ? before + 1 : 0;
    follower->repair_after_us =
        self->now_us + (snap->failed ? timeouts : 1) * self->cfg.election_timeout_us;
}
