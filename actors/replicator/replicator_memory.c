#include "actors/replicator/replicator_memory.h"

#include "actors/replicator/replicator_state.h"
#include "base/memory/memory_shares.h"

/* A budget of 0 is unknown, and limits nothing. */
static uint64_t tighter(uint64_t a, uint64_t b)
{
    return a == 0 || (b != 0 && b < a) ? b : a;
}

size_t replicator_own_share(const replicator_t *self)
{
    return memory_fraction(self->cfg.memory, SHARE_LOG, LIMIT_INFLIGHT_BYTES);
}

size_t replicator_cluster_share(const replicator_t *self)
{
    return tighter(self->smallest_budget / SHARE_LOG, replicator_own_share(self));
}

size_t replicator_follower_share(const progress_t *follower)
{
    return tighter(follower->budgets.own_bytes / SHARE_LOG, SIZE_MAX);
}

size_t replicator_cache_share(const replicator_t *self)
{
    const memory_budget_t *memory = self->cfg.memory;
    return memory_fraction(memory, memory_is_low(memory) ? SHARE_LOG_CACHE_LOW : SHARE_LOG,
                           LIMIT_LOG_BYTES);
}

peer_budgets_t replicator_budgets(const replicator_t *self)
{
    uint64_t own = self->cfg.memory ? tighter(self->cfg.memory->limit, LIMIT_PEER_NUMBER - 1) : 0;
    return (peer_budgets_t){.own_bytes = own, .smallest_bytes = self->smallest_budget};
}

void replicator_set_smallest_budget(replicator_t *self, uint64_t bytes)
{
    if (bytes != 0 && bytes != self->smallest_budget && self->cfg.memory) {
        self->smallest_budget = bytes;
        atomic_store_explicit(&self->cfg.memory->smallest_limit, bytes, memory_order_relaxed);
    }
}

/* A member that has not answered in this term may be the smallest one. Until it does, the smallest budget that any
 * member remembers from earlier leaders stays in effect. */
void replicator_apply_budgets(replicator_t *self)
{
    uint64_t own = replicator_budgets(self).own_bytes;
    uint64_t smallest = own;
    uint64_t remembered = self->smallest_budget;
    bool is_complete = true;
    for (size_t i = 0; i < self->follower_count; i++) {
        progress_t *follower = &self->followers[i];
        remembered = tighter(remembered, follower->budgets.smallest_bytes);
        if (follower->may_vote) {
            smallest = tighter(smallest, follower->budgets.own_bytes);
            is_complete &= follower->was_heard;
        }
        /* Each follower gets its own copy of an entry, which libzmq holds until it is sent. */
        uint64_t window = tighter(tighter(own, follower->budgets.own_bytes) / SHARE_FOLLOWER_WINDOW,
                                  own / SHARE_FOLLOWER_WINDOWS / self->follower_count);
        follower->window_bytes_max = tighter(window, LIMIT_PEER_INFLIGHT_BYTES);
    }
    replicator_set_smallest_budget(self, is_complete ? smallest : tighter(smallest, remembered));
}
