/* Local reads in a single-member cluster (docs/internals/consensus.md, "Linearizable reads").
 *
 * Once the only member has committed an entry of its term, its store holds everything that a client can have seen, and
 * no other member can commit. Its gateways can therefore serve linearizable reads without a read index (Raft
 * dissertation, 6.4). A READ_AT grants that permission. Before a configuration change the replicator revokes it with
 * RECALL, and the change waits until every gateway has confirmed. */
#include "actors/replicator/replicator_state.h"

static uint32_t bit_of(actor_id_t actor)
{
    _Static_assert(ACTORS_MAX <= 32, "each actor needs a bit");
    return 1u << actor;
}

static bool is_gateway(actor_id_t actor)
{
    return actor_kind(actor) == ACTOR_GRPC_GATEWAY || actor == ACTOR_ZMQ_GATEWAY;
}

bool replicator_grant_local_reads(replicator_t *self, actor_id_t reader)
{
    bool is_alone = self->lead && self->commit >= self->lead_first && self->follower_count == 0 &&
                    replicator_is_quorum(self) && self->is_settled;
    if (!is_alone || self->change_count || replicator_has_applications(self) ||
        !is_gateway(reader) || (self->recalled & bit_of(reader))) {
        return false;
    }
    self->free_readers |= bit_of(reader);
    return true;
}

bool replicator_recall_readers(replicator_t *self, outbox_t *out)
{
    for (actor_id_t actor = ACTOR_NONE + 1; actor < ACTORS_MAX; actor++) {
        if (self->free_readers & ~self->recalled & bit_of(actor)) {
            msg_t *msg = msg_new(MSG_RECALL);
            outbox_put(out, actor, &msg);
        }
    }
    self->recalled |= self->free_readers;
    return self->free_readers == 0;
}

void replicator_on_recalled(replicator_t *self, actor_id_t reader)
{
    self->free_readers &= ~bit_of(reader);
    self->recalled &= ~bit_of(reader);
}
