/* behind_rule: decides whether this member is behind (docs/internals/consensus.md, "Members that are behind"). Pure;
 * embedded in the replicator. No safety rule depends on it.
 *
 * Each heartbeat names the index that a majority has applied, and echoes the time of the member's newest
 * acknowledgment. The member takes one such index at a time as its goal. Its wait starts at the echoed time, so a
 * heartbeat that was queued on a slow link, or that answers nothing, proves nothing new. */
#pragma once

#include "messages/peer/peer_msg.h"

/* In election timeouts. */
enum { BEHIND_TIMEOUTS = 2, BEHIND_SUSTAINED_TIMEOUTS = 3, BEHIND_ALLOWANCE_TIMEOUTS_MAX = 30 };

typedef struct {
    uint64_t election_timeout_us;
    uint64_t term, heard_us;  /* of the last heartbeat or append */
    peer_majority_t majority; /* from the last heartbeat */
    uint64_t goal;
    uint64_t waited_us; /* grows only while a leader is heard */
    bool is_behind, is_sustained, is_timed_out, is_unanswered;
} behind_rule_t;

/* Takes the evidence of a heartbeat in `term`. `applied` is this member's applied index. */
void behind_rule_hear(behind_rule_t *self, uint64_t term, peer_majority_t majority,
                      uint64_t applied, uint64_t now_us);
/* Counts the time up to an append in `term`. On a slow link, appends can delay the next heartbeat for a long time. */
void behind_rule_wait(behind_rule_t *self, uint64_t term, uint64_t now_us);
void behind_rule_reset(behind_rule_t *self);

/* A leader's measurement of how long the majority needs from an append to its application. Members get that much more
 * time, so that work which is slow everywhere does not count against the one that finishes last. Starts zeroed. */
typedef struct {
    uint64_t index, started_us; /* the entry that is being timed; 0 = none */
    uint64_t allowance_us, expires_us;
} majority_timer_t;

/* Returns the longest recent time. Call it once per heartbeat interval. */
uint64_t majority_timer_step(majority_timer_t *self, uint64_t last_index, uint64_t majority_applied,
                             uint64_t election_timeout_us, uint64_t now_us);
