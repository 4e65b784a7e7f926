/* Validates incoming frames, and routes them to the actors that handle them. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "actors/support/peer/peer_log.h"
#include "actors/support/peer/peer_private.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/peer/peer_codec.h"
#include "messages/remedies.h"
#include "messages/version.h"

/* Counts the refusal, and returns whether it should be logged now. */
static bool count_refusal(peer_t *self, const peer_frame_t *frame, const char *why, uint64_t now_us)
{
    metrics_add(self->metrics, METRIC_PEER_REFUSED, 1);
    peer_link_t *link = links_find(&self->links, frame->header.from);
    if (link) {
        peer_count(&link->metrics->received_failures, 1);
    }
    self->refused_since_log++;
    if (log_pause_is_active(&self->refusal_pause, now_us)) {
        return false;
    }
    uint64_t held_back = 0;
    char *what = xasprintf("%" PRIx64 " %s", frame->header.from, why);
    bool is_new = log_limiter_admit(&self->noted, 0, slice_str(what), now_us, &held_back);
    free(what);
    return is_new;
}

static void log_refusal(peer_t *self, const peer_frame_t *frame, const char *why, uint64_t now_us,
                        outbox_t *out)
{
    outbox_log(out, LEVEL_WARN, "refused a message from a peer",
               LOG_FIELDS(log_hex("remote-peer-id", frame->header.from), log_text("error", why),
                          log_u64("refused", self->refused_since_log)));
    self->refused_since_log = 0;
    log_pause_start(&self->refusal_pause, now_us);
}

static void refuse(peer_t *self, const peer_frame_t *frame, const char *why, uint64_t now_us,
                   outbox_t *out)
{
    if (count_refusal(self, frame, why, now_us)) {
        log_refusal(self, frame, why, now_us, out);
    }
}

static void refuse_level(peer_t *self, const peer_frame_t *frame, uint64_t now_us, outbox_t *out)
{
    char why[192];
    (void)snprintf(why, sizeof why,
                   "the sender only supports feature level %" PRIu64
                   ", but the cluster is at level %" PRIu64 ": upgrade that member",
                   frame->header.level, self->level);
    refuse(self, frame, why, now_us, out);
}

static void refuse_unreadable(peer_t *self, const peer_frame_t *frame, int rc, uint64_t now_us,
                              outbox_t *out)
{
    char why[192];
    (void)snprintf(why, sizeof why, "%s%s", peer_frame_error(rc),
                   rc == PEER_FRAME_VERSION ? "" : "; " MAYBE_TLS_REMEDY);
    refuse(self, frame, why, now_us, out);
}

/* A joining process is not a member yet, so it is answered on its own connection. A process that is too old for this
 * cluster is answered too: otherwise a member that has lost its data would bootstrap a new cluster. */
static void on_who(const peer_t *self, bytes_t **route_p, outbox_t *out)
{
    if (*route_p) {
        peer_msg_t *msg = peer_cluster_message(self);
        peer_answer(self, msg, route_p, out);
        peer_msg_free(&msg);
    }
}

/* Notifies a member of its removal. It may have been down at the time, and would otherwise request votes forever (Raft
 * dissertation, 4.2.3). Each of its PINGs gets a notice, so that one arrives before it campaigns. A member without a
 * leader sends none, because its own disk may be left over from before a restore. */
static void notify_removed(peer_t *self, peer_link_t *link, uint64_t now_us, outbox_t *out)
{
    if (link->told_us == 0 || now_us - link->told_us >= self->ping_us / 2) {
        link->told_us = now_us;
        peer_msg_t *msg = peer_cluster_message(self);
        if (self->configuration_is_committed && self->conflicts.serves) {
            peer_send(self, link, msg, out);
        }
        peer_msg_free(&msg);
    }
}

/* The notice cannot wait for the member's next PING. Further removals may be committed by then, and a member without a
 * history ID cannot tell several removals from a forced recovery. */
void peer_announce_removals(peer_t *self, const roster_t *next, uint64_t now_us, outbox_t *out)
{
    for (size_t i = 0; i < self->committed.count; i++) {
        uint64_t id = self->committed.members[i].id;
        peer_link_t *link = links_find(&self->links, id);
        if (link && roster_has_removed(next, id)) {
            notify_removed(self, link, now_us, out);
        }
    }
}

/* Adds a link to a sender that is not in the configuration, using the URLs in its PING. Returns NULL if there are too
 * many such links, or if the frame is not a PING with URLs. */
