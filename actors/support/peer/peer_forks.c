/* Gathers the facts that tell a forced recovery from a drill: which side clients have written to since two histories
 * forked, and whether the other side has taken a member's place. rivals.c draws the conclusions. */
#include "actors/support/peer/peer_private.h"
#include "messages/raft_log/configuration.h"
#include "messages/raft_log/entry_time.h"

void forks_note_write(conflicts_t *self, uint64_t written_in, uint64_t written_ms)
{
    /* Timestamps can stand still across a fork. */
    bool is_later = written_ms > self->use.written_ms ||
                    (written_ms == self->use.written_ms && written_in == self->use.id);
    if (is_later) {
        self->use.written_in = written_in;
        self->use.written_ms = written_ms;
    }
}

void forks_on_applied(conflicts_t *self, const msg_applied_t *applied)
{
    self->is_replaying = applied->is_replaying;
    self->is_catching_up = applied->is_catching_up;
    self->use.id = applied->use.id;
    self->use.began_ms = applied->use.began_ms;
    forks_note_write(self, applied->use.written_in, applied->use.written_ms);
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

void forks_fill_claim(const peer_t *self, Quoral__PeerClaim *claim)
{
    const history_use_t *use = &self->conflicts.use;
    claim->tracks_writes = true;
    claim->written_in = use->written_in;
    claim->written_ms = use->written_ms;
    if (use->id != 0 && use->id == history_id(&self->history)) {
        claim->began_ms = use->began_ms;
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
    if (!claim->tracks_writes) {
        return;
    }
    uint64_t now_ms = wall_clock_ms(&self->cfg.clock);
    uint64_t local_ms = now_ms > claim->age_ms ? now_ms - claim->age_ms : 1;
    /* A delayed claim makes the history look younger, so the earliest result counts. */
    fork->local_began_ms =
        fork->local_began_ms ? earlier(fork->local_began_ms, local_ms) : local_ms;
    fork->began_ms = claim->began_ms;
    fork->is_copy |= has_original(self, stray->member, claim, now_us);
    rival->may_be_drill = fork->is_copy || !fork->has_answered_in_place;
    rival->has_writes = is_only_in(claim->written_in, &fork->history, &self->history);
}

/* An ancestor compares times instead of log positions, because the survivor of a busy cluster nearly always lags. The
 * first comparison fails if the rival's clock is ahead, and the second if this member's is, so either one suffices. */
bool forks_has_own_writes(const peer_t *self, const peer_stray_t *stray)
{
    const history_use_t *use = &self->conflicts.use;
    const peer_fork_t *fork = &stray->fork;
    if (stray->rival.kin != KIN_DESCENDANT) {
        return is_only_in(use->written_in, &self->history, &fork->history);
    }
    /* The log may end with an acknowledged write whose commit it has not recorded. Only an election can tell. */
    uint64_t unsettled_ms = self->conflicts.is_catching_up ? self->cfg.unsettled_ms : 0;
    uint64_t written_ms = unsettled_ms > use->written_ms ? unsettled_ms : use->written_ms;
    return (fork->began_ms != 0 && written_ms > fork->began_ms) ||
           (fork->local_began_ms != 0 && entry_time_unix_ms(written_ms) > fork->local_began_ms);
}
