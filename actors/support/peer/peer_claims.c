/* Every PING carries a claim about its sender's cluster. This file writes the claims, works out from them how the
 * sender is related to this member, and replies to processes that need to know. */
#include "actors/support/peer/peer_private.h"
#include "messages/peer/join_messages.h"
#include "messages/raft_log/configuration.h"

typedef Quoral__PeerClaim peer_claim_t;

/* A PING that has arrived. */
typedef struct {
    const peer_header_t *header;
    const peer_claim_t *claim;
    history_t history;
    bool is_named; /* the flags of one of the two processes have led to the other */
    bool has_same_founders;
} ping_t;

static slice_t from_field(ProtobufCBinaryData field)
{
    return slice(field.data, field.len);
}

static ProtobufCBinaryData to_field(const bytes_t *bytes)
{
    slice_t content = bytes_slice(bytes);
    return (ProtobufCBinaryData){.len = content.len, .data = (uint8_t *)(uintptr_t)content.data};
}

/* ---- this member's claim ---- */

static peer_claim_t own_claim(peer_t *self, bool is_named)
{
    const conflicts_t *state = &self->conflicts;
    peer_claim_t claim = QUORAL__PEER_CLAIM__INIT;
    claim.name = to_field(self->name);
    claim.urls = to_field(self->given_urls ? self->given_urls : self->own_urls);
    claim.founders_hash = self->cfg.founders_hash;
    claim.voters = self->voters;
    claim.n_voters = self->voter_count;
    claim.conflict = state->own;
    claim.is_permanent = state->is_permanent;
    claim.history = self->history.ids;
    claim.n_history = self->history.count;
    claim.route = is_named ? QUORAL__PEER_CLAIM__ROUTE__NAMED : QUORAL__PEER_CLAIM__ROUTE__OTHER;
    claim.is_serving = state->serves && state->own == CONFLICT_NONE;
    claim.is_empty = state->is_empty;
    forks_fill_claim(self, &claim);
    return claim;
}

bytes_t *claims_encode(peer_t *self, const peer_link_t *link)
{
    peer_claim_t claim = own_claim(self, contacts_is_expected_at(self, bytes_slice(link->urls)));
    claim.to_url = to_field(claim.route == QUORAL__PEER_CLAIM__ROUTE__NAMED ? link->urls : NULL);
    return join_message_encode(&claim.base);
}

/* ---- how the sender is related ---- */

static bool is_sole_voter(const ping_t *ping)
{
    return ping->claim->n_voters == 1 && ping->claim->voters[0] == ping->header->from;
}

/* Returns whether the sender can have a quorum among processes that this member's configuration has dropped. Only a
 * sole voter can rule out that an unknown ID is newer than its log. */
static bool has_dropped(const peer_t *self, const ping_t *ping, const own_state_t *own)
{
    const peer_header_t *header = ping->header;
    const peer_link_t *sender = links_find(&self->links, header->from);
    bool is_known =
        header->from == self->cfg.member_id || roster_has_removed(&self->committed, header->from);
    /* Within one history, only an old copy of a sole voter has such a quorum (Raft dissertation, 4.1). */
    if (header->history_id != 0 && header->history_id == history_id(&self->history)) {
        return is_known && is_sole_voter(ping);
    }
    bool is_guest = header->to == self->cfg.member_id || (sender && sender->is_active);
    if ((sender && sender->is_member) || (!is_known && (is_guest || !own->is_alone))) {
        return false;
    }
    size_t kept = 0;
    for (size_t i = 0; i < ping->claim->n_voters; i++) {
        uint64_t voter = ping->claim->voters[i];
        const peer_link_t *link = links_find(&self->links, voter);
        kept +=
            (voter == self->cfg.member_id && voter != header->from) || (link && link->is_member);
    }
    return ping->claim->n_voters - kept > ping->claim->n_voters / 2;
}

/* Histories that differ are compared by their ancestors. Otherwise, only the side that has dropped the other can tell,
 * so it says so in its reply. */
static kin_t find_relative(const peer_t *self, const ping_t *ping, bool is_dropped)
{
    const peer_header_t *header = ping->header;
    bool is_misdirected = header->to != 0 && header->to != self->cfg.member_id && !ping->is_named;
    if (header->cluster_id != self->cfg.cluster_id || is_misdirected) {
        return KIN_NONE;
    }
    if (history_differs(&self->history, history_id(&ping->history))) {
        return rivals_compare_histories(&self->history, &ping->history);
    }
    bool has_dropped_us = ping->claim->is_rival;
    if (!is_dropped && !has_dropped_us) {
        return KIN_NONE;
    }
    if ((is_dropped && has_dropped_us) || header->from == self->cfg.member_id) {
        return KIN_SIBLING;
    }
    return is_dropped ? KIN_ANCESTOR : KIN_DESCENDANT;
}

