/* Raft's safety assumes one configuration history, and one process with one disk for each member ID (paper, figure 2
 * and section 6). An operator can break both assumptions. The rules here choose who continues when the results meet. */
#include "actors/support/peer/peer_private.h"
#include "messages/peer/join_messages.h"

typedef Quoral__PeerClaim peer_claim_t;

static slice_t from_field(ProtobufCBinaryData field)
{
    return slice(field.data, field.len);
}

static ProtobufCBinaryData to_field(const bytes_t *bytes)
{
    slice_t content = bytes_slice(bytes);
    return (ProtobufCBinaryData){.len = content.len, .data = (uint8_t *)(uintptr_t)content.data};
}

/* ---- how long the cluster has been serving ---- */

/* A sole voter keeps its quorum while it is idle or paused. Any other member runs at least once per PING interval, so a
 * longer gap is a pause, during which it had no leader. */
static void update_age(peer_t *self, uint64_t now_us)
{
    conflicts_t *state = &self->conflicts;
    bool is_sole_voter = state->has_leader && self->voter_count == 1;
    if (!is_sole_voter && now_us - state->led_us >= CONFLICT_LEADERLESS * self->silent_us) {
        state->is_serving = false;
    }
    state->serving_us = state->is_serving ? state->serving_us + (now_us - state->updated_us) : 0;
    state->updated_us = now_us;
    if (state->has_leader) {
        state->led_us = now_us;
        state->is_serving |= state->own == CONFLICT_NONE;
    }
}

void conflicts_on_role(peer_t *self, bool has_leader, uint64_t now_us)
{
    update_age(self, now_us);
    self->conflicts.has_leader = has_leader;
    update_age(self, now_us);
}

/* The age belongs to the cluster, so it survives a rolling restart. */
static void adopt_age(conflicts_t *self, const peer_claim_t *claim, uint64_t now_us)
{
    if (claim->serving_us > 0) {
        self->is_serving = true;
        self->led_us = now_us;
    }
    if (claim->serving_us > self->serving_us) {
        self->serving_us = claim->serving_us;
    }
}

static bool is_established(const peer_t *self, size_t voters, uint64_t serving_us)
{
    return voters > 1 && serving_us >= CONFLICT_ESTABLISHED * self->silent_us;
}

/* A claim has aged on its way here. Of two clusters of the same age, the first to hear of the other therefore
 * yields. */
static bool is_outranked_by(const peer_t *self, const peer_claim_t *claim)
{
    uint64_t own_us = self->conflicts.serving_us;
    bool is_rival_established = is_established(self, claim->n_voters, claim->serving_us);
    if (is_rival_established != is_established(self, self->voter_count, own_us)) {
        return is_rival_established;
    }
    return claim->serving_us > 0 && claim->serving_us + self->ping_us > own_us;
}

/* ---- this member's state ---- */

static void set_conflict(conflicts_t *self, conflict_t conflict, outbox_t *out)
{
    if (self->own == conflict) {
        return;
    }
    self->own = conflict;
    self->is_gateways_due = self->is_maintenance_due = self->is_lease_due = true;
    if (conflict == CONFLICT_NONE) {
        outbox_log(out, LEVEL_INFO, "the other cluster has stopped, so this member resumes serving",
                   NULL);
    } else if (conflict != CONFLICT_REMOVED) { /* that one is logged as the reason for exiting */
        outbox_log(out, LEVEL_ERROR, "this member is in conflict and does not serve",
                   LOG_FIELDS(log_text("conflict", conflict_name(conflict)),
                              log_text("error", conflict_explain(conflict))));
    }
}

void conflicts_stop(peer_t *self, conflict_t conflict, outbox_t *out)
{
    if (self->conflicts.is_permanent) {
        return;
    }
    self->conflicts.is_permanent = true;
    set_conflict(&self->conflicts, conflict, out);
    if (conflict != self->cfg.conflict) {
        msg_t *msg = msg_new(MSG_CONFLICT);
        msg->u.conflict.own = conflict;
        outbox_put(out, PORT_NETWORK, &msg);
    }
}

/* Two clusters yield to each other if their claims cross. If they also resumed together, both would serve for a moment
 * and yield again, possibly forever. Both sides agree on this order, so the second one hears the first in time. */
