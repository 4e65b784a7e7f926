/* Invariants:
 * 1. Behind this actor comes only what was meant for this member of this cluster, whole, from who may speak.
 * 2. The sockets know the URLs of every link: LINK went out when they became what they are.
 * 3. Guests are bounded, and go when they are silent.
 * 4. Nobody is sent what its process does not know: neither by what is known of it nor, if that is outdated, by the
 *    frame itself, which it refuses (messages/peer/peer_codec.h). */
#include "actors/support/peer/peer.h"

#include <assert.h>
#include <stdlib.h>

#include "actors/support/peer/peer_log.h"
#include "actors/support/peer/peer_private.h"
#include "base/xalloc.h"
#include "messages/peer/peer_codec.h"
#include "messages/version.h"

enum { PING_LEAST_US = 250000 };
/* Frames above BULK_FRAME_BYTES are counted until a later PING is answered. The consensus connection is congested once
 * they exceed CONGESTED_BYTES, which takes 4 ms to send at 1 Gbit/s. Batches of small writes do not count. */
enum { BULK_FRAME_BYTES = 128 << 10, CONGESTED_BYTES = 512 << 10 };
enum { GUEST_STAYS = 10 }; /* of what makes it silent */
enum { RETRIES_PER_TIMEOUT = 2 };
enum { LARGE_BYTES = 4096 }; /* a larger frame may delay a PING noticeably on a slow link */

peer_t *peer_new(const peer_cfg_t *cfg, metrics_t *metrics, peer_metrics_t *by_member)
{
    assert(cfg->member_id != 0);
    assert(cfg->incarnation != 0);
    assert(cfg->election_timeout_us > 0);
    peer_t *self = xcalloc(1, sizeof *self);
    self->cfg = *cfg;
    self->metrics = metrics;
    self->by_member = by_member;
    self->own_urls = bytes_ref(cfg->urls);
    self->ping_us = cfg->heartbeat_us > PING_LEAST_US ? cfg->heartbeat_us : PING_LEAST_US;
    self->silent_us = cfg->election_timeout_us > PINGS_LOST * self->ping_us
                          ? cfg->election_timeout_us
                          : PINGS_LOST * self->ping_us;
    self->configuration = bytes_ref(cfg->configuration);
    self->configuration_index = cfg->configuration_index;
    self->configuration_is_committed = cfg->configuration_is_committed;
    self->cfg.configuration = NULL;
    self->name = cfg->name ? bytes_new(cfg->name, strlen(cfg->name)) : NULL;
    self->named_urls = bytes_ref(cfg->named_urls);
    self->given_urls = cfg->are_urls_given ? bytes_ref(cfg->urls) : NULL;
    if (roster_decode(&self->committed, bytes_slice(cfg->committed)) == 0) {
        peer_adopt_history(self);
        self->was_restoring = self->committed.is_restoring;
    }
    self->conflicts.is_replaying = cfg->has_run;
    self->cfg.name = NULL;
    self->cfg.urls = self->cfg.named_urls = self->cfg.committed = NULL;
    return self;
}

static void peer_destroy(void **self_p)
{
    peer_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        links_deinit(&self->links);
        roster_deinit(&self->committed);
        bytes_unref(&self->configuration);
        bytes_unref(&self->own_urls);
        bytes_unref(&self->published);
        bytes_unref(&self->name);
        bytes_unref(&self->named_urls);
        bytes_unref(&self->given_urls);
        conflicts_deinit(&self->conflicts);
        join_verdicts_deinit(&self->verdicts);
        msg_free(&self->unsent);
        free(self);
    }
}

/* ---- links ---- */

void peer_wake_by(peer_t *self, uint64_t due_us)
{
    if (due_us < self->due_us) {
        self->due_us = due_us;
    }
}

/* The sockets may replace their connections, which drops what ZeroMQ has queued for the member. */
void peer_connect_link(peer_t *self, peer_link_t *link, uint64_t now_us, outbox_t *out)
{
    link->link_due_us = now_us + self->silent_us;
    link->unconfirmed_bytes = 0;
    ping_check_restart(&link->check);
    msg_t *msg = msg_new(MSG_LINK);
    msg->u.link = (msg_link_t){.member = link->id, .urls = bytes_ref(link->urls)};
    outbox_put(out, PORT_NETWORK, &msg);
}

