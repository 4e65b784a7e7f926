/* peer_conflicts: the part of the peer core that finds second clusters and duplicate members, and owns this member's
 * conflict state (docs/internals/consensus.md#conflicts). Private to the peer actor. Pure. */
#pragma once

#include "actors/support/peer/links.h"
#include "actors/support/peer/roster.h"
#include "messages/limits.h"
#include "messages/peer/peer_codec.h"

/* In units of peer_t.silent_us, which is the election timeout unless that is very short. */
enum {
    /* A cluster without a leader for this long has stopped serving. An ordinary election is shorter. */
    CONFLICT_LEADERLESS = 5,
    /* A rival that has lost its quorum stops claiming sooner than this, so its successor is not stopped for good. */
    CONFLICT_CONFIRM = 3,
    /* Old members that return after a recovery hear of it sooner than this, if they can reach the survivor. */
    CONFLICT_ESTABLISHED = 5,
    /* A cluster that resumes serving is heard by its rival sooner than this. */
    CONFLICT_STAGGER = 2,
    /* A removed member loses its leader, stops serving and accepts its removal sooner than this. */
    CONFLICT_LEAVE = 2 * CONFLICT_LEADERLESS,
    CONFLICT_LATE = 5,  /* the frames of a process that has ended arrive within this time */
    CONFLICT_FORGET = 3 /* a stray process that is silent for this long is no longer reported */
};

/* Another process that is, or may be, in conflict with this member's cluster. */
typedef struct {
    uint64_t member, incarnation;
    uint64_t first_heard_us, heard_us;
    char *line; /* for the overview; NULL while it is only a suspect */
} peer_stray_t;

typedef struct {
    conflict_t own;
    bool is_permanent; /* it is stored on disk, and the member takes no part in Raft */
    bool has_leader;
    bool is_serving;             /* the cluster has a leader, or had one until recently */
    uint64_t serving_us;         /* for how long, as of `updated_us` */
    uint64_t updated_us, led_us; /* `led_us` is when it last had a leader */
    bytes_t *rival_urls;
    uint64_t resume_us;    /* the conflict may end then, unless a rival still prevails */
    uint64_t permanent_us; /* if one still does so then, the conflict is permanent; 0 = not set */
    uint64_t departed[LIMIT_PEER_DEPARTED]; /* a ring of member IDs */
    size_t departures;                      /* how many were ever put into it */
    peer_stray_t strays[LIMIT_PEER_GUESTS];
    size_t stray_count;
    bool is_gateways_due, is_maintenance_due; /* they have not been sent the latest state */
    bool is_lease_due;                        /* it is told only when `own` changes */
} conflicts_t;

/* ---- peer_conflicts.c ---- */

void conflicts_on_role(peer_t *self, bool has_leader, uint64_t now_us);
/* Records that a member has left through the log, as opposed to being dropped by --force-new-cluster. */
void conflicts_on_departure(conflicts_t *self, uint64_t member);
/* Makes the conflict permanent. Only the first one counts. */
void conflicts_stop(peer_t *self, conflict_t conflict, outbox_t *out);
/* Examines a PING before the usual checks, because those reject the senders that matter here. Returns whether the frame
 * needs no further handling. */
bool conflicts_on_ping(peer_t *self, const peer_frame_t *frame, uint64_t now_us, outbox_t *out);
/* Returns whether this member must exit, given another member's committed configuration that has removed it. */
bool conflicts_accept_removal(peer_t *self, const roster_t *roster, uint64_t now_us, outbox_t *out);
/* Returns whether a message of this kind is a vote request that must not be sent yet. */
bool conflicts_is_premature_campaign(peer_t *self, peer_kind_t kind);
/* Returns the claim for an ordinary PING. The caller owns it. */
bytes_t *conflicts_claim(peer_t *self, uint64_t now_us);
void conflicts_end_turn(peer_t *self, uint64_t now_us, outbox_t *out);

/* ---- peer_strays.c ---- */

void conflicts_deinit(conflicts_t *self);
/* Finds or adds the sender of the frame. Returns NULL if the table is full. */
peer_stray_t *strays_note(conflicts_t *self, const peer_header_t *header, uint64_t now_us);
/* Sets what the overview says about the process, unless `stray` is NULL. `name` and `urls` may hold any bytes. */
void strays_describe(conflicts_t *self, peer_stray_t *stray, slice_t name, slice_t urls,
                     conflict_t conflict, outbox_t *out);
bool strays_is_reported(const conflicts_t *self, uint64_t member, uint64_t incarnation);
/* Forgets silent processes, and sends CONFLICT if anything has changed. */
void strays_report(peer_t *self, uint64_t now_us, outbox_t *out);

/* ---- peer_contacts.c ---- */

/* Returns a link to these URLs, whoever listens there, and keeps it for a while. Returns NULL if there are too many. It
 * invalidates pointers to other links. */
peer_link_t *contacts_open(peer_t *self, slice_t urls, uint64_t now_us, outbox_t *out);
/* Likewise, and sends PINGs over the link for a while. */
void contacts_ask(peer_t *self, slice_t urls, uint64_t now_us, outbox_t *out);
/* If this member is the only voter, asks the addresses in its flags that belong to no member. */
void contacts_ask_named(peer_t *self, uint64_t now_us, outbox_t *out);
/* Returns whether this member's flags or configuration give one of these URLs as a member's fixed address. */
bool contacts_is_expected_at(const peer_t *self, slice_t urls);
