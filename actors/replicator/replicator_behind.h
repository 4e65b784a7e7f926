/* replicator_behind: the part of the replicator that knows whether this member is behind. Pure. */
#pragma once

#include "actors/replicator/behind_rule.h"
#include "actors/replicator/replicator.h"

typedef struct {
    behind_rule_t rule;
    behind_t reported;
    /* When a new term that is not yet on disk shows a stall, or DEADLINE_NONE. */
    uint64_t term_due_us;
    /* As a leader. */
    majority_timer_t timer;
    peer_majority_t majority;
} behind_state_t;

/* Leader, once per heartbeat interval: updates the evidence for its heartbeats, and applies it to itself. */
void replicator_measure_majority(replicator_t *self);
/* Leader: returns the evidence for a member whose newest acknowledgment was sent at `echo_us`. */
peer_majority_t replicator_majority(const replicator_t *self, uint64_t echo_us);
/* Takes the evidence from a peer message, if it has any. Its term need not be open. */
void replicator_hear_majority(replicator_t *self, const peer_msg_t *content);
/* At the end of each turn: reports a change to the other actors, the log and the metrics. */
void replicator_report_behind(replicator_t *self, outbox_t *out);
uint64_t replicator_behind_due_us(const replicator_t *self);