/* Neither the same --join nor a PING proves anything: two deployments may use the same names, and one may get an
 * address that the other has given up. */
static bool is_suspect(const peer_t *self, const ping_t *ping)
{
    bool is_other = ping->header->cluster_id != self->cfg.cluster_id ||
                    history_differs(&self->history, history_id(&ping->history));
    return is_other && ping->is_named &&
           (ping->has_same_founders ||
            contacts_is_expected_at(self, from_field(ping->claim->urls)));
}

/* All members of a cluster get the same result, unless its sole voter runs twice. */
static bool is_first(const peer_t *self, const ping_t *ping)
{
    const uint64_t theirs[] = {ping->header->history_id,
                               ping->claim->n_voters ? ping->claim->voters[0] : 0,
                               ping->header->incarnation};
    const uint64_t ours[] = {history_id(&self->history), self->voters[0], self->cfg.incarnation};
    size_t at = theirs[0] != ours[0] ? 0 : theirs[1] != ours[1] ? 1 : 2;
    return theirs[at] < ours[at];
}

static void note_rival(peer_t *self, peer_stray_t *stray, const ping_t *ping, kin_t kin,
                       uint64_t now_us)
{
    const peer_claim_t *claim = ping->claim;
    const peer_link_t *sender = links_find(&self->links, ping->header->from);
    rival_t *rival = &stray->rival;
    rival->kin = kin;
    rival->has_several = claim->n_voters > 1;
    rival->is_empty = claim->is_empty;
    rival->is_first = is_first(self, ping);
    rival->was_member |=
        claim->reply_to && sender && sender->is_member &&
        slice_equal(bytes_slice(sender->urls), bytes_slice(sender->configured_urls));
    /* With --bootstrap-expect, the sender has resolved its --join only once, so the address may have changed hands. */
    rival->wants_founder |= !claim->reply_to && ping->is_named && ping->has_same_founders &&
                            !self->cfg.joins_by_one_name;
    stray->is_proven =
        kin != KIN_SUSPECT && history_differs(&self->history, history_id(&ping->history));
    if (stray->is_proven) {
        forks_note_claim(self, stray, claim, now_us);
    }
    stray->has_replied |= claim->reply_to != 0;
    bool is_serving = claim->is_serving;
    if (!is_serving || now_us - stray->claimed_us > self->silent_us) {
        stray->prevails_since_us = 0;
    }
    stray->claimed_us = is_serving ? now_us : 0;
    if (is_serving || claim->conflict) {
        stray->serving_until_us = is_serving ? now_us + CONFLICT_LEADERLESS * self->silent_us : 0;
    }
    if (stray->is_proven && (is_serving || claim->conflict)) {
        self->conflicts.contested_until_us =
            is_serving ? now_us + CONFLICT_CONTESTED * self->silent_us : 0;
    }
}

/* The holder must have answered a PING that was sent after the sender appeared, or the sender may be its next process.
 * It must also be at its configured address, so that two members cannot each side with a different process. */
static bool is_duplicate(peer_t *self, const peer_header_t *header, uint64_t now_us)
{
    const peer_link_t *link = links_find(&self->links, header->from);
    if (header->to != self->cfg.member_id || roster_has_removed(&self->committed, header->from) ||
        !link || !link_is_held_by_other(link, header->incarnation) ||
        !slice_equal(bytes_slice(link->urls), bytes_slice(link->configured_urls))) {
        return false;
    }
    const peer_stray_t *stray = strays_note(&self->conflicts, header, now_us);
    /* The last PINGs of the holder's previous process may arrive late, so an older process must keep sending. */
    uint64_t late_us =
        header->incarnation < link->incarnation ? CONFLICT_LEADERLESS * self->silent_us : 0;
    /* The sender may have held the ID itself since it appeared. */
    return stray && link->answered_us > stray->first_heard_us + late_us &&
           link->answered_us > link->held_since_us + late_us;
}

/* ---- consequences ---- */

static void send_reply(peer_t *self, const ping_t *ping, peer_claim_t *reply, uint64_t now_us,
                       outbox_t *out)
{
    peer_link_t *link = contacts_open(self, from_field(ping->claim->urls), now_us, out);
    if (link) {
        reply->reply_to = ping->header->incarnation;
        peer_msg_t *msg = peer_msg_new(PEER_PING, 0);
        msg->u.ping = (peer_ping_t){.urls = bytes_ref(self->own_urls),
                                    .claim = join_message_encode(&reply->base)};
        peer_send(self, link, msg, out);
        peer_msg_free(&msg);
    }
}

