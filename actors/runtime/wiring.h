/* wiring: which actor sends what to which other. One table, read by the thread shell, the simulator, the outboxes and
 * the printed diagram; nothing else says it. Pure. */
#pragma once

#include <stdio.h>

#include "actors/runtime/outbox.h"

/* Replicator and election drain their control mailbox first, so that a FENCE never waits behind
 * proposals (docs/internals/consensus.md). Order holds only within one edge. */
typedef enum { MAILBOX_DATA, MAILBOX_CONTROL, MAILBOX_COUNT } mailbox_id_t;

enum { WIRING_KINDS_MAX = 10 };

typedef struct {
    actor_id_t from, to;
    mailbox_id_t mailbox;
    msg_kind_t
        kinds[WIRING_KINDS_MAX]; /* ends with CREDIT (0), which every edge's reverse carries */
    edge_policy_t policy;
    uint32_t messages_max;
    uint64_t bytes_max;
    const char *why; /* what bounds it, or what happens without credit */
} wiring_edge_t;

extern const wiring_edge_t wiring_edges[];
extern const size_t wiring_edge_count;

/* Returns the actor on whose thread this one runs, or ACTOR_NONE if it has its own. A host has a lower id. */
actor_id_t wiring_host(actor_id_t actor);

/* Actors start from stage 0 upwards and stop from the last stage down. */
enum { WIRING_STAGES = 5 };
unsigned wiring_stage(actor_id_t actor);

/* The edge, or NULL. Every gRPC gateway has its own instance of each edge of ACTOR_GRPC_GATEWAY. The edge between
 * gRPC gateways connects the first one with each of the others, in both directions. */
const wiring_edge_t *wiring_find(actor_id_t from, actor_id_t to);
/* Do credits of this edge have to go back now? Not while they are less than a quarter of it: each would
 * wake the sender for nothing. One that waits for room has the other three quarters on the way, so the
 * quarter gets full and it is woken. The quarter is that of the smallest budget. */
bool wiring_credits_due(const wiring_edge_t *edge, const msg_credit_t *owed);
/* An outbox with the credits of all edges that leave `actor`. */
outbox_t *wiring_outbox(actor_id_t actor);
/* The same for a member that has more than one gRPC gateway. */
outbox_t *wiring_outbox_with(actor_id_t actor, unsigned extra_gateways);
/* Sizes the credits of such an outbox for a memory budget: a small one allows fewer bytes in flight. */
void wiring_fit_outbox(outbox_t *outbox, actor_id_t actor, size_t budget_bytes);
const char *wiring_policy_name(edge_policy_t policy);
/* The table as Graphviz. */
void wiring_print(FILE *out);
