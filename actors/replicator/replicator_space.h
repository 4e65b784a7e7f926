/* replicator_space: the part of the replicator that deals with full disks. Pure. */
#pragma once

#include "actors/replicator/progress.h"
#include "actors/replicator/replicator.h"
#include "actors/replicator/space_rule.h"

typedef struct {
    space_state_t state;
    disk_capacity_t disk;
    uint64_t measured_us;
    /* The size of the WAL's next segment before `disk` was measured, and before the measurement that is under way. */
    uint64_t spare_bytes, next_spare_bytes;
    peer_space_t leader;        /* from the last heartbeat, or this leader's view of itself */
    bool has_decision;          /* a leader has set `leader.need` since the start */
    uint64_t commit_then;       /* the commit index when `leader` first required a snapshot */
    uint64_t ample_us;          /* when the disk last had space */
    uint64_t serving_us;        /* when the member last was neither frozen nor about to hand over */
    uint64_t wal_bytes, wal_us; /* the start of the current measurement of the write rate */
    uint64_t fast_until_us;     /* writes count as fast until then */
    bool is_flush_due;
    /* As a leader. */
    uint64_t term, decided_us;
    uint64_t listening_us; /* when it began to lead, or woke from a stall */
    bool majority_has_space;
} own_space_t;

/* ---- replicator_space.c: this member's disk ---- */
/* At the end of each turn: measures the disk if that is due, and updates the state. */
void replicator_check_space(replicator_t *self, outbox_t *out);
void replicator_hear_space(replicator_t *self, peer_space_t space);
/* Returns the state for acknowledgments. */
space_state_t replicator_reported_space(const replicator_t *self);
/* Follower: whether it may add these entries to its log. */
bool replicator_has_space_for(const replicator_t *self, const entries_t *entries);
/* Follower: whether its commit index stands still, so that neither it nor a restart writes to the store. */
bool replicator_is_frozen(const replicator_t *self);
/* Follower: whether it refuses proposals, whose results it would not see. Its alarm needs no result. */
bool replicator_lacks_space_to_forward(const replicator_t *self, actor_id_t from);
/* Whether this member leads with a full disk, although the others can do without it. */
bool replicator_lacks_space_to_lead(const replicator_t *self);
/* Adds the state of the disks to a report for the other actors. */
void replicator_report_space(const replicator_t *self, behind_t *report);
uint64_t replicator_store_bytes(const replicator_t *self);

/* ---- replicator_space_leader.c: the members' disks ---- */
/* Decides how much each member is needed. */
void replicator_decide_needs(replicator_t *self);
/* Before a heartbeat: updates what it says, keeps the log for a frozen follower, or sends it a snapshot. */
void replicator_serve_full(replicator_t *self, progress_t *follower, outbox_t *out);
/* Whether changing to this configuration would take away a quorum of the voters that are not frozen. */
bool replicator_would_need_frozen(replicator_t *self, const bytes_t *encoded);
