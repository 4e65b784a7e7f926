/* Snapshots between members (docs/internals/consensus.md, "Snapshot transfer").
 *
 * Sending: a follower needs what the log has forgotten. SNAP_READ has the keeper stream the store; what comes
 * after it is kept in the WAL meanwhile. SNAP_DROP if it is not needed any more.
 *
 * Receiving, one at a time:
 *   taking    the keeper builds a new generation of the store beside the running one
 *   received  it is complete and flushed: as soon as all of the log is handed over, SNAP_MARK goes to the disk
 *   marking   until that is durable nothing is appended or committed, and this member does not lead
 *   marked    the point of no return: the log begins after the snapshot; SNAP_INSTALL goes to the applier
 *   running   until the applier has switched. Nothing is acknowledged, but the log goes on behind it.
 * A fence before `marking` drops the transfer; afterwards it is finished whatever the term, for committed state
 * has none, and only the acknowledgement needs the old one. */
#include <assert.h>

#include "actors/replicator/membership.h"
#include "actors/replicator/replicator_state.h"
#include "base/xalloc.h"
#include "messages/limits.h"

/* Ends a transfer, in either direction. */
static void say_drop(uint64_t id, uint64_t member, outbox_t *out)
{
    msg_t *msg = msg_new(MSG_SNAP_DROP);
    msg->u.snap = (msg_snap_t){.id = id, .member = member};
    outbox_put(out, ACTOR_KEEPER, &msg);
}

/* ---- sending ---- */

/* A new one to the same member takes the place of the one before, in the keeper as well. */
static void note_sending(replicator_t *self, uint64_t member, uint64_t id)
{
    for (size_t i = 0; i < self->sending_count; i++) {
        if (self->sendings[i].member == member) {
            self->sendings[i].id = id;
            return;
        }
    }
    self->sendings = xgrow(self->sendings, &self->sending_capacity, self->sending_count + 1,
                           sizeof *self->sendings);
    self->sendings[self->sending_count++] = (sending_t){.member = member, .id = id};
}

static void forget_sending(replicator_t *self, uint64_t member, uint64_t id)
{
    for (size_t i = 0; i < self->sending_count; i++) {
        if (self->sendings[i].member == member && self->sendings[i].id == id) {
            self->sendings[i] = self->sendings[--self->sending_count];
            return;
        }
    }
}

uint64_t replicator_begin_sending(replicator_t *self, uint64_t member)
{
    note_sending(self, member, ++self->snapshot_id);
    return self->snapshot_id;
}

/* Slow replicas may need one snapshot after another. One transfer is therefore reserved for voters, and while a voter
 * is missing, another one for the replicas that can take its seat. */
static bool has_free_transfer(const replicator_t *self, const progress_t *follower)
{
    size_t reserved = replicator_leaves_seat_free(self, follower->member) ? 2 : 1;
    return follower->is_voter || self->sending_count + reserved < LIMIT_SNAPSHOT_SENDS;
}

void replicator_send_snapshot(replicator_t *self, progress_t *follower, outbox_t *out)
{
    assert(self->lead != 0);
    if (!replicator_is_alive(self, follower) || self->is_in_repair) {
        return; /* it would be built for nobody, or of what nobody should have */
    }
    uint64_t space = follower->standing.condition.space;
    if (space_is_frozen(space) && space != SPACE_WANTS_SNAPSHOT) {
        return; /* it would use up the follower's reserve */
    }
    if (!has_free_transfer(self, follower)) {
        return;
    }
    msg_t *msg = msg_new(MSG_SNAP_READ);
    msg->u.snap = (msg_snap_t){.id = replicator_begin_sending(self, follower->member),
                               .member = follower->member,
                               .term = self->lead,
                               .index = replicator_repair_index(follower)};
    outbox_log(out, LEVEL_INFO, "a follower needs a snapshot",
               LOG_FIELDS(log_hex("member", follower->member), log_u64("next", follower->next),
                          log_u64("first", self->log.base_index + 1)));
    progress_snapshot(follower, self->snapshot_id, self->applied + 1);
    follower->repair_id = 0; /* this one does as well */
    outbox_put(out, ACTOR_KEEPER, &msg);
}

static bool is_awaited(replicator_t *self, uint64_t member, uint64_t id)
{
    bool sends = self->lead && !self->is_in_repair;
    const progress_t *follower = sends ? replicator_find_follower(self, member) : NULL;
    return follower && (follower->repair_id == id ||
                        (follower->state == PROGRESS_SNAPSHOT && follower->snapshot_id == id));
}