static peer_link_t *link_unknown_sender(peer_t *self, const peer_frame_t *frame, uint64_t now_us,
                                        outbox_t *out)
{
    peer_msg_t *msg = NULL;
    peer_link_t *link = NULL;
    if (frame->kind != PEER_PING || links_guests(&self->links) >= LIMIT_PEER_GUESTS ||
        peer_frame_decode(frame, &msg)) {
        return NULL;
    }
    size_t len = bytes_len(msg->u.ping.urls);
    if (len > 0 && len <= LIMIT_PEER_URLS_BYTES) {
        link = peer_add_link(self, frame->header.from, msg->u.ping.urls, now_us, out);
    }
    peer_msg_free(&msg);
    return link;
}

static void on_ping(peer_t *self, peer_link_t *link, const peer_msg_t *ping, uint64_t now_us,
                    outbox_t *out)
{
    peer_follow_member(self, link, ping->u.ping.urls, now_us, out);
    continuous_backup_adopt(self->cfg.continuous_backup, ping->u.ping.backup_epoch);
    ping_check_on_ping(&link->check);
    peer_msg_t *pong = peer_msg_new(PEER_PONG, 0);
    pong->u.ping.sent_us = ping->u.ping.sent_us;
    peer_send(self, link, pong, out);
    peer_msg_free(&pong);
}

static void on_pong(const peer_t *self, peer_link_t *link, const peer_msg_t *pong, uint64_t now_us,
                    outbox_t *out)
{
    if (pong->u.ping.sent_us <= now_us) { /* otherwise this process never sent that PING */
        peer_observe_rtt(link->metrics, now_us - pong->u.ping.sent_us);
        if (pong->u.ping.sent_us > link->answered_us) {
            link->answered_us = pong->u.ping.sent_us;
        }
        if (pong->u.ping.sent_us >= link->confirming_ping_us) {
            link->unconfirmed_bytes = 0;
        }
        if (ping_check_on_pong(&link->check, pong->u.ping.sent_us)) {
            peer_set_link_state(self, link, LINK_CONFIRMED, NULL, out);
        }
    }
}

/* Stops this member because it was removed. The gateways are notified first: a client may be waiting for this very
 * removal, and the log will not deliver its result any more. */
static void stop_as_removed(const peer_t *self, const roster_t *roster, uint64_t now_us,
                            outbox_t *out)
{
    bool is_added_again = false;
    for (size_t i = 0; i < roster->count; i++) {
        is_added_again |=
            slice_equal(bytes_slice(roster->members[i].urls), bytes_slice(self->own_urls));
    }
    msg_peer_status_t status = {.member = self->cfg.member_id, .since_us = now_us};
    peer_notify_gateways(&status, out);
    const char *remedy = is_added_again ? REMOVED_AND_ADDED_REMEDY : REMOVED_REMEDY;
    outbox_end_node(out, roster->is_managed ? REMOVED_MANAGED_REMEDY : remedy);
}

/* A removal counts only within its own history. A member that has no history ID yet relies on the rule that no single
 * change removes a majority (Raft dissertation, 4.1). If more are gone, it treats the sender as a rival instead. */
static bool shares_history(const peer_t *self, const roster_t *roster)
{
    if (history_id(&self->history) != 0) {
        return history_id(&self->history) == history_id(&roster->history);
    }
    size_t missing = 0;
    for (size_t i = 0; i < self->voter_count; i++) {
        missing += !roster_find(roster, self->voters[i]);
    }
    return missing <= self->voter_count / 2;
}

/* Handles an unsolicited CLUSTER. It means that this member was removed while it was down, or by a request that it
 * forwarded itself. */
static void on_cluster(peer_t *self, const peer_cluster_t *cluster, uint64_t now_us, outbox_t *out)
{
    roster_t roster = {0};
    if (cluster->is_committed && roster_decode(&roster, bytes_slice(cluster->configuration)) == 0 &&
        roster_has_removed(&roster, self->cfg.member_id) && shares_history(self, &roster)) {
        stop_as_removed(self, &roster, now_us, out);
    }
    roster_deinit(&roster);
}

static void route_to_actor(peer_t *self, actor_id_t to, uint64_t from, peer_msg_t **content_p,
                           outbox_t *out)
{
    peer_report_unsent(self, out);
    if (!outbox_room(out, to)) {
        metrics_add(self->metrics, METRIC_PEER_DROPPED, 1);
        peer_msg_free(content_p);
        return;
    }
    msg_t *msg = msg_new(MSG_PEER);
    msg->u.peer = (msg_peer_t){.member = from, .content = *content_p};
    *content_p = NULL;
    outbox_put(out, to, &msg);
}