/* A rival that has not yielded is reported only once its claim is confirmed. */
static void report(peer_t *self, const ping_t *ping, const peer_stray_t *rival, conflict_t conflict,
                   uint64_t now_us, outbox_t *out)
{
    bool is_lasting = rival && (rival->claimed_us || rival->rival.kin == KIN_SUSPECT) &&
                      now_us >= rival->first_heard_us + CONFLICT_CONFIRM * self->silent_us;
    if (conflict != CONFLICT_NONE || (is_lasting && self->conflicts.serves)) {
        strays_describe(&self->conflicts, strays_note(&self->conflicts, ping->header, now_us),
                        from_field(ping->claim->name), from_field(ping->claim->urls), conflict,
                        out);
    }
}

static void examine(peer_t *self, const ping_t *ping, uint64_t now_us, outbox_t *out)
{
    const peer_header_t *header = ping->header;
    const peer_claim_t *claim = ping->claim;
    const own_state_t own = conflicts_own_state(self, now_us);
    bool has_same_id = header->cluster_id == self->cfg.cluster_id;
    bool is_dropped = has_same_id && has_dropped(self, ping, &own);
    kin_t kin = find_relative(self, ping, is_dropped);
    kin = kin == KIN_NONE && is_suspect(self, ping) ? KIN_SUSPECT : kin;
    if (kin == KIN_NONE && (!has_same_id || history_differs(&self->history, header->history_id))) {
        return;
    }
    /* A member that lags must not yield for lack of its cluster's latest writes. */
    if (kin == KIN_NONE && header->history_id == history_id(&self->history)) {
        forks_note_write(&self->conflicts, claim);
    }
    peer_claim_t reply = own_claim(self, ping->is_named);
    reply.is_rival = is_dropped;
    reply.is_duplicate = kin == KIN_NONE && is_duplicate(self, header, now_us);
    peer_stray_t *stray = kin != KIN_NONE ? strays_note(&self->conflicts, header, now_us) : NULL;
    if (stray) {
        note_rival(self, stray, ping, kin, now_us);
    } else if (kin == KIN_NONE && claim->reply_to && claim->is_duplicate) {
        conflicts_stop(self, CONFLICT_DUPLICATE, out);
    }
    report(self, ping, stray, reply.is_duplicate ? CONFLICT_DUPLICATE : (conflict_t)claim->conflict,
           now_us, out);
    bool needs_reply = header->to == 0 || kin != KIN_NONE || reply.is_duplicate;
    if (needs_reply && !claim->reply_to && !claim->is_permanent) {
        send_reply(self, ping, &reply, now_us, out);
    }
}

static ping_t read_ping(const peer_t *self, const peer_header_t *header, const peer_claim_t *claim)
{
    return (ping_t){.header = header,
                    .claim = claim,
                    .history = history_of(claim->history, claim->n_history),
                    .is_named = claim->route == QUORAL__PEER_CLAIM__ROUTE__NAMED,
                    .has_same_founders = claim->founders_hash != 0 &&
                                         claim->founders_hash == self->cfg.founders_hash};
}

claim_outcome_t claims_on_ping(peer_t *self, const peer_frame_t *frame, uint64_t now_us,
                               outbox_t *out)
{
    const peer_header_t *header = &frame->header;
    peer_msg_t *msg = NULL;
    peer_claim_t *claim = peer_frame_decode(frame, &msg) == 0
                              ? join_claim_decode(bytes_slice(msg->u.ping.claim))
                              : NULL;
    peer_msg_free(&msg);
    if (!claim) {
        return CLAIM_CONTINUE;
    }
    if (!claim->tracks_writes) {
        quoral__peer_claim__free_unpacked(claim, NULL);
        return CLAIM_TOO_OLD;
    }
    /* An address in the flags may be another name for this member, and a copy may advertise this member's address. */
    bool is_own = header->from == self->cfg.member_id &&
                  slice_equal(from_field(claim->urls), from_field(own_claim(self, false).urls));
    if (!is_own && (!claim->reply_to || claim->reply_to == self->cfg.incarnation)) {
        const ping_t ping = read_ping(self, header, claim);
        examine(self, &ping, now_us, out);
    }
    bool is_done = header->to == 0 || claim->is_permanent;
    quoral__peer_claim__free_unpacked(claim, NULL);
    return is_done ? CLAIM_DONE : CLAIM_CONTINUE;
}