void peer_set_link_state(const peer_t *self, peer_link_t *link, link_state_t state,
                         const char *reason, outbox_t *out)
{
    if (state == LINK_CONFIRMED && link->state != LINK_CONFIRMED) {
        peer_log_established(&self->cfg, link->id, out);
    } else if (state != LINK_CONFIRMED && link->state == LINK_CONFIRMED) {
        peer_log_lost(&self->cfg, link->id, reason, out);
    }
    link->state = state;
}

link_state_t peer_link_state(const peer_t *self, uint64_t member)
{
    const peer_link_t *link = links_find(&self->links, member);
    return link ? link->state : LINK_CONNECTING;
}

bool peer_is_active(const peer_t *self, uint64_t member)
{
    const peer_link_t *link = links_find(&self->links, member);
    return link && link->is_active;
}

uint64_t peer_retry_interval_us(const peer_t *self)
{
    return self->silent_us / RETRIES_PER_TIMEOUT;
}

peer_link_t *peer_add_link(peer_t *self, uint64_t id, const bytes_t *urls, uint64_t now_us,
                           outbox_t *out)
{
    peer_link_t *link = links_add(&self->links, id, urls);
    link->metrics = peer_metrics_of(self->by_member, id);
    link->metrics->is_reusable = false;
    link->heard_us = now_us;
    peer_connect_link(self, link, now_us, out);
    self->due_us = now_us; /* a PING is due */
    return link;
}

static void drop_link(peer_t *self, peer_link_t *link, outbox_t *out)
{
    msg_t *msg = msg_new(MSG_LINK);
    msg->u.link.member = link->id;
    outbox_put(out, PORT_NETWORK, &msg);
    peer_gauge(&link->metrics->is_known, 0);
    peer_gauge(&link->metrics->is_active, 0);
    link->metrics->is_reusable = true;
    links_remove(&self->links, link);
}

void peer_notify_gateways(const msg_peer_status_t *status, outbox_t *out)
{
    for (unsigned i = 0; i < outbox_gateway_count(out); i++) {
        msg_t *msg = msg_new(MSG_PEER_STATUS);
        msg->u.peer_status = *status;
        outbox_put(out, gateway_at(i), &msg);
    }
}

void peer_notify_status(const peer_link_t *link, outbox_t *out)
{
    msg_peer_status_t status = {.member = link->id,
                                .is_active =
                                    link->is_active && link->is_member && link->gone_us == 0,
                                .since_us = link->gone_us ? link->gone_us : link->since_us};
    peer_notify_gateways(&status, out);
}

void peer_set_active(peer_link_t *link, bool is_active, uint64_t now_us, outbox_t *out)
{
    link->is_active = is_active;
    link->since_us = now_us;
    link->gone_us = 0;
    peer_gauge(&link->metrics->is_active, is_active);
    if (!is_active) {
        peer_count(&link->metrics->disconnected, 1);
    }
    outbox_log(out, is_active ? LEVEL_INFO : LEVEL_WARN,
               is_active ? "peer became active" : "peer became inactive",
               LOG_FIELDS(log_hex("peer-id", link->id)));
    if (link->is_member) {
        peer_notify_status(link, out);
    }
}

/* ---- sending ---- */

static void put_frame(msg_frame_t frame, outbox_t *out)
{
    msg_t *msg = msg_new(MSG_FRAME);
    msg->u.frame = frame;
    outbox_put(out, PORT_NETWORK, &msg);
}

static bytes_t *encode(const peer_t *self, uint64_t to, const peer_msg_t *msg)
{
    const peer_header_t header = {.cluster_id = self->cfg.cluster_id,
                                  .from = self->cfg.member_id,
                                  .to = to,
                                  .incarnation = self->cfg.incarnation,
                                  .level = self->cfg.level,
                                  .history_id = history_id(&self->history)};
    return peer_frame_encode(&header, msg);
}

/* Heartbeats, votes, read indexes and keepalives bypass a congested consensus connection, since no handler depends on
 * their order. Appends and forwarded proposals must stay in order, and PINGs show when the connection has drained. */