static actor_id_t handler_of(peer_kind_t kind)
{
    static const actor_id_t handlers[PEER_KINDS_COUNT] = {
#define X(kind, handler, level) [PEER_##kind] = ACTOR_##handler,
        PEER_KINDS(X)
#undef X
    };
    return handlers[kind];
}

/* Reports that the member's process has ended, so that no election or handover waits for a timeout. */
static void notify_ended(peer_t *self, const peer_link_t *link, outbox_t *out)
{
    static const actor_id_t actors[] = {ACTOR_ELECTION, ACTOR_REPLICATOR};
    for (size_t i = 0; i < sizeof actors / sizeof *actors; i++) {
        if (!outbox_room(out, actors[i])) {
            metrics_add(self->metrics, METRIC_PEER_DROPPED, 1);
            continue;
        }
        msg_t *msg = msg_new(MSG_PEER_ENDED);
        msg->u.peer_ended.member = link->id;
        outbox_put(out, actors[i], &msg);
    }
}

/* If a member was active just before its connection closed, its process has ended: a partition would cause silence,
 * whereas here its machine has closed the connection. The gateways are notified at once, so that the member can be
 * removed without waiting for a timeout. */
void peer_on_closed(peer_t *self, uint64_t member, uint64_t now_us, outbox_t *out)
{
    peer_link_t *link = links_find(&self->links, member);
    if (link && link->state == LINK_CONFIRMED) {
        peer_set_link_state(self, link, LINK_STALLED, "connection closed", out);
        ping_check_restart(&link->check); /* A PONG may still be on its way. */
    }
    if (link) {
        link->has_closed = true;
        link->level_is_known = false; /* the next process may run another version */
    }
    if (link && link->is_active && now_us - link->heard_us < PINGS_LOST * self->ping_us) {
        notify_ended(self, link, out);
        bool is_new = link->gone_us == 0;
        link->gone_us = now_us;
        if (is_new && link->is_member) {
            peer_notify_status(link, out);
        }
    }
}

static void dispatch(peer_t *self, peer_link_t *link, peer_msg_t **content_p, uint64_t now_us,
                     outbox_t *out)
{
    switch ((*content_p)->kind) {
    case PEER_PING: on_ping(self, link, *content_p, now_us, out); break;
    case PEER_PONG: on_pong(self, link, *content_p, now_us, out); break;
    case PEER_CLUSTER: on_cluster(self, &(*content_p)->u.cluster, now_us, out); break;
    case PEER_JOIN_REPLY: break; /* Applicants receive these on connections of their own. */
    default: route_to_actor(self, handler_of((*content_p)->kind), link->id, content_p, out);
    }
    peer_msg_free(content_p);
}

/* Checks the frame's header. Returns NULL if it is acceptable, and otherwise the reason. */
static const char *check_header(const peer_t *self, const peer_frame_t *frame)
{
    if (frame->header.cluster_id != self->cfg.cluster_id) {
        return "cluster ID mismatch: " OTHER_CLUSTER_REMEDY;
    }
    if (history_differs(&self->history, frame->header.history_id)) {
        return "history mismatch: " OTHER_HISTORY_REMEDY;
    }
    if (frame->header.to != self->cfg.member_id) {
        return "the message is for another member";
    }
    if (frame->header.from == self->cfg.member_id) {
        return "the sender has this member's ID";
    }
    return frame->header.incarnation ? NULL : peer_frame_error(PEER_FRAME_MALFORMED);
}

/* Returns false if the sender is too old for this cluster. The link then becomes inactive, because the process that the
 * sender replaces has ended. */
static bool admit_level(peer_t *self, peer_link_t *link, const peer_frame_t *frame, uint64_t now_us,
                        outbox_t *out)
{
    link->level = frame->header.level;
    link->level_is_known = true;
    if (!link_is_behind(link, self->level)) {
        return true;
    }
    if (link->is_active) {
        peer_set_active(link, false, now_us, out);
    }
    refuse_level(self, frame, now_us, out);
    return false;
}

static void record_activity(peer_t *self, peer_link_t *link, size_t bytes, uint64_t now_us,
                            outbox_t *out)
{
    link->heard_us = now_us;
    peer_count(&link->metrics->received_bytes, bytes);
    if (!link->is_active) {
        peer_set_active(link, true, now_us, out);
        peer_wake_by(self, now_us + self->silent_us);
    } else if (link->gone_us != 0 && now_us - link->gone_us >= self->ping_us) {
        /* The member is alive, and only a connection was closed. A frame that arrives sooner proves nothing: it may
         * have been sent just before the process ended. */
        link->gone_us = 0;
        if (link->is_member) {
            peer_notify_status(link, out);
        }
    }
}