static bool resumes_first(const peer_t *self, const peer_claim_t *claim)
{
    if (self->voter_count != claim->n_voters) {
        return self->voter_count > claim->n_voters;
    }
    if (claim->n_voters > 0 && self->voters[0] != claim->voters[0]) {
        return self->voters[0] < claim->voters[0];
    }
    const bytes_t *urls = self->given_urls ? self->given_urls : self->own_urls;
    return slice_compare(bytes_slice(urls), from_field(claim->urls)) < 0;
}

/* A member without a leader only waits: it may be the first of several that are restored one after another. */
static void yield_to(peer_t *self, const peer_claim_t *claim, uint64_t now_us, outbox_t *out)
{
    conflicts_t *state = &self->conflicts;
    set_conflict(state, CONFLICT_RIVAL, out);
    state->is_serving = false;
    state->serving_us = 0;
    uint64_t timeouts = CONFLICT_LEADERLESS + (resumes_first(self, claim) ? 0 : CONFLICT_STAGGER);
    state->resume_us = now_us + timeouts * self->silent_us;
    bytes_unref(&state->rival_urls);
    state->rival_urls = bytes_new(claim->urls.data, claim->urls.len);
    if (state->has_leader && state->permanent_us == 0) {
        state->permanent_us = now_us + CONFLICT_CONFIRM * self->silent_us;
    } else if (state->permanent_us != 0 && now_us >= state->permanent_us) {
        conflicts_stop(self, CONFLICT_RIVAL, out);
    }
}

void conflicts_end_turn(peer_t *self, uint64_t now_us, outbox_t *out)
{
    conflicts_t *state = &self->conflicts;
    if (state->own != CONFLICT_NONE && !state->is_permanent && state->has_leader) {
        if (now_us < state->resume_us) {
            peer_wake_by(self, state->resume_us);
        } else {
            set_conflict(state, CONFLICT_NONE, out);
            state->permanent_us = 0;
            bytes_unref(&state->rival_urls);
        }
    }
    update_age(self, now_us);
    strays_report(self, now_us, out);
}

/* A voter may have been forced or restored while this member was down. It gets time to say so, or this member could
 * elect a leader with others that have just returned too. The election actor repeats its requests. */
bool conflicts_is_premature_campaign(peer_t *self, peer_kind_t kind)
{
    self->awaits_voters =
        self->awaits_voters && !self->conflicts.has_leader && links_await_voter(&self->links);
    return self->awaits_voters && (kind == PEER_REQ_PREVOTE || kind == PEER_REQ_VOTE);
}

void conflicts_on_departure(conflicts_t *self, uint64_t member)
{
    self->departed[self->departures++ % LIMIT_PEER_DEPARTED] = member;
}

/* No single change removes a majority (Raft dissertation, 4.1). If this member's majority still serves, the sender was
 * forced, and the two clusters are compared as rivals. If it does not, it must never serve again. */
bool conflicts_accept_removal(peer_t *self, const roster_t *roster, uint64_t now_us, outbox_t *out)
{
    size_t missing = 0;
    bool is_too_early = false; /* one of them may be about to say that it serves */
    for (size_t i = 0; i < self->voter_count; i++) {
        if (!roster_find(roster, self->voters[i])) {
            missing++;
            is_too_early |= link_is_awaited(links_find(&self->links, self->voters[i]));
        }
    }
    if (missing <= self->voter_count / 2) {
        return true;
    }
    if (is_too_early) {
        return false;
    }
    update_age(self, now_us);
    if (self->conflicts.is_serving) {
        return false;
    }
    conflicts_stop(self, CONFLICT_REMOVED, out);
    return true;
}

/* ---- claims ---- */

static peer_claim_t own_claim(peer_t *self)
{
    const conflicts_t *state = &self->conflicts;
    peer_claim_t claim = QUORAL__PEER_CLAIM__INIT;
    claim.name = to_field(self->name);
    claim.urls = to_field(self->given_urls ? self->given_urls : self->own_urls);
    claim.founders_hash = self->cfg.founders_hash;
    claim.voters = self->voters;
    claim.n_voters = self->voter_count;
    claim.serving_us = state->has_leader && state->own == CONFLICT_NONE ? state->serving_us : 0;
    claim.conflict = state->own;
    claim.is_permanent = state->is_permanent;
    claim.rival_urls = to_field(state->rival_urls);
    return claim;
}

bytes_t *conflicts_claim(peer_t *self, uint64_t now_us)
{
    update_age(self, now_us);
    peer_claim_t claim = own_claim(self);
    return join_message_encode(&claim.base);
}

