/* replicator_outcome: the part of the replicator that finds out what became of this member's forwarded proposals, and
 * of those that outlive their term. Pure. */
#pragma once

#include "actors/replicator/replicator.h"

typedef struct {
    uint64_t origins[GATEWAYS_MAX]; /* that mark each gateway's entries; 0 = not seen yet */
    uint64_t bound_term;            /* the latest term whose leader has shown `binds_forwards` */
    uint64_t unseen_id;             /* forwards up to this id may be in a snapshot */
    uint64_t kept_term;             /* the latest term that has left proposals open */
    uint64_t ended_us;              /* when the oldest open proposal's term ended, or earlier */
    uint64_t unanswered_us;         /* since when forwards have waited for a PROPOSE_ACK */
} outcomes_t;

/* Notes the origin of a proposal's payload. Returns false if its entry cannot be recognized in the log. */
bool replicator_note_origin(replicator_t *self, actor_id_t from, const bytes_t *payload);
/* Compares the open proposals with a committed entry. Must see every entry that is delivered, in order. */
void replicator_match_entry(replicator_t *self, const entry_t *entry, outbox_t *out);
/* Ends the open proposals whose acknowledged index has been delivered without them. */
void replicator_settle_acknowledged(replicator_t *self, outbox_t *out);
/* Runs just before the fence rises. Keeps the proposals whose outcome the log can prove, and abandons the others. */
void replicator_keep_proposals(replicator_t *self, outbox_t *out);
/* Entries may have been committed that replicator_match_entry will never see. */
void replicator_miss_entries(replicator_t *self, outbox_t *out);
/* Reports an unknown outcome for all open proposals, and forgets them. */
void replicator_abandon_proposals(replicator_t *self, outbox_t *out);
/* Abandons the proposals of ended terms if no proof is to be expected soon. Runs at the end of a turn. */
void replicator_limit_proof_wait(replicator_t *self, outbox_t *out);
uint64_t replicator_proof_due_us(const replicator_t *self);
