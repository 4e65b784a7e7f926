/* replicator_transfer: the part of the replicator that transfers leadership. Pure. */
#pragma once

#include "actors/replicator/progress.h"
#include "actors/replicator/replicator.h"

/* Handing over: asked while this member still leads, waiting until it knows who does then. */
typedef enum { HANDOVER_NONE, HANDOVER_ASKED, HANDOVER_WAITING } handover_state_t;
typedef struct {
    handover_state_t state;
    uint64_t target;
    uint64_t req_id;
    actor_id_t from; /* who asked for it; ACTOR_NONE: this member itself */
    uint64_t began_us;
    uint64_t told_us;         /* the target, to stand; 0 = not yet */
    uint64_t settle_until_us; /* open proposals delay the handover until then at most */
    bool is_settling;         /* proposals are still appended, because followers may forward more */
    bool is_announced;        /* in a heartbeat to every follower */
    bool accepts_any_target;
} handover_t;

void replicator_on_transfer(replicator_t *self, const msg_t *msg, outbox_t *out);
void replicator_on_stop(replicator_t *self, outbox_t *out);
/* Begins a transfer that no client waits for. */
void replicator_hand_over_to(replicator_t *self, const progress_t *target, outbox_t *out);
/* Begins such a transfer to the best successor. Does nothing if there is none, or if a transfer is in progress. */
void replicator_hand_over(replicator_t *self, outbox_t *out);
bool replicator_is_handing_over(const replicator_t *self);
/* Returns whether this follower has forwarded proposals that are still open, or may forward more. */
bool replicator_may_forward(const replicator_t *self);
void replicator_on_peer_ended(replicator_t *self, uint64_t member);
/* Leadership has ended. */
void replicator_handed_over(replicator_t *self, outbox_t *out);
void replicator_mind_handover(replicator_t *self, outbox_t *out);
uint64_t replicator_handover_due_us(const replicator_t *self);