/* A member ID belongs to the process that answers at the member's address. Another process can take it only by
 * answering there too, or once nobody does. Returns NULL if the sender has the ID, and otherwise the reason. */
static const char *admit_process(peer_link_t *link, const peer_frame_t *frame, uint64_t now_us)
{
    uint64_t holder = link->incarnation;
    peer_msg_t *pong = NULL;
    if (frame->kind == PEER_PONG && peer_frame_decode(frame, &pong) == 0 &&
        pong->u.ping.sent_us > link->answered_us && pong->u.ping.sent_us <= now_us) {
        link->incarnation = frame->header.incarnation;
    }
    peer_msg_free(&pong);
    if (link_is_held_by_other(link, frame->header.incarnation)) {
        return "another process answers under the sender's member ID";
    }
    if (!link_admits(link, frame->header.incarnation)) {
        return "the sender has restarted since it sent this message";
    }
    link->held_since_us = link->incarnation == holder ? link->held_since_us : now_us;
    return NULL;
}

static void receive(peer_t *self, const peer_frame_t *frame, size_t bytes, uint64_t now_us,
                    outbox_t *out)
{
    const char *why = check_header(self, frame);
    peer_link_t *link = why ? NULL : links_find(&self->links, frame->header.from);
    if (!why && !link) {
        link = link_unknown_sender(self, frame, now_us, out);
        why = link ? NULL : "the sender is not a member";
    }
    if (!why && roster_has_removed(&self->committed, link->id)) {
        notify_removed(self, link, now_us, out);
        why = "the sender has been removed";
    }
    bool replaces = !why && link_is_replaced(link, frame->header.incarnation);
    why = why ? why : admit_process(link, frame, now_us);
    if (why) {
        if (count_refusal(self, frame, why, now_us)) {
            peer_log_refusal(&self->cfg, &self->committed, &frame->header, out);
            log_refusal(self, frame, why, now_us, out); /* last, so that systemd shows its remedy */
        }
        return;
    }
    if (replaces) {
        notify_ended(self, link, out);
    }
    peer_msg_t *content = NULL;
    if (!admit_level(self, link, frame, now_us, out)) {
        return;
    }
    if (peer_frame_decode(frame, &content)) {
        refuse(self, frame, peer_frame_error(PEER_FRAME_MALFORMED), now_us, out);
        return;
    }
    record_activity(self, link, bytes, now_us, out);
    dispatch(self, link, &content, now_us, out);
}

/* Returns whether the sender is known to run a version that may not be mixed with this one. */
static bool is_too_old(const peer_t *self, const peer_header_t *header)
{
    const peer_link_t *link = links_find(&self->links, header->from);
    return header->level < LEVEL_FLOOR ||
           (link && link->old_incarnation != 0 && link->old_incarnation == header->incarnation);
}

/* Version 0.19.0 has the level of 0.24.0, and only its claims give it away. So the link remembers the process. */
static void refuse_too_old(peer_t *self, const peer_frame_t *frame, uint64_t now_us, outbox_t *out)
{
    peer_link_t *link = links_find(&self->links, frame->header.from);
    if (link && frame->header.level >= LEVEL_FLOOR) {
        link->old_incarnation = frame->header.incarnation;
    }
    refuse(self, frame, "the sender " TOO_OLD_REMEDY, now_us, out);
}

void peer_on_frame(peer_t *self, msg_frame_t *frame, uint64_t now_us, outbox_t *out)
{
    peer_frame_t opened;
    int rc = peer_frame_open(bytes_slice(frame->frame), self->cfg.level, &opened);
    if (rc) {
        refuse_unreadable(self, &opened, rc, now_us, out);
        return;
    }
    if (opened.kind != PEER_WHO && is_too_old(self, &opened.header)) {
        refuse_too_old(self, &opened, now_us, out);
        return;
    }
    claim_outcome_t claim =
        opened.kind == PEER_PING ? claims_on_ping(self, &opened, now_us, out) : CLAIM_CONTINUE;
    if (claim == CLAIM_TOO_OLD) {
        refuse_too_old(self, &opened, now_us, out);
    }
    if (claim != CLAIM_CONTINUE || self->conflicts.is_permanent) {
        return;
    }
    if (opened.kind == PEER_WHO) {
        on_who(self, &frame->route, out);
    } else if (opened.kind == PEER_JOIN) {
        if (!peer_on_join(self, &opened, &frame->route, now_us, out)) {
            refuse(self, &opened, peer_frame_error(PEER_FRAME_MALFORMED), now_us, out);
        }
    } else {
        receive(self, &opened, bytes_len(frame->frame), now_us, out);
    }
}