static void send_reply(peer_t *self, slice_t urls, peer_claim_t *reply, uint64_t now_us,
                       outbox_t *out)
{
    peer_link_t *link = contacts_open(self, urls, now_us, out);
    if (link) {
        peer_msg_t *msg = peer_msg_new(PEER_PING, 0);
        msg->u.ping = (peer_ping_t){.urls = bytes_ref(self->own_urls),
                                    .claim = join_message_encode(&reply->base)};
        peer_send(self, link, msg, out);
        peer_msg_free(&msg);
    }
}

/* ---- the sender ---- */

/* A PING alone proves nothing: an unrelated cluster may once have had a member at this address. */
static bool is_related(const peer_t *self, const peer_header_t *header, const peer_claim_t *claim)
{
    return header->cluster_id == self->cfg.cluster_id ||
           (claim->founders_hash != 0 && claim->founders_hash == self->cfg.founders_hash) ||
           contacts_is_expected_at(self, from_field(claim->urls));
}

/* A member that the log has removed may have missed that, and still claim its old cluster's age. It has no quorum
 * (Raft dissertation, 4.1), so it soon stops doing so. The time counts from its first claim, as it may have been
 * paused. A sole voter does have a quorum: it was forced after its removal. */
static bool is_leaving(peer_t *self, const peer_header_t *header, const peer_claim_t *claim)
{
    conflicts_t *state = &self->conflicts;
    bool has_left = false;
    for (size_t i = 0; i < state->departures && i < LIMIT_PEER_DEPARTED; i++) {
        has_left |= state->departed[i] == header->from;
    }
    if (!has_left || (claim->n_voters == 1 && claim->voters[0] == header->from)) {
        return false;
    }
    const peer_stray_t *stray = strays_note(state, header, state->updated_us);
    return stray && state->updated_us < stray->first_heard_us + CONFLICT_LEAVE * self->silent_us;
}

/* Returns whether a related sender's cluster can have a quorum apart from this member's. Under one cluster ID, only the
 * side that has dropped the other can tell, so it says so in its reply. */
static bool is_rival(peer_t *self, const peer_header_t *header, const peer_claim_t *claim)
{
    if (header->cluster_id != self->cfg.cluster_id || claim->is_rival) {
        return true;
    }
    const peer_link_t *sender = links_find(&self->links, header->from);
    bool is_guest = header->to == self->cfg.member_id || (sender && sender->is_active);
    if ((sender && sender->is_member) ||
        (is_guest && !roster_has_removed(&self->committed, header->from))) {
        return false;
    }
    size_t known = 0;
    for (size_t i = 0; i < claim->n_voters; i++) {
        const peer_link_t *link = links_find(&self->links, claim->voters[i]);
        bool is_self = claim->voters[i] == self->cfg.member_id && claim->voters[i] != header->from;
        known += is_self || (link && link->is_member);
    }
    return claim->n_voters - known > claim->n_voters / 2 && !is_leaving(self, header, claim);
}

/* The holder must have answered a PING that was sent after the sender appeared, or the sender may be its next process.
 * It must also be at its configured address, so that two members cannot each side with a different process. */
static bool is_duplicate(peer_t *self, const peer_header_t *header, uint64_t now_us)
{
    const peer_link_t *link = links_find(&self->links, header->from);
    if (!link || !link_is_held_by_other(link, header->incarnation) ||
        !slice_equal(bytes_slice(link->urls), bytes_slice(link->configured_urls))) {
        return false;
    }
    const peer_stray_t *stray = strays_note(&self->conflicts, header, now_us);
    /* The last PINGs of the holder's previous process may arrive late, so an older process must keep sending. */
    uint64_t late_us =
        header->incarnation < link->incarnation ? CONFLICT_LATE * self->silent_us : 0;
    return stray && link->answered_us > stray->first_heard_us + late_us;
}

/* The last PINGs of a removed member, or of this member's previous process at another address, look like those of a
 * rival. A running rival replies, reports a permanent conflict or keeps sending. */
static bool may_have_exited(peer_t *self, const peer_header_t *header, const peer_claim_t *claim,
                            uint64_t now_us)
{
    bool is_predecessor = header->cluster_id == self->cfg.cluster_id &&
                          header->from == self->cfg.member_id &&
                          header->incarnation < self->cfg.incarnation;
    if (claim->reply_to || claim->is_permanent ||
        !(is_predecessor || roster_has_removed(&self->committed, header->from))) {
        return false;
    }
    const peer_stray_t *stray = strays_note(&self->conflicts, header, now_us);
    return stray && now_us < stray->first_heard_us + CONFLICT_LATE * self->silent_us;
}