static bool takes_bulk(const peer_link_t *link, peer_kind_t kind)
{
    bool may_overtake = kind != PEER_APPEND && kind != PEER_PROPOSE_FWD && kind != PEER_PING;
    return kind == PEER_SNAP_CHUNK || (link->unconfirmed_bytes > CONGESTED_BYTES && may_overtake);
}

/* 0: of something else. */
static uint64_t forward_id_of(const peer_msg_t *msg)
{
    return msg->kind == PEER_PROPOSE_FWD ? msg->u.propose.id : 0;
}

/* Takes the frame, which is the encoded `msg`, or NULL if that is too large. */
static void send_encoded(peer_link_t *link, const peer_msg_t *msg, bytes_t *frame, outbox_t *out)
{
    if (frame) {
        bool is_bulk = takes_bulk(link, msg->kind);
        if (!is_bulk && bytes_len(frame) > BULK_FRAME_BYTES) {
            link->unconfirmed_bytes += bytes_len(frame);
            link->confirming_ping_us = link->ping_due_us;
        }
        ping_check_count_bytes(&link->check, bytes_len(frame));
        put_frame((msg_frame_t){.member = link->id,
                                .is_bulk = is_bulk,
                                .frame = frame,
                                .forward_id = forward_id_of(msg)},
                  out);
        return;
    }
    peer_count(&link->metrics->sent_failures, 1);
    outbox_log(out, LEVEL_ERROR, "a message to a peer is too large",
               LOG_FIELDS(log_text("message", peer_kind_name(msg->kind))));
}

void peer_send(const peer_t *self, peer_link_t *link, const peer_msg_t *msg, outbox_t *out)
{
    send_encoded(link, msg, encode(self, link->is_contact ? 0 : link->id, msg), out);
}

static void send_ping(peer_t *self, peer_link_t *link, uint64_t now_us, outbox_t *out)
{
    link->ping_due_us = now_us + self->ping_us;
    if (link->is_contact ? now_us >= link->ask_until_us
                         : roster_has_removed(&self->committed, link->id)) {
        return; /* it is spoken to when it speaks */
    }
    peer_msg_t *msg = peer_msg_new(PEER_PING, 0);
    msg->u.ping = (peer_ping_t){
        .sent_us = now_us, .urls = bytes_ref(self->own_urls), .claim = claims_encode(self, link)};
    msg->u.ping.backup_epoch = continuous_backup_epoch(self->cfg.continuous_backup);
    ping_check_on_sent(&link->check, now_us);
    peer_send(self, link, msg, out);
    peer_msg_free(&msg);
}

/* A silent member gets an APPEND now and then, as a probe; more would only pile up on the way. */
static bool is_held_back(const peer_t *self, peer_link_t *link, const peer_msg_t *msg,
                         uint64_t now_us)
{
    if (link->is_active || msg->kind != PEER_APPEND) {
        return false;
    }
    if (now_us < link->append_after_us) {
        return true;
    }
    link->append_after_us = now_us + self->cfg.heartbeat_us;
    return false;
}

/* Not who is refused itself; and not what the member's process does not know. Until that is heard, it counts as
 * LEVEL_FLOOR. */
static bool may_hear(const peer_t *self, const peer_link_t *link, const peer_msg_t *msg)
{
    if (self->conflicts.is_muted) {
        return false;
    }
    if (link->level_is_known && link->level >= self->cfg.level) {
        return true; /* it knows all that is said here */
    }
    return !link_is_behind(link, self->level) &&
           peer_msg_level(msg) <= (link->level_is_known ? link->level : LEVEL_FLOOR);
}

void peer_report_unsent(peer_t *self, outbox_t *out)
{
    if (self->unsent && outbox_room(out, ACTOR_REPLICATOR)) {
        outbox_put(out, ACTOR_REPLICATOR, &self->unsent);
    }
}

static void on_unsent(peer_t *self, const msg_unsent_t *unsent)
{
    for (size_t i = 0; i < unsent->count; i++) {
        msg_add_unsent(&self->unsent, unsent->ids[i]);
    }
}

