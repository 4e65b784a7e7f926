/* Gathers the facts that tell a forced recovery from a drill: which side clients have written to since two histories
 * forked, and whether the other side has taken a member's place. rivals.c draws the conclusions. */
#include "actors/support/peer/peer_private.h"
#include "messages/raft_log/configuration.h"
#include "messages/raft_log/entry_time.h"

static void note_write(conflicts_t *self, uint64_t written_in, uint64_t written_ms,
                       history_position_t position)
{
    if (position.index > self->written.index) {
        self->written = position;
    }
    /* Timestamps can stand still across a fork. */
    bool is_later = written_ms > self->use.written_ms ||
                    (written_ms == self->use.written_ms && written_in == self->use.id);
    if (is_later) {
        self->use.written_in = written_in;
        self->use.written_ms = written_ms;
    }
}

void forks_note_write(conflicts_t *self, const Quoral__PeerClaim *claim)
{
    note_write(self, claim->written_in, claim->written_ms,
               (history_position_t){.index = claim->written_index, .term = claim->written_term});
}

static void note_ends(conflicts_t *self, const history_positions_t *positions)
{
    self->end_count = positions->count;
    for (size_t i = 0; i < positions->count; i++) {
        Quoral__PeerHistoryEnd *end = self->end_list[i] = &self->ends[i];
        quoral__peer_history_end__init(end);
        end->id = positions->ends[i].id;
        end->index = positions->ends[i].position.index;
        end->term = positions->ends[i].position.term;
        end->time_ms = positions->ends[i].time_ms;
    }
}

/* Returns zeros if the claim does not give the end of that history. */
static history_end_t find_end(const Quoral__PeerClaim *claim, uint64_t id)
{
    for (size_t i = 0; i < claim->n_ends; i++) {
        const Quoral__PeerHistoryEnd *end = claim->ends[i];
        if (end->id == id) {
            return (history_end_t){.id = id,
                                   .position = {.index = end->index, .term = end->term},
                                   .time_ms = end->time_ms};
        }
    }
    return (history_end_t){0};
}

void forks_on_applied(conflicts_t *self, const msg_applied_t *applied)
{
    self->is_replaying = applied->is_replaying;
    self->is_catching_up = applied->is_catching_up;
    self->applied = (history_position_t){.index = applied->index, .term = applied->term};
    self->use.id = applied->use.id;
    self->use.began_ms = applied->use.began_ms;
    if (applied->positions) {
        note_write(self, applied->use.written_in, applied->use.written_ms,
                   applied->positions->written);
        note_ends(self, applied->positions);
    }
}

/* If the clock was set back, the age is unknown. The highest age is safe, because it stops no used cluster. */
static uint64_t age_ms(const peer_t *self, uint64_t time_ms)
{
    uint64_t now_ms = wall_clock_ms(&self->cfg.clock);
    uint64_t then_ms = entry_time_unix_ms(time_ms);
    if (then_ms > now_ms + ENTRY_TIME_STEP_MS) {
        return LIMIT_TIME_MS;
    }
    return now_ms > then_ms ? now_ms - then_ms : 0;
}

void forks_fill_claim(peer_t *self, Quoral__PeerClaim *claim)
{
    const history_use_t *use = &self->conflicts.use;
    claim->tracks_writes = true;
    claim->written_in = use->written_in;
    claim->written_ms = use->written_ms;
    claim->written_index = self->conflicts.written.index;
    claim->written_term = self->conflicts.written.term;
    if (self->history.count > 1) {
        claim->ends = self->conflicts.end_list;
        claim->n_ends = self->conflicts.end_count;
    }
    if (use->id != 0 && use->id == history_id(&self->history)) {
        claim->age_ms = age_ms(self, use->began_ms);
    }
}

/* Returns whether a member with the sender's ID or address was still running after the sender's history began. */
static bool has_original(const peer_t *self, uint64_t sender, const Quoral__PeerClaim *claim,
                         uint64_t now_us)
{
    slice_t urls = slice(claim->urls.data, claim->urls.len);
    for (size_t i = 0; i < self->links.count; i++) {
        const peer_link_t *link = &self->links.items[i];
        if ((link->id == sender || contacts_share_url(bytes_slice(link->urls), urls)) &&
            link->answered_us != 0 && (now_us - link->answered_us) / 1000 < claim->age_ms) {
            return true;
        }
    }
    return sender == self->cfg.member_id;
}

/* A reply alone proves too little, because the link to a silent member follows a copy that applies under its ID. */
static bool answers_in_place(const peer_t *self, uint64_t sender, const Quoral__PeerClaim *claim)
{
    const peer_link_t *link = links_find(&self->links, sender);
    bool is_registered = link && link->is_member &&
                         contacts_share_url(bytes_slice(link->configured_urls),
                                            slice(claim->urls.data, claim->urls.len));
    return claim->reply_to && (is_registered || claim->route == QUORAL__PEER_CLAIM__ROUTE__NAMED);
}

static bool is_only_in(uint64_t id, const history_t *one, const history_t *other)
{
    return ids_contain(one->ids, one->count, id) && !ids_contain(other->ids, other->count, id);
}

void forks_note_claim(const peer_t *self, peer_stray_t *stray, const Quoral__PeerClaim *claim,
                      uint64_t now_us)
{
    peer_fork_t *fork = &stray->fork;
    rival_t *rival = &stray->rival;
    fork->history = history_of(claim->history, claim->n_history);
    fork->has_answered_in_place |= answers_in_place(self, stray->member, claim);
    rival->is_original = stray->member == self->cfg.member_id && fork->has_answered_in_place;
    fork->end = find_end(claim, history_id(&self->history));
    fork->is_copy |= has_original(self, stray->member, claim, now_us);
    rival->may_be_drill = fork->is_copy || !fork->has_answered_in_place;
    rival->has_writes = is_only_in(claim->written_in, &fork->history, &self->history);
}

/* The index alone is not enough, because a deposed leader's log may end with entries that a later term has replaced
 * (Raft paper, 5.3). */
static bool is_beyond(history_position_t position, history_position_t end)
{
    return position.index > end.index || position.term > end.term;
}

/* A descendant that does not say where it forked may lack any write. */
bool forks_has_own_writes(const peer_t *self, const peer_stray_t *stray)
{
    const conflicts_t *state = &self->conflicts;
    const peer_fork_t *fork = &stray->fork;
    if (stray->rival.kin != KIN_DESCENDANT) {
        return is_only_in(state->use.written_in, &self->history, &fork->history);
    }
    /* The log may end with an acknowledged write whose commit it has not recorded. Only an election can tell. */
    const history_position_t last = self->cfg.unsettled;
    bool is_settled = state->applied.index >= last.index || state->applied.term > last.term;
    if (!is_settled && is_beyond(last, fork->end.position)) {
        return true;
    }
    /* A store written by 0.20.0 has only a write's timestamp, which never decreases along this history's log. */
    return is_beyond(state->written, fork->end.position) ||
           state->use.written_ms > fork->end.time_ms;
}