/* A member that has a leader yields only to a reply, which proves that the two clusters reach each other by the
 * addresses that they advertise. Two deployments may use the same names, and swap an IP address. */
static bool compare_with_rival(peer_t *self, const peer_claim_t *claim, bool is_running,
                               uint64_t now_us, outbox_t *out)
{
    if (!is_outranked_by(self, claim)) {
        return false;
    }
    contacts_ask(self, from_field(claim->urls), now_us, out);
    if (claim->reply_to || (is_running && !self->conflicts.has_leader)) {
        yield_to(self, claim, now_us, out);
    }
    return true;
}

/* Members that join by one name advertise IP addresses. Another deployment can use the same name and get one of those
 * addresses, and must not stop this one. Such a conflict is only reported. */
static bool may_be_neighbor(const peer_t *self, const peer_header_t *header)
{
    return self->cfg.joins_by_one_name && header->cluster_id != self->cfg.cluster_id &&
           self->voter_count > 1 && (self->conflicts.has_leader || self->conflicts.is_serving);
}

/* Returns the sender's conflict, as far as this member can tell. */
static conflict_t judge(peer_t *self, const peer_header_t *header, const peer_claim_t *claim,
                        uint64_t now_us, outbox_t *out)
{
    conflicts_t *state = &self->conflicts;
    if (is_rival(self, header, claim)) {
        if (may_be_neighbor(self, header)) {
            return CONFLICT_RIVAL;
        }
        bool is_running = !may_have_exited(self, header, claim, now_us);
        bool prevails = !compare_with_rival(self, claim, is_running, now_us, out);
        return prevails && is_running && state->is_serving ? CONFLICT_RIVAL : CONFLICT_NONE;
    }
    if (claim->reply_to && claim->is_duplicate) {
        conflicts_stop(self, CONFLICT_DUPLICATE, out);
    }
    if (header->to == self->cfg.member_id && !roster_has_removed(&self->committed, header->from)) {
        adopt_age(state, claim, now_us);
        /* The rival may know only the sender's address. */
        contacts_ask(self, from_field(claim->rival_urls), now_us, out);
        if (is_duplicate(self, header, now_us)) {
            return CONFLICT_DUPLICATE;
        }
    }
    return claim->conflict && !may_have_exited(self, header, claim, now_us)
               ? (conflict_t)claim->conflict
               : CONFLICT_NONE;
}

static void examine(peer_t *self, const peer_header_t *header, const peer_claim_t *claim,
                    uint64_t now_us, outbox_t *out)
{
    if (claim->reply_to && claim->reply_to != self->cfg.incarnation) {
        return; /* it answers a process that advertises this member's address */
    }
    conflicts_t *state = &self->conflicts;
    update_age(self, now_us);
    conflict_t found =
        state->is_permanent ? CONFLICT_NONE : judge(self, header, claim, now_us, out);
    if (found != CONFLICT_NONE) {
        strays_describe(state, strays_note(state, header, now_us), from_field(claim->name),
                        from_field(claim->urls), found, out);
    }
    peer_claim_t reply = own_claim(self);
    reply.is_rival = is_rival(self, header, claim);
    reply.is_duplicate = found == CONFLICT_DUPLICATE;
    reply.reply_to = header->incarnation;
    bool needs_reply = header->to == 0 || reply.is_rival || reply.is_duplicate;
    if (needs_reply && !claim->reply_to && !claim->is_permanent) {
        send_reply(self, from_field(claim->urls), &reply, now_us, out);
    }
}

bool conflicts_on_ping(peer_t *self, const peer_frame_t *frame, uint64_t now_us, outbox_t *out)
{
    const peer_header_t *header = &frame->header;
    peer_msg_t *ping = NULL;
    peer_claim_t *claim = peer_frame_decode(frame, &ping) == 0
                              ? join_claim_decode(bytes_slice(ping->u.ping.claim))
                              : NULL;
    peer_msg_free(&ping);
    if (!claim) {
        return false;
    }
    /* An address in the flags may be another name for this member. */
    bool is_own = header->from == self->cfg.member_id &&
                  slice_equal(from_field(claim->urls), from_field(own_claim(self).urls));
    if (!is_own && is_related(self, header, claim)) {
        examine(self, header, claim, now_us, out);
    }
    bool is_done = header->to == 0 || claim->is_permanent;
    quoral__peer_claim__free_unpacked(claim, NULL);
    return is_done;
}
