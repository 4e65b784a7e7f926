/* client_shards_plan: decides which shards an instance should claim and how many it should release. Pure; embedded in
 * client_shards.
 *
 * It computes two shares. The share by current weights distributes the free shards. The share by stable weights limits
 * what instances must release, so that a newcomer or a briefly unready instance causes no movement. An instance keeps
 * up to the larger of the two. */
#pragma once

#include "client/native/services/client_shards_view.h"

enum { CLIENT_SHARDS_AT_ONCE = 60 }; /* per transaction; etcd allows 128 operations */

typedef struct {
    uint64_t stable_us;
    uint64_t rebalance_after_us; /* no rebalancing before this time */
    uint64_t pause_us;           /* current backoff between rebalancing rounds */
    uint64_t made_us;
    uint64_t next_us; /* when the plan must be recomputed even without new input */
    uint32_t surplus; /* number of shards to release */
    uint32_t claims[CLIENT_SHARDS_AT_ONCE];
    size_t claims_n;
} client_shards_plan_t;

void client_shards_plan_init(client_shards_plan_t *self, uint64_t stable_us);
/* Computes the plan for the member `own`. `owned` counts its shards, except those that are being released. */
void client_shards_plan_make(client_shards_plan_t *self, client_shards_view_t *view,
                             const client_shards_member_t *own, uint32_t owned, uint64_t now_us);
/* Sets the plan of an instance that is not a member: claim nothing, and release `owned` shards. */
void client_shards_plan_end(client_shards_plan_t *self, uint32_t owned);
