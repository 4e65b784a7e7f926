/* The state of the peer actor, shared by its own files only.
 *
 *     peer.c             lifecycle, links, sending and timers
 *     peer_members.c     follows the configuration
 *     peer_receive.c     validates incoming frames and routes them to other actors
 *     peer_applicants.c  answers processes that run with --join
 *     peer_conflicts.h   finds second clusters and duplicate members */
#pragma once

#include "actors/support/peer/links.h"
#include "actors/support/peer/peer.h"
#include "actors/support/peer/peer_conflicts.h"
#include "actors/support/peer/roster.h"
#include "actors/support/peer/join_verdicts.h"
#include "messages/log_limiter.h"
#include "messages/peer/peer_codec.h"

enum { PINGS_LOST = 3 }; /* a member counts as down only after missing at least this many PINGs */

struct peer {
    peer_cfg_t cfg;
    metrics_t *metrics;
    peer_metrics_t *by_member;
    links_t links;
    bytes_t *configuration; /* the newest in the log */
    uint64_t configuration_index;
    bool configuration_is_committed;
    roster_t committed; /* the newest committed configuration; its removals are final */
    bytes_t *published; /* ids of the members that have started at least once */
    bytes_t *own_urls;
    bytes_t *name, *named_urls;
    bytes_t *given_urls;            /* those in this member's flags, or NULL */
    uint64_t voters[LIMIT_MEMBERS]; /* of the newest configuration */
    size_t voter_count;
    conflicts_t conflicts;
    history_t history;  /* of the newest committed configuration that lists this member */
    bool was_restoring; /* at the start of this process */
    bool is_leader, has_logged_members;
    uint64_t awaits_voters_us; /* until when; see conflicts_is_premature_campaign */
    join_verdicts_t verdicts;
    msg_t *unsent;  /* proposals that could not be sent, or NULL; bounded by the replicator */
    uint64_t level; /* the cluster's feature level; older processes are refused */
    uint64_t reported_level; /* the last level sent in PEERS_LEVEL */
    /* the PING interval, and the silence after which a member is down */
    uint64_t ping_us, silent_us;
    uint64_t due_us; /* when to check the links next */
    bool started;
    log_limiter_t noted; /* limits the log lines about refused frames */
    log_pause_t refusal_pause;
    uint64_t refused_since_log;
};

/* ---- peer.c ---- */
void peer_wake_by(peer_t *self, uint64_t due_us);
peer_link_t *peer_add_link(peer_t *self, uint64_t id, const bytes_t *urls, uint64_t now_us,
                           outbox_t *out);
void peer_connect_link(peer_t *self, peer_link_t *link, uint64_t now_us, outbox_t *out);
void peer_set_active(peer_link_t *link, bool is_active, uint64_t now_us, outbox_t *out);
/* Sets the link's state and logs the change. `reason` explains why a link is no longer confirmed. */
void peer_set_link_state(const peer_t *self, peer_link_t *link, link_state_t state,
                         const char *reason, outbox_t *out);
/* Notifies the gateways, which need to know whether a quorum is reachable. */
void peer_notify_status(const peer_link_t *link, outbox_t *out);
void peer_notify_gateways(const msg_peer_status_t *status, outbox_t *out);
void peer_send(const peer_t *self, peer_link_t *link, const peer_msg_t *msg, outbox_t *out);
/* Reports forwarded proposals that were never sent to the replicator. The report must precede any message from the
 * leader, because the leader's reply to a later proposal would be taken to cover these too. */
void peer_report_unsent(peer_t *self, outbox_t *out);
/* Answers a process that asked over its own connection. Takes the route. */
void peer_answer(const peer_t *self, const peer_msg_t *msg, bytes_t **route_p, outbox_t *out);
peer_msg_t *peer_cluster_message(const peer_t *self);

/* ---- peer_members.c ---- */
/* Takes over the newest configuration. */
void peer_adopt(peer_t *self, uint64_t now_us, outbox_t *out);
void peer_adopt_history(peer_t *self);
void peer_on_peers(peer_t *self, msg_members_t *members, uint64_t now_us, outbox_t *out);
/* Lets the link follow a managed member whose PING or application lists these URLs. */
void peer_follow_member(peer_t *self, peer_link_t *link, const bytes_t *urls, uint64_t now_us,
                        outbox_t *out);

/* ---- peer_receive.c ---- */
void peer_on_frame(peer_t *self, msg_frame_t *frame, uint64_t now_us, outbox_t *out);
void peer_on_closed(peer_t *self, uint64_t member, uint64_t now_us, outbox_t *out);
/* Notifies the members that `next` removes. Call it before `next` replaces `committed`. */
void peer_announce_removals(peer_t *self, const roster_t *next, uint64_t now_us, outbox_t *out);

/* ---- peer_applicants.c ---- */
/* Answers a JOIN frame, and takes the route. Returns false if the frame is malformed. */
bool peer_on_join(peer_t *self, const peer_frame_t *frame, bytes_t **route_p, uint64_t now_us,
                  outbox_t *out);