/* Who is silent, or does not know such a message, has to hear it later. */
static void send_to_all(peer_t *self, const peer_msg_t *content, outbox_t *out)
{
    for (size_t i = 0; i < self->links.count; i++) {
        peer_link_t *link = &self->links.items[i];
        if (link->is_member && link->is_active && may_hear(self, link, content)) {
            peer_send(self, link, content, out);
        }
    }
}

/* Completes the condition in an acknowledgment. The leader needs it to choose a successor, and only this actor knows
 * the state of the links. */
static void add_reachability(const peer_t *self, peer_msg_t *msg)
{
    if (msg->kind == PEER_APPEND_ACK) {
        msg->u.append_ack.condition.unreachable_voters = links_unreachable_voters(&self->links);
    } else if (msg->kind == PEER_HB_ACK) {
        msg->u.heartbeat.condition.unreachable_voters = links_unreachable_voters(&self->links);
    }
}

/* From election, replicator, lease or keeper. */
static void on_send(peer_t *self, const msg_peer_t *peer, uint64_t now_us, outbox_t *out)
{
    if (peer->member == EVERY_MEMBER) {
        send_to_all(self, peer->content, out);
        return;
    }
    peer_link_t *link = links_find(&self->links, peer->member);
    if (!link || !may_hear(self, link, peer->content) ||
        conflicts_is_premature_campaign(self, peer->content->kind, now_us) ||
        is_held_back(self, link, peer->content, now_us)) {
        metrics_add(self->metrics, METRIC_PEER_DROPPED, 1);
        if (forward_id_of(peer->content)) {
            msg_add_unsent(&self->unsent, forward_id_of(peer->content));
        }
        return;
    }
    add_reachability(self, peer->content);
    bytes_t *frame = encode(self, link->id, peer->content);
    if (link->state == LINK_STALLED && link->is_active && bytes_len(frame) > LARGE_BYTES) {
        /* A new connection is replaced unless a PING gets through soon, so that PING must not wait for this frame. */
        send_ping(self, link, now_us, out);
    }
    send_encoded(link, peer->content, frame, out);
}

peer_msg_t *peer_cluster_message(const peer_t *self)
{
    peer_msg_t *msg = peer_msg_new(PEER_CLUSTER, 0);
    msg->u.cluster = (peer_cluster_t){.index = self->configuration_index,
                                      .is_committed = self->configuration_is_committed,
                                      .configuration = bytes_ref(self->configuration),
                                      .published = bytes_ref(self->published),
                                      .level = self->level};
    return msg;
}

void peer_answer(const peer_t *self, const peer_msg_t *msg, bytes_t **route_p, outbox_t *out)
{
    put_frame((msg_frame_t){.route = bytes_take(route_p), .frame = encode(self, 0, msg)}, out);
}

/* ---- time ---- */

/* The two directions use separate connections. Hearing a member therefore says nothing about the connection to it, and
 * the link stays stalled until the member has answered a PING. */
static void check_connection(peer_t *self, peer_link_t *link, uint64_t now_us, outbox_t *out)
{
    if (link->is_active && now_us - link->heard_us >= self->silent_us) {
        peer_set_active(link, false, now_us, out);
        peer_set_link_state(self, link, LINK_STALLED, "no messages received", out);
        peer_connect_link(self, link, now_us, out);
    } else if (link->state != LINK_STALLED &&
               (link->is_active ? ping_check_has_failed(&link->check, self->silent_us, now_us)
                                : now_us >= link->link_due_us)) {
        peer_set_link_state(self, link, LINK_STALLED, "PINGs are not answered", out);
    }
}

static void look_at(peer_t *self, peer_link_t *link, uint64_t now_us, outbox_t *out)
{
    uint64_t silent_us = now_us - link->heard_us;
    if (!link->is_member && silent_us >= GUEST_STAYS * self->silent_us) {
        drop_link(self, link, out);
        return;
    }
    check_connection(self, link, now_us, out);
    if (now_us >= link->ping_due_us) {
        send_ping(self, link, now_us, out);
    }
    peer_wake_by(self, link->ping_due_us);
    if (link->is_active) {
        peer_wake_by(self, link->heard_us + self->silent_us);
    }
}