void replicator_mind_sendings(replicator_t *self, outbox_t *out)
{
    for (size_t i = self->sending_count; i-- > 0;) {
        sending_t sending = self->sendings[i];
        if (!is_awaited(self, sending.member, sending.id)) {
            forget_sending(self, sending.member, sending.id);
            say_drop(sending.id, sending.member, out);
        }
    }
}

void replicator_on_snap_done(replicator_t *self, const msg_snap_t *snap)
{
    forget_sending(self, snap->member, snap->id);
    if (!is_awaited(self, snap->member, snap->id)) {
        return; /* it found its way without */
    }
    progress_t *follower = replicator_find_follower(self, snap->member);
    bool is_beside_appends = follower->repair_id == snap->id;
    replicator_repair_ended(self, follower, snap);
    if (is_beside_appends) {
        return;
    }
    if (snap->failed) {
        follower->catch_up = (catch_up_t){0}; /* every further attempt may fail too */
        progress_snapshot_ended(follower, 0, self->now_us + self->cfg.election_timeout_us);
    } else {
        assert(snap->index <= raft_log_last_index(&self->log));
        progress_snapshot_ended(follower, snap->index, 0);
    }
}

/* ---- receiving ---- */

bool replicator_is_marking(const replicator_t *self)
{
    return self->install.state == INSTALL_MARKING;
}

bool replicator_is_installing(const replicator_t *self)
{
    return self->install.state >= INSTALL_MARKING;
}

static void forget(replicator_t *self)
{
    bytes_unref(&self->install.snap.configuration);
    shared_unref(&self->install.snap.store);
    self->install = (install_t){0};
}

void replicator_drop_snapshot(replicator_t *self, outbox_t *out)
{
    if (self->install.state == INSTALL_TAKING || self->install.state == INSTALL_RECEIVED) {
        say_drop(self->install.snap.id, self->install.snap.member, out);
        forget(self);
    }
}

void replicator_forget_snapshot(replicator_t *self)
{
    forget(self);
}

static bool is_sound(const peer_snap_meta_t *meta, uint64_t term)
{
    return meta->id > 0 && meta->index > 0 && meta->index <= UINT64_MAX / 2 && meta->log_term > 0 &&
           meta->log_term <= term && configuration_is_valid(bytes_slice(meta->configuration));
}

static void say_take(const msg_snap_t *snap, outbox_t *out)
{
    msg_t *msg = msg_new(MSG_SNAP_TAKE);
    msg->u.snap = *snap;
    msg->u.snap.configuration = bytes_ref(snap->configuration);
    outbox_put(out, ACTOR_KEEPER, &msg);
}

static void refuse(const msg_peer_t *peer, uint64_t id, outbox_t *out)
{
    peer_msg_t *answer = peer_msg_new(PEER_SNAP_ACK, peer->content->term);
    answer->u.snap_ack = (peer_snap_ack_t){.id = id, .is_refused = true};
    replicator_say(peer->member, &answer, out);
}

void replicator_on_snap_meta(replicator_t *self, const msg_peer_t *peer, outbox_t *out)
{
    const peer_snap_meta_t *meta = &peer->content->u.snap_meta;
    msg_snap_t *snap = &self->install.snap;
    if (!is_sound(meta, peer->content->term)) {
        replicator_complain(self, peer, "ignored an invalid snapshot offer", out);
        return;
    }
    if (!replicator_heard_leader(self, peer, out)) {
        return;
    }
    if (meta->index <= self->commit && self->is_in_repair) {
        refuse(peer, meta->id, out); /* committed or not: what this store holds is wrong */
        return;
    }
    log_mark_t last = {.index = meta->index, .term = meta->log_term};
    if (replicator_contradicts(self, last)) {
        replicator_reject_leader(self, peer, last, out);
        return;
    }
    if (meta->index <= self->commit) { /* every leader's log holds what is committed here */
        self->match = self->match > self->commit ? self->match : self->commit;
        self->ack_due = true;
        return;
    }
    bool is_known = snap->id == meta->id && snap->member == peer->member;
    if (self->install.state >= INSTALL_RECEIVED) {
        return;
    }
    if (is_known && self->install.state == INSTALL_TAKING) {
        say_take(snap,
                 out); /* the leader has not heard keeper's answer: it sends nothing before that */
        return;
    }
    replicator_drop_snapshot(self, out);
    self->install.state = INSTALL_TAKING;
    *snap = (msg_snap_t){
        .id = meta->id,
        .member = peer->member,
        .term = peer->content->term,
        .index = meta->index,
        .log_term = meta->log_term,
        .configuration = bytes_ref(meta->configuration),
    };
    say_take(snap, out);
}

