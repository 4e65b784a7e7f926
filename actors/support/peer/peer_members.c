/* Keeps the links and this member's history in step with the cluster's configuration. */
#include "actors/support/peer/peer_log.h"
#include "actors/support/peer/peer_private.h"

enum { MOVE_PAUSES = 3 }; /* a link gets this many times silent_us before it tries other URLs */

/* A new member replays configurations from before it joined, which may belong to an ancestor. */
void peer_adopt_history(peer_t *self)
{
    if (roster_find(&self->committed, self->cfg.member_id)) {
        self->history = self->committed.history;
    }
}

static void set_member(peer_link_t *link, bool is_member, uint64_t now_us, outbox_t *out)
{
    if (link->is_member == is_member) {
        return;
    }
    link->is_member = is_member;
    peer_gauge(&link->metrics->is_known, is_member);
    if (link->is_active) {
        link->since_us = is_member ? link->since_us : now_us;
        peer_notify_status(link, out);
    }
}

static bool is_same(const bytes_t *a, const bytes_t *b)
{
    return slice_equal(bytes_slice(a), bytes_slice(b));
}

static void move_link(peer_t *self, peer_link_t *link, const bytes_t *urls, uint64_t now_us,
                      outbox_t *out)
{
    bytes_unref(&link->urls);
    link->urls = bytes_ref(urls);
    link->state = LINK_CONNECTING;
    peer_connect_link(self, link, now_us, out);
}

/* Updating the configuration takes a leader, and electing one may take the vote of the member that has moved. The link
 * therefore follows the member's PINGs, but only once it has failed. If the URLs in the PINGs do not work either, it
 * alternates between them and the configured ones: a member that runs without --join repeats those of its own log. */
void peer_follow_member(peer_t *self, peer_link_t *link, const bytes_t *urls, uint64_t now_us,
                        outbox_t *out)
{
    if (!link->is_managed || link->state != LINK_STALLED || now_us < link->move_after_us ||
        bytes_len(urls) == 0 || bytes_len(urls) > LIMIT_PEER_URLS_BYTES) {
        return;
    }
    bool has_failed = is_same(link->urls, urls);
    const bytes_t *next = has_failed ? link->configured_urls : urls;
    if (!is_same(link->urls, next)) {
        link->move_after_us = now_us + MOVE_PAUSES * self->silent_us;
        outbox_log(out, LEVEL_INFO, "connecting to a member at other peer URLs",
                   LOG_FIELDS(log_hex("peer-id", link->id),
                              log_text("source", has_failed ? "configuration" : "member")));
        move_link(self, link, next, now_us, out);
    }
}

static void adopt_member(peer_t *self, const roster_member_t *member, uint64_t now_us,
                         outbox_t *out)
{
    peer_link_t *link = links_find(&self->links, member->id);
    if (!link) {
        link = peer_add_link(self, member->id, member->urls, now_us, out);
    }
    bool may_have_moved = member->is_managed && is_same(link->configured_urls, member->urls);
    if (!may_have_moved && !is_same(link->urls, member->urls)) {
        move_link(self, link, member->urls, now_us, out);
    }
    bytes_unref(&link->configured_urls);
    link->configured_urls = bytes_ref(member->urls);
    link->is_managed = member->is_managed;
    link->is_voter = !member->is_learner;
    set_member(link, true, now_us, out);
}

/* A removed member keeps its link until it is silent, so that it can be notified of its removal. */
void peer_adopt(peer_t *self, uint64_t now_us, outbox_t *out)
{
    roster_t roster = {0};
    if (roster_decode(&roster, bytes_slice(self->configuration))) {
        outbox_log(out, LEVEL_ERROR, "the cluster configuration in the log cannot be decoded",
                   LOG_FIELDS(log_u64("index", self->configuration_index)));
        return;
    }
    self->voter_count = 0;
    for (size_t i = 0; i < roster.count; i++) {
        const roster_member_t *member = &roster.members[i];
        if (!member->is_learner && self->voter_count < LIMIT_MEMBERS) {
            self->voters[self->voter_count++] = member->id;
        }
        if (member->id != self->cfg.member_id) {
            adopt_member(self, member, now_us, out);
        } else if (bytes_len(member->urls) > 0 && !self->cfg.uses_join) {
            bytes_unref(&self->own_urls);
            self->own_urls = bytes_ref(member->urls);
        }
    }
    for (size_t i = 0; i < self->links.count; i++) {
        peer_link_t *link = &self->links.items[i];
        if (!roster_find(&roster, link->id)) {
            set_member(link, false, now_us, out);
        }
    }
    /* A sole voter commits its own configuration. If it was forced, it must not follow the old leader until then. */
    bool starts_alone =
        !self->started && self->voter_count == 1 && self->voters[0] == self->cfg.member_id;
    if (self->configuration_is_committed || starts_alone) {
        peer_log_membership(
            &self->cfg, self->has_logged_members ? &self->committed : &(roster_t){0}, &roster, out);
        self->has_logged_members = true;
        peer_announce_removals(self, &roster, now_us, out);
        roster_deinit(&self->committed);
        self->committed = roster;
        peer_adopt_history(self);
    } else {
        roster_deinit(&roster);
    }
}

void peer_on_peers(peer_t *self, msg_members_t *members, uint64_t now_us, outbox_t *out)
{
    bytes_unref(&self->configuration);
    self->configuration = bytes_take(&members->configuration);
    self->configuration_index = members->index;
    self->configuration_is_committed = members->is_committed;
    peer_adopt(self, now_us, out);
}