/* Who comes much too late stood still. What the others said meanwhile is still on its way in, so they were not silent
 * for that long; and to connect afresh would lose what has just been sent. */
static void mind_pause(peer_t *self, uint64_t late_us, uint64_t now_us)
{
    if (late_us <= self->ping_us) {
        return;
    }
    for (size_t i = 0; i < self->links.count; i++) {
        peer_link_t *link = &self->links.items[i];
        uint64_t heard_us = link->heard_us + late_us;
        link->heard_us = heard_us < now_us ? heard_us : now_us;
    }
}

/* The last one takes the place of one that is dropped: hence from the end. */
static void end_of_burst(peer_t *self, uint64_t now_us, outbox_t *out)
{
    if (now_us < self->due_us) {
        return;
    }
    mind_pause(self, now_us - self->due_us, now_us);
    contacts_ask_named(self, now_us, out);
    self->due_us = DEADLINE_NONE;
    for (size_t i = self->links.count; i > 0; i--) {
        look_at(self, &self->links.items[i - 1], now_us, out);
    }
}

/* Whoever leads raises the level in force to it. */
static void tell_common_level(peer_t *self, outbox_t *out)
{
    uint64_t level = links_level(&self->links, self->cfg.level);
    for (unsigned i = 0; level != self->reported_level && i < outbox_gateway_count(out); i++) {
        msg_t *msg = msg_new(MSG_PEERS_LEVEL);
        msg->u.peers_level.level = level;
        outbox_put(out, gateway_at(i), &msg);
    }
    self->reported_level = level;
}

static void on_role(peer_t *self, uint64_t leader)
{
    self->conflicts.has_leader = leader != 0;
    self->is_leader = leader == self->cfg.member_id;
    self->awaits_voters_us = leader ? 0 : self->awaits_voters_us;
}

static void peer_step(void *context, const step_in_t *in, outbox_t *out)
{
    peer_t *self = context;
    if (!self->started) {
        peer_adopt(self, in->now_us, out);
        self->started = true;
        self->awaits_voters_us =
            self->cfg.has_run ? in->now_us + CONFLICT_CONFIRM * self->silent_us : 0;
        if (self->cfg.conflict != CONFLICT_NONE) {
            conflicts_stop(self, self->cfg.conflict, out);
        }
    }
    if (!in->msg) {
        peer_report_unsent(self, out);
        end_of_burst(self, in->now_us, out);
        tell_common_level(self, out);
        conflicts_end_turn(self, in->now_us, out);
        return;
    }
    switch (in->msg->kind) {
    case MSG_PEERS: peer_on_peers(self, &in->msg->u.members, in->now_us, out); break;
    case MSG_PUBLISHED:
        bytes_unref(&self->published);
        self->published = bytes_take(&in->msg->u.published.ids);
        break;
    case MSG_APPLIED:
        self->level = in->msg->u.applied.level;
        self->conflicts.is_empty = in->msg->u.applied.is_empty;
        forks_on_applied(&self->conflicts, &in->msg->u.applied);
        break;
    case MSG_PEER: on_send(self, &in->msg->u.peer, in->now_us, out); break;
    case MSG_FRAME: peer_on_frame(self, &in->msg->u.frame, in->now_us, out); break;
    case MSG_CLOSED: peer_on_closed(self, in->msg->u.peer_ended.member, in->now_us, out); break;
    case MSG_UNSENT: on_unsent(self, &in->msg->u.unsent); break;
    case MSG_VERDICT:
        join_verdicts_put(&self->verdicts, &in->msg->u.application, in->now_us);
        break;
    case MSG_ROLE: on_role(self, in->msg->u.role.leader); break;
    case MSG_CONFLICT: conflicts_stop(self, in->msg->u.conflict.own, out); break;
    case MSG_STOP: outbox_stopped(out); break;
    default: assert(!"a message that the wiring table does not send to peer");
    }
}

static uint64_t peer_deadline(const void *context)
{
    const peer_t *self = context;
    return self->due_us;
}

const core_ops_t peer_ops = {.step = peer_step, .deadline = peer_deadline, .destroy = peer_destroy};