/* Complete, flushed and synced. */
void replicator_on_snap_received(replicator_t *self, msg_snap_t *received, outbox_t *out)
{
    msg_snap_t *snap = &self->install.snap;
    bool is_awaited = self->install.state == INSTALL_TAKING && snap->id == received->id &&
                      snap->member == received->member;
    if (!is_awaited) {
        say_drop(received->id, received->member, out); /* dropped while it was being completed */
        return;
    }
    assert(received->index == snap->index && received->store);
    self->install.state = INSTALL_RECEIVED;
    snap->generation = received->generation;
    snap->latest_ms = received->latest_ms;
    snap->store = received->store;
    received->store = NULL;
}

static void send_mark(replicator_t *self, outbox_t *out)
{
    const msg_snap_t *snap = &self->install.snap;
    assert(self->open == self->fence && snap->log_term <= self->open); /* S7 */
    assert(self->lead == 0 && snap->index > self->commit);             /* S2 */
    msg_t *msg = msg_new(MSG_SNAP_MARK);
    msg->u.snap_mark = (msg_snap_mark_t){
        .lsn = ++self->lsn,
        .index = snap->index,
        .log_term = snap->log_term,
        .generation = snap->generation,
        .configuration = bytes_ref(snap->configuration),
    };
    replicator_push_inflight(self, true);
    self->install.state = INSTALL_MARKING;
    outbox_put(out, ACTOR_WAL_WRITER, &msg);
}

/* The log begins after the snapshot now, on the disk as well. */
void replicator_marked(replicator_t *self)
{
    const msg_snap_t *snap = &self->install.snap;
    assert(self->install.state == INSTALL_MARKING && self->commit < snap->index);
    raft_log_reset(&self->log, snap->index, snap->log_term, snap->configuration);
    replicator_note_time(self, snap->latest_ms);
    if (raft_log_last_index(&self->log) == snap->index) {
        self->written = snap->index;
        self->durable = snap->index;
    }
    assert(self->durable >= snap->index && self->durable <= self->written);
    self->unapplied_bytes = raft_log_bytes_above(&self->log, self->applied);
    self->install.state = INSTALL_MARKED;
    replicator_raise_commit(self, snap->index);
    replicator_adopt_configuration(self);
}

static void send_install(replicator_t *self, outbox_t *out)
{
    msg_snap_t *snap = &self->install.snap;
    msg_t *msg = msg_new(MSG_SNAP_INSTALL);
    msg->u.snap = *snap;
    msg->u.snap.configuration = bytes_ref(snap->configuration);
    snap->store = NULL;
    assert(self->delivered < snap->index);
    self->unseen_from = self->delivered + 1;
    self->unseen_to = snap->index;
    replicator_miss_entries(self, out);
    self->delivered = snap->index;
    self->install.state = INSTALL_RUNNING;
    outbox_put(out, ACTOR_APPLIER, &msg);
    outbox_log(out, LEVEL_INFO, "installs a snapshot",
               LOG_FIELDS(log_hex("member", snap->member), log_u64("index", snap->index),
                          log_u64("term", snap->log_term)));
}

void replicator_mind_install(replicator_t *self, outbox_t *out)
{
    const install_t *install = &self->install;
    if (install->state == INSTALL_RECEIVED && install->snap.index <= self->commit) {
        replicator_drop_snapshot(self, out); /* the log was faster */
    }
    bool is_log_written = self->written == raft_log_last_index(&self->log);
    if (install->state == INSTALL_RECEIVED && is_log_written &&
        outbox_room(out, ACTOR_WAL_WRITER)) {
        send_mark(self, out);
    }
    if (install->state == INSTALL_MARKED && outbox_room(out, ACTOR_APPLIER)) {
        send_install(self, out);
    }
}

void replicator_on_snap_installed(replicator_t *self, const msg_snap_t *installed)
{
    const msg_snap_t *snap = &self->install.snap;
    assert(self->install.state == INSTALL_RUNNING && installed->index == snap->index);
    replicator_note_repair(self, false); /* whatever was wrong with the store has gone with it */
    self->applied = self->applied > snap->index ? self->applied : snap->index;
    bool is_led =
        self->open == self->fence && snap->term == self->open && snap->member == self->leader;
    if (is_led) {
        self->match = self->match > snap->index ? self->match : snap->index;
        self->ack_due = true;
    }
    forget(self);
}
