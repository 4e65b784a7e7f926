/* client_shards_plan: what one instance should claim and give up, from the keys as it sees them. Pure; embedded in
 * client_shards.
 *
 * Two shares are computed. By the weights of this moment it is how much of what is free is for whom. By those that have
 * settled it is what others may be asked to give up: an instance that has just come, or is unready for a moment, moves
 * nothing. An instance keeps up to the larger one. */
#pragma once

#include "client/native/client_shards_view.h"

enum { CLIENT_SHARDS_AT_ONCE = 60 }; /* in a transaction; etcd's API allows 128 operations */

typedef struct {
    uint64_t settle_us;
    uint64_t calm_us;  /* nothing is given up for the sake of balance before that */
    uint64_t pause_us; /* between the last two times */
    uint64_t made_us;
    uint64_t next_us; /* when time alone changes the plan */
    uint32_t surplus; /* so many shards are to be given up */
    uint32_t claims[CLIENT_SHARDS_AT_ONCE];
    size_t claims_n;
} client_shards_plan_t;

void client_shards_plan_init(client_shards_plan_t *self, uint64_t settle_us);
/* For an instance that has the key `own` and `owned` shards that it was not told to give up. */
void client_shards_plan_make(client_shards_plan_t *self, client_shards_view_t *view,
                             const client_shards_member_t *own, uint32_t owned, uint64_t now_us);
/* For one that takes no part any more. */
void client_shards_plan_end(client_shards_plan_t *self, uint32_t owned);
