/* peer_conflicts: the part of the peer core that finds second clusters and duplicate members, and owns this member's
 * conflict state (docs/internals/consensus.md#conflicts). Private to the peer actor. Pure. */
#pragma once

#include "actors/support/peer/links.h"
#include "actors/support/peer/rivals.h"
#include "actors/support/peer/roster.h"
#include "messages/limits.h"
#include "messages/peer/join_messages.h"
#include "messages/peer/peer_codec.h"

/* In units of peer_t.silent_us, which is the election timeout unless that is very short. */
enum {
    /* A cluster that has had no leader for this long has stopped serving. An ordinary election is shorter. */
    CONFLICT_LEADERLESS = 5,
    /* A claim that is repeated for this long is current. A member without a quorum loses its leader sooner. */
    CONFLICT_CONFIRM = 3,
    /* A relative that falls silent may be rebooting, so its clients are turned away for this long. */
    CONFLICT_CONTESTED = 60
};

/* What is known about a process whose history has an ancestor in common with this member's. */
typedef struct {
    history_t history;
    history_end_t end; /* the last entry that it has of this member's history; 0 if unknown */
    bool has_answered_in_place; /* at a member's address, or one in this member's flags */
    bool is_copy;               /* its original was still running after that history began */
} peer_fork_t;

/* Another process that is, or may be, in conflict with this member's cluster. */
typedef struct {
    uint64_t member, incarnation;
    uint64_t first_heard_us, heard_us;
    rival_t rival;    /* its `kin` is KIN_NONE for a process of this member's cluster */
    bool is_proven;   /* the two histories have an ancestor in common */
    peer_fork_t fork; /* if it is proven */
    bool has_replied; /* it has answered this process, so it was running after this one started */
    uint64_t serving_until_us;  /* its cluster counts as serving until then */
    uint64_t claimed_us;        /* its latest claim, if that said that it serves; otherwise 0 */
    uint64_t prevails_since_us; /* all its claims since then have prevailed; or 0 */
    char *line;                 /* for the overview; NULL while it is not reported */
    bool is_stopped;            /* `line` says that it does not serve */
} peer_stray_t;

typedef struct {
    conflict_t own;
    bool is_permanent; /* it is stored on disk */
    bool is_muted;     /* the member sends only PINGs, and so takes no part in Raft */
    bool has_leader;
    bool is_restoring;          /* as last reported */
    bool is_empty;              /* no client has written to this cluster */
    bool serves;                /* as of the latest turn */
    uint64_t serving_until_us;  /* if it no longer does, its cluster counts as serving until then */
    uint64_t stranded_until_us; /* it has had no majority, and waits for all voters until then */
    uint64_t waited_us;         /* how much of that wait it has spent since it last served */
    history_use_t use; /* includes writes that only other members of this cluster have applied */
    history_position_t written; /* likewise */
    history_position_t applied;
    Quoral__PeerHistoryEnd ends[LIMIT_HISTORY_IDS], *end_list[LIMIT_HISTORY_IDS]; /* for claims */
    size_t end_count;
    bool is_replaying, is_catching_up; /* as in msg_applied_t */
    uint64_t contested_until_us;       /* a relative counts as serving its clients until then */
    bool is_contested;                 /* as last reported */
    peer_stray_t strays[LIMIT_PEER_GUESTS];
    size_t stray_count;
    bool is_gateways_due, is_maintenance_due; /* they have not been sent the latest state */
    bool is_lease_due;                        /* it is not told about other processes */
} conflicts_t;

/* ---- peer_conflicts.c ---- */

own_state_t conflicts_own_state(const peer_t *self, uint64_t now_us);
/* Makes the conflict permanent. Only the first one counts. */
void conflicts_stop(peer_t *self, conflict_t conflict, outbox_t *out);
/* Returns whether a message of this kind is a vote request that must not be sent yet. */
bool conflicts_is_premature_campaign(const peer_t *self, peer_kind_t kind, uint64_t now_us);
/* Derives this member's conflict from what the other processes have claimed. */
void conflicts_end_turn(peer_t *self, uint64_t now_us, outbox_t *out);

/* ---- peer_claims.c ---- */

/* Returns the claim for an ordinary PING over this link. The caller owns it. */
bytes_t *claims_encode(peer_t *self, const peer_link_t *link);

typedef enum {
    CLAIM_CONTINUE, /* the frame is also an ordinary PING */
    CLAIM_DONE,     /* it needs no further handling */
    CLAIM_TOO_OLD   /* the claim was not examined, because it lacks what decides a conflict */
} claim_outcome_t;

/* Examines a PING before the usual checks, because those reject the senders that matter here. */
claim_outcome_t claims_on_ping(peer_t *self, const peer_frame_t *frame, uint64_t now_us,
                               outbox_t *out);

/* ---- peer_forks.c ---- */

void forks_on_applied(conflicts_t *self, const msg_applied_t *applied);
/* Records the last client write that another member of this cluster claims, unless a later one is known. */
void forks_note_write(conflicts_t *self, const Quoral__PeerClaim *claim);
/* The claim borrows from `self`. */
void forks_fill_claim(peer_t *self, Quoral__PeerClaim *claim);
/* Records the claim of a proven relative. */
void forks_note_claim(const peer_t *self, peer_stray_t *stray, const Quoral__PeerClaim *claim,
                      uint64_t now_us);
/* Returns whether this member's cluster may have a client's write that the proven relative lacks. */
bool forks_has_own_writes(const peer_t *self, const peer_stray_t *stray);

/* ---- peer_strays.c ---- */

void conflicts_deinit(conflicts_t *self);
/* Finds or adds the sender of the frame. Returns NULL if the table is full. */
peer_stray_t *strays_note(conflicts_t *self, const peer_header_t *header, uint64_t now_us);
/* Sets what the overview says about the process, unless `stray` is NULL. With CONFLICT_NONE, it is a second cluster
 * that has not stopped. `name` and `urls` may hold any bytes. */
void strays_describe(conflicts_t *self, peer_stray_t *stray, slice_t name, slice_t urls,
                     conflict_t conflict, outbox_t *out);
bool strays_is_reported(const conflicts_t *self, uint64_t member, uint64_t incarnation);
/* Forgets silent processes, and sends CONFLICT if anything has changed. */
void strays_report(peer_t *self, uint64_t now_us, outbox_t *out);

/* ---- peer_contacts.c ---- */

/* Returns whether two lists of URLs have an address in common. */
bool contacts_share_url(slice_t a, slice_t b);
/* Returns a link to these URLs, whoever listens there, and keeps it for a while. Returns NULL if there are too many. It
 * invalidates pointers to other links. */
peer_link_t *contacts_open(peer_t *self, slice_t urls, uint64_t now_us, outbox_t *out);
/* Asks the addresses in this member's flags that belong to no member, if another cluster may run there. */
void contacts_ask_named(peer_t *self, uint64_t now_us, outbox_t *out);
/* Returns whether this member's flags or configuration give one of these URLs as a member's fixed address. */
bool contacts_is_expected_at(const peer_t *self, slice_t urls);
